//! The host's private key. Its file has the 32 bytes, and nothing else.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, SystemTime};

use tracing::warn;
use x25519_dalek::StaticSecret;

const FILE: &str = "wireguard.key";

pub(in crate::cluster) type PublicKey = [u8; 32];

pub(in crate::cluster) struct Key {
    pub(super) private: [u8; 32],
    made: SystemTime,
}

impl Key {
    pub(in crate::cluster) fn load_or_make(directory: &Path) -> io::Result<Self> {
        let path = directory.join(FILE);
        match fs::read(&path).map(<[u8; 32]>::try_from) {
            Ok(Ok(private)) => Ok(Self { private, made: fs::metadata(path)?.modified()? }),
            Ok(Err(_)) => {
                warn!(path = %path.display(), "replacing a damaged key");
                Self::make(directory)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::make(directory),
            Err(error) => Err(error),
        }
    }

    /// Replaces the file.
    pub(in crate::cluster) fn make(directory: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let (private, new) = (rand::random::<[u8; 32]>(), directory.join(format!("{FILE}.new")));
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(&private)?;
        file.sync_all()?;
        fs::rename(new, directory.join(FILE))?;
        File::open(directory)?.sync_all()?;
        Ok(Self { private, made: SystemTime::now() })
    }

    pub(in crate::cluster) fn public(&self) -> PublicKey {
        x25519_dalek::PublicKey::from(&StaticSecret::from(self.private)).to_bytes()
    }

    pub(in crate::cluster) fn age(&self) -> Duration {
        self.made.elapsed().unwrap_or_default()
    }
}
