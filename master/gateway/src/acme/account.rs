//! Registers the account, and keeps the keys of account and certificates in rows that are encrypted like secrets.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use instant_acme::{Account, Error, ExternalAccountKey, NewAccount};
use meros_master_secrets::Secrets;
use meros_master_term::objects::{ObjectError, Transaction, row_of};
use meros_objects::Object;
use meros_objects::kinds::acme::{AcmeAccount, VALUE_ID};

use super::client::{Client, is_problem};

/// Returns the account's URL and credentials. It keeps the present account if that is still valid for `spec`.
pub async fn register(secrets: &Secrets, spec: &AcmeAccount) -> Result<(String, Vec<u8>), String> {
    if let Some(dns) = &spec.dns {
        super::lego::check(spec, dns).await?;
    }
    let client = Client::new(spec).await?;
    let contacts = Vec::from_iter(spec.emails.iter().map(|it| format!("mailto:{it}")));
    let contact = &Vec::from_iter(contacts.iter().map(String::as_str));
    let is_same =
        |old: AcmeAccount| old.directory == spec.directory && old.eab_key_id == spec.eab_key_id;
    let old = secrets.objects().read(|it| it.table.get(&AcmeAccount::key()).cloned());
    if let Some(old) = old.filter(|it| it.spec().is_some_and(is_same))
        && let Ok(credentials) = credentials_of(secrets, &old).await
    {
        let account = open(&client, &credentials).await.map_err(|it| client.failure(&it).why)?;
        match account.update_contacts(contact).await {
            Ok(()) => return Ok((account.id().to_owned(), credentials)),
            Err(it)
                if is_problem(&it, "accountDoesNotExist") || is_problem(&it, "unauthorized") => {}
            Err(it) => return Err(client.failure(&it).why),
        }
    }
    let new = NewAccount {
        contact,
        terms_of_service_agreed: spec.agree_to_terms,
        only_return_existing: false,
    };
    let binding = binding(spec)?;
    let created = client.account().create(&new, spec.directory.clone(), binding.as_ref()).await;
    let (account, credentials) = created.map_err(|it| client.failure(&it).why)?;
    Ok((account.id().to_owned(), serde_json::to_vec(&credentials).map_err(|it| it.to_string())?))
}

pub(super) async fn credentials_of(
    secrets: &Secrets,
    account: &Object,
) -> Result<Vec<u8>, ObjectError> {
    let id = account.status[VALUE_ID].as_str().unwrap_or_default();
    secrets.read(&account.key, id).await.map(Vec::from)
}

pub(super) async fn open(client: &Client, credentials: &[u8]) -> Result<Account, Error> {
    // The parser's error may quote the key.
    let credentials = serde_json::from_slice(credentials).map_err(|_| Error::KeyRejected)?;
    client.account().from_credentials(credentials).await
}

/// Replaces the encrypted value of an account or certificate.
pub fn store_value(
    secrets: &Secrets,
    transaction: &mut Transaction<'_>,
    object: &mut Object,
    value: &[u8],
) -> Result<(), ObjectError> {
    remove_value(transaction, object);
    let id = uuid::Uuid::new_v4().simple().to_string();
    let row = row_of(&object.key, &id);
    let sealed = secrets.seal(transaction.table, &row, value)?;
    transaction.put_row(row, sealed);
    object.status[VALUE_ID] = id.into();
    Ok(())
}

pub fn remove_value(transaction: &mut Transaction<'_>, object: &Object) {
    if let Some(id) = object.status[VALUE_ID].as_str().filter(|it| !it.is_empty()) {
        transaction.remove_row(row_of(&object.key, id));
    }
}

/// Authorities hand the key out in either alphabet of base64.
fn binding(spec: &AcmeAccount) -> Result<Option<ExternalAccountKey>, &'static str> {
    let Some(id) = &spec.eab_key_id else { return Ok(None) };
    let text = spec.eab_key.as_ref().ok_or("eabKey: a new account with eabKeyId needs it")?;
    let text = text.replace('+', "-").replace('/', "_").replace(['=', ' ', '\r', '\n'], "");
    let key = BASE64_URL_SAFE_NO_PAD.decode(text).map_err(|_| "eabKey: it is not base64")?;
    Ok(Some(ExternalAccountKey::new(id.clone(), &key)))
}
