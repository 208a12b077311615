//! `meros image push`: sends an archive, or an image of the local Docker.

use std::path::Path;
use std::process::{Command, Stdio};

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::failure::Failure;
use meros_images::{Platform, SavedImage};
use meros_web::show;

use crate::manifest::{Manifest, layer_descriptor};
use crate::{Part, Registry, Tag};

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// An archive of `docker save`, an OCI layout, `-` for standard input, or the name of an image in the local Docker
    source: String,
    /// Its name in the cluster, such as web:1 [default: the last part of its own name]
    name: Option<String>,
    /// Which one to take of an image for several platforms, such as linux/arm64 [default: this machine's]
    #[arg(long)]
    platform: Option<Platform>,
    #[command(flatten)]
    cluster: Cluster,
}

pub(crate) async fn run(Flags { source, name, platform, cluster }: Flags) -> Result<(), Failure> {
    let named = name.as_deref().map(Tag::parse).transpose()?;
    let path = Path::new(if source == "-" { "/dev/stdin" } else { &source });
    let is_file =
        source.contains(".tar") || source.ends_with(".tgz") || source.starts_with(['.', '/', '-']);
    let image = match is_file || path.is_file() || path.join("index.json").exists() {
        true => SavedImage::open(path, platform)
            .map_err(|error| Failure::new(format!("{source}: {error}")))?,
        false => saved_by(&["docker", "save", "--output", "{}", "--", &source], platform)?,
    };
    let own = image.name.as_ref().and_then(|name| {
        let last = name.repository().rsplit('/').next()?.to_owned();
        Some(Tag::parse(&format!("{last}:{}", name.tag()?)))
    });
    let unnamed = || {
        Failure::new(format!("the image in {source} has no name"))
            .hint("add one, as in `meros image push FILE web:1`")
    };
    let tag = named.map(Ok).or(own).ok_or_else(unnamed)??;
    let registry = Registry::open(&cluster.master, &tag.namespace).await?;
    let digest = send(&registry, &tag, &image, None).await?;
    outln!("{tag}@{digest}");
    Ok(())
}

/// Runs a command that writes an image to the file that `{}` in its words stands for.
pub(crate) fn saved_by(words: &[&str], platform: Option<Platform>) -> Result<SavedImage, Failure> {
    let failed = |error: std::io::Error| Failure::new(format!("{}: {error}", words[..2].join(" ")));
    let folder = tempfile::tempdir().map_err(failed)?;
    let file = folder.path().join("image.tar");
    let arguments = words[1..].iter().map(|word| word.replace("{}", &file.to_string_lossy()));
    let status = Command::new(words[0]).args(arguments).stdout(Stdio::null()).status();
    match status
        .map_err(|error| failed(error).hint("without Docker, name an archive of the image"))?
        .success()
    {
        true => SavedImage::open(&file, platform).map_err(failed),
        false => Err(Failure::new(format!("{} has failed", words[..2].join(" ")))),
    }
}

/// Sends the layers that the namespace lacks, and returns the image's digest.
pub(crate) async fn send(
    registry: &Registry,
    tag: &Tag,
    image: &SavedImage,
    source: Option<&str>,
) -> Result<String, Failure> {
    let unread = |error: std::io::Error| Failure::new(format!("read the image: {error}"));
    let (mut layers, mut sent, mut bytes) = (Vec::new(), 0, 0);
    for layer in image.layers() {
        let layer = layer.and_then(Part::of_rest).map_err(unread)?;
        if registry.send(&layer).await? {
            (sent, bytes) = (sent + 1, bytes + layer.bytes);
        }
        layers.push(layer_descriptor(&layer).map_err(unread)?);
    }
    errln!("sent {sent} of {} layers, {}", layers.len(), show::bytes(bytes));
    let config = Part::of_bytes(&image.config).map_err(unread)?;
    registry.send(&config).await?;
    registry.put(tag, &Manifest::new(&config, layers, source)).await
}
