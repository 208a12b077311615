//! Images in a local directory: archives of `docker save`, and OCI layouts as directories or archives. Blocks.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Component, Path, PathBuf};

use rustix::fs::OFlags;
use serde::Deserialize;

use crate::budget::Budget;
use crate::digest::Digest;
use crate::manifest::{self, DEPTH_MAX, DOCUMENT_BYTES_MAX, Descriptor, Manifest, Selection};
use crate::{decompress, tree};
use meros_proto::image_name::ImageName;

pub(crate) enum Archive {
    Directory(PathBuf),
    /// With the offset and length of each file in it.
    Tar(File, HashMap<PathBuf, (u64, u64)>),
}

/// An entry of `manifest.json`.
#[derive(Deserialize)]
struct SavedEntry {
    config: PathBuf,
    #[serde(rename = "repotags")]
    repo_tags: Option<Vec<String>>,
    #[serde(default)]
    layers: Vec<PathBuf>,
}

impl Archive {
    /// Finds `NAME:TAG.tar` or `NAME.tar` as Mesos does, also compressed or as a directory.
    pub(crate) fn find(
        directory: &Path,
        image: &ImageName,
        staging: &Path,
        budget: &Budget,
    ) -> io::Result<Self> {
        let (name, tag) = image.to_pull();
        for stem in [&format!("{name}:{tag}"), name] {
            for ending in [".tar", ".tar.gz", ".tgz", ".tar.zst", ""] {
                let path = directory.join(format!("{stem}{ending}"));
                return match ending {
                    "" if path.is_dir() => Ok(Self::Directory(path)),
                    _ if !path.is_file() => continue,
                    ".tar" => Self::index(File::open(path)?),
                    _ => {
                        let mut plain = tempfile::tempfile_in(staging)?;
                        io::copy(
                            &mut budget.reader(decompress::reader(File::open(path)?)?),
                            &mut plain,
                        )?;
                        plain.rewind()?;
                        Self::index(plain)
                    }
                };
            }
        }
        Err(io::Error::other(format!(
            "{} has neither {name}.tar nor a directory {name}",
            directory.display()
        )))
    }

    pub(crate) fn index(file: File) -> io::Result<Self> {
        let (mut files, mut links) = (HashMap::new(), Vec::new());
        for entry in tar::Archive::new(&file).entries_with_seek()? {
            let entry =
                entry.map_err(|_| io::Error::other("the archive is not an intact tar file"))?;
            let path = normalise(&entry.path()?);
            match entry.link_name()? {
                // `docker save` stores a repeated layer once.
                Some(target) => links.push((normalise(&path.join("..").join(target)), path)),
                None => drop(files.insert(path, (entry.raw_file_position(), entry.size()))),
            }
        }
        for (target, path) in links {
            let place = files.get(&target).copied();
            files.extend(place.map(|place| (path, place)));
        }
        Ok(Self::Tar(file, files))
    }

    /// The names that it gives its images. Those of an OCI layout may be only tags.
    pub(crate) fn names(&self) -> io::Result<Vec<String>> {
        if let Ok(saved) = self.read("manifest.json".as_ref()) {
            let saved: Vec<SavedEntry> = manifest::parse("manifest.json", &saved)?;
            return Ok(saved
                .into_iter()
                .filter_map(|it| it.repo_tags?.into_iter().next())
                .collect());
        }
        let index = self.read("index.json".as_ref()).map_err(|_| {
            io::Error::other("it is neither an archive of `docker save` nor an OCI layout")
        })?;
        Ok(match Manifest::parse(&index)? {
            Manifest::Index(index) => index.iter().filter_map(reference_of).cloned().collect(),
            Manifest::Image { .. } => Vec::new(),
        })
    }

    /// Returns the image's configuration, and the files of its layers.
    pub(crate) fn resolve(
        &self,
        image: &ImageName,
        selection: &mut Selection,
    ) -> io::Result<(Vec<u8>, Vec<PathBuf>)> {
        let is_it = |name: &String| {
            name == image.to_pull().1
                || ImageName::parse(name).is_ok_and(|it| it.canonical() == image.canonical())
        };
        let missing = || io::Error::other("the archive has no image with this name and tag");
        if let (None, Ok(saved)) = (image.digest(), self.read("manifest.json".as_ref())) {
            let saved: Vec<SavedEntry> = manifest::parse("manifest.json", &saved)?;
            let matches = |it: &SavedEntry| {
                it.repo_tags.as_ref().is_none_or(|tags| tags.is_empty() || tags.iter().any(is_it))
            };
            let saved = saved.into_iter().find(matches).ok_or_else(missing)?;
            return Ok((self.read(&saved.config)?, saved.layers));
        }
        let mut digest =
            match (image.digest(), Manifest::parse(&self.read("index.json".as_ref())?)?) {
                (Some(digest), _) => Digest::try_from(digest.to_owned())?,
                (None, Manifest::Index(mut index)) => {
                    index.retain(|entry| reference_of(entry).is_none_or(is_it));
                    index.first().ok_or_else(missing)?;
                    selection.choose(&index)?
                }
                (None, Manifest::Image { .. }) => return Err(missing()),
            };
        for _ in 0..DEPTH_MAX {
            match Manifest::parse(&self.read_blob(&digest)?)? {
                Manifest::Index(index) => digest = selection.choose(&index)?,
                Manifest::Image { config, layers } => {
                    let layers = layers.iter().map(|layer| blob_path(&layer.digest)).collect();
                    return Ok((self.read_blob(&config.digest)?, layers));
                }
            }
        }
        Err(io::Error::other("its indexes are nested too deeply"))
    }

    /// Only one file of a tar archive can be read at a time.
    pub(crate) fn open(&self, path: &Path) -> io::Result<io::Take<File>> {
        let opened = match self {
            Self::Directory(root) => {
                tree::open_in(root, path, OFlags::NONBLOCK).map(|it| it.take(u64::MAX))
            }
            Self::Tar(file, files) => match files.get(&normalise(path)) {
                Some((offset, length)) => {
                    let mut file = file.try_clone()?;
                    file.seek(SeekFrom::Start(*offset)).map(|_| file.take(*length))
                }
                None => Err(rustix::io::Errno::NOENT.into()),
            },
        };
        opened.map_err(|error| io::Error::other(format!("open {path:?} in the archive: {error}")))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.open(path)?.take(DOCUMENT_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > DOCUMENT_BYTES_MAX { Err(manifest::too_large()) } else { Ok(bytes) }
    }

    fn read_blob(&self, digest: &Digest) -> io::Result<Vec<u8>> {
        let bytes = self.read(&blob_path(digest))?;
        digest.verify(&Digest::of(&bytes)).map(|()| bytes)
    }
}

fn reference_of(entry: &Descriptor) -> Option<&String> {
    entry.annotations.as_ref()?.get("org.opencontainers.image.ref.name")
}

fn blob_path(digest: &Digest) -> PathBuf {
    Path::new("blobs/sha256").join(digest.hex())
}

fn normalise(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => plain.push(name),
            Component::ParentDir => drop(plain.pop()),
            _ => {}
        }
    }
    plain
}
