//! The one secret that an object of another kind has, such as a receiver's URL: a row of its own, encrypted as a value is.

use meros_master_term::objects::{ObjectError, Transaction, row_of};
use meros_objects::Object;

use super::Secrets;

impl Secrets {
    /// Replaces the credentials of an object that is being put, after [`Secrets::prepare_key`].
    pub fn store_credentials(
        &self,
        transaction: &mut Transaction<'_>,
        new: &mut Object,
        credentials: &str,
    ) -> Result<(), ObjectError> {
        remove_credentials(transaction, new);
        let id = uuid::Uuid::new_v4().simple().to_string();
        let row = row_of(&new.key, &id);
        let sealed = self.seal(transaction.table, &row, credentials.as_bytes())?;
        transaction.put_row(row, sealed);
        new.status[Object::CREDENTIALS_ID] = id.into();
        Ok(())
    }

    /// Those of one of this master's objects.
    pub async fn read_credentials(&self, object: &Object) -> Result<String, ObjectError> {
        let value = self.read(&object.key, object.credentials_id().unwrap_or_default()).await?;
        Ok(String::from_utf8_lossy(&value).into_owned())
    }
}

/// Removes the row, if the object has one.
pub fn remove_credentials(transaction: &mut Transaction<'_>, object: &Object) {
    if let Some(id) = object.credentials_id() {
        transaction.remove_row(row_of(&object.key, id));
    }
}
