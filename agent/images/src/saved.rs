//! An image in a user's archive, for the command that pushes it. Blocks.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};

use meros_proto::image_name::ImageName;

use crate::archive::Archive;
use crate::decompress;
use crate::manifest::Selection;
use crate::platform::Platform;

/// The only image in an archive of `docker save`, or in an OCI layout.
pub struct SavedImage {
    /// Its name there, if that is more than a tag.
    pub name: Option<ImageName>,
    /// The text of its configuration.
    pub config: Vec<u8>,
    archive: Archive,
    layers: Vec<PathBuf>,
}

impl SavedImage {
    /// Opens a folder, or a tar archive that may be compressed. Of several platforms it takes `platform`, or the host's.
    ///
    /// # Errors
    /// The reason, for users.
    pub fn open(path: &Path, platform: Option<Platform>) -> io::Result<Self> {
        let archive = match path.is_dir() {
            true => Archive::Directory(path.to_owned()),
            false => Archive::index(uncompressed(File::open(path)?)?)?,
        };
        let mut names = archive.names()?;
        names.dedup();
        if names.len() > 1 {
            let why = format!("it has several images: {:.300}", names.join(", "));
            return Err(io::Error::other(why));
        }
        let whole = names.first().filter(|it| it.contains([':', '/']));
        let name = whole.and_then(|it| ImageName::parse(it).ok());
        let by_tag = || ImageName::parse(&format!("any:{}", names.first().map_or("any", |it| it)));
        let wanted = name.clone().map_or_else(by_tag, Ok).map_err(io::Error::other)?;
        let (config, layers) = archive.resolve(&wanted, &mut Selection::new(platform))?;
        Ok(Self { name, config, archive, layers })
    }

    /// Its layers, lowest first, as they are stored. Each must be read before the next is taken.
    pub fn layers(&self) -> impl Iterator<Item = io::Result<io::Take<File>>> {
        self.layers.iter().map(|layer| self.archive.open(layer))
    }
}

fn uncompressed(mut file: File) -> io::Result<File> {
    const TAR_MAGIC: std::ops::Range<usize> = 257..262;
    let mut start = Vec::new();
    // A pipe can't be read twice.
    if file.metadata()?.is_file() {
        file.by_ref().take(TAR_MAGIC.end as u64).read_to_end(&mut start)?;
        file.rewind()?;
    }
    if start.get(TAR_MAGIC) == Some(b"ustar") {
        return Ok(file);
    }
    let mut plain = tempfile::tempfile()?;
    io::copy(&mut decompress::reader(file)?, &mut plain)?;
    plain.rewind()?;
    Ok(plain)
}
