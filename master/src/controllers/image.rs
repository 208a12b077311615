//! Tags of images, and the blobs behind them.

use meros_objects::kinds::blob::Blob;
use meros_objects::kinds::image::Image;
use meros_objects::{Kind, Object, Spec};

use super::{Controller, ObjectError, Transaction};

pub(super) struct Images;
pub(super) struct Blobs;

impl Controller for Images {
    fn kind(&self) -> Kind {
        Image::KIND
    }

    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let missing =
            || ObjectError::Conflict("its namespace has no image with this digest".to_owned());
        new.status = transaction.table.image_status(new).ok_or_else(missing)?;
        Ok(())
    }
}

impl Controller for Blobs {
    fn kind(&self) -> Kind {
        Blob::KIND
    }

    /// Whoever could write the object would get another namespace's blob for its digest.
    fn put(&self, _: &mut Transaction<'_>, _: &mut Object) -> Result<(), ObjectError> {
        Err(ObjectError::Forbidden("a blob is uploaded to the registry".to_owned()))
    }

    fn remove(&self, _: &mut Transaction<'_>, _: &Object) -> Result<(), ObjectError> {
        Err(ObjectError::Forbidden(
            "`meros image prune` removes the blobs that nothing uses".to_owned(),
        ))
    }
}
