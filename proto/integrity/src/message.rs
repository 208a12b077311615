//! A checksum at the end of a file that ends with a protobuf message.
//!
//! It is one more field of that message, so releases that don't know it pass over it.

use crate::Damage;

/// The key of a `fixed32` with the highest number that a field can have.
const KEY: [u8; 5] = [0xfd, 0xff, 0xff, 0xff, 0x0f];

/// Appends the CRC-32C of `file` to it.
pub fn with_checksum(mut file: Vec<u8>) -> Vec<u8> {
    let checksum = crc32c::crc32c(&file);
    file.extend(KEY.into_iter().chain(checksum.to_le_bytes()));
    file
}

/// Returns `file` without its checksum. One of an earlier release has none.
///
/// # Errors
/// The checksum is wrong.
pub fn verify(file: &[u8]) -> Result<&[u8], Damage> {
    let parts = file.split_last_chunk().and_then(|(rest, checksum)| {
        Some((rest.strip_suffix(&KEY)?, u32::from_le_bytes(*checksum)))
    });
    match parts {
        None => Ok(file),
        Some((content, checksum)) if crc32c::crc32c(content) == checksum => Ok(content),
        Some(_) => Err(Damage("its checksum is wrong".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_samples_are_read_and_no_changed_byte_of_their_content_is() {
        let samples = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/formats");
        for name in ["endpoints", "gateway-routes"] {
            let [old, new] = ["0.3.0", "0.4.0"]
                .map(|release| std::fs::read(format!("{samples}/{release}/{name}")).unwrap());
            assert_eq!(with_checksum(old.clone()), new);
            assert_eq!((verify(&old), verify(&new)), (Ok(&old[..]), Ok(&old[..])));
            for at in 0..old.len() {
                let mut changed = new.clone();
                changed[at] ^= 1;
                verify(&changed).unwrap_err();
            }
        }
    }
}
