//! `meros image`: the images in the cluster's own registry.

use std::time::Duration;

use meros_api::images::Pruned;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::age_of;
use meros_cli_shared::output::table::Table;
use meros_draft::json::text;
use meros_objects::Spec;
use meros_objects::kinds::image::{BuildPolicy, Image};
use meros_proto::image_name::CLUSTER_REGISTRY;
use meros_proto::spans;
use meros_web::show;
use serde_json::json;

use crate::{Registry, Tag, push};

/// So much of a digest tells it from others.
const SHOWN_DIGEST_CHARS: usize = "sha256:".len() + 12;

#[derive(Debug, clap::Subcommand)]
pub enum Order {
    /// List the images
    List {
        #[command(flatten)]
        quiet: Quiet,
        #[command(flatten)]
        listing: Listing,
    },
    /// Print an image's digest, layers and configuration
    Show {
        /// Such as web:1
        name: String,
        #[command(flatten)]
        cluster: Cluster,
        #[command(flatten)]
        format: Format,
    },
    /// Send an image to the cluster, without the layers that it has
    #[command(after_long_help = "\
Examples:
  meros image push web.tar web:1
  meros image push myapp:latest")]
    Push(push::Flags),
    /// Remove tags. Apps that use them keep their images, also for rollbacks
    Remove {
        /// Such as web:1
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Free now what no tag, revision, job or task needs; otherwise that takes a day
    Prune {
        /// Keep what is newer, since it may belong to a push that is under way
        #[arg(long, value_name = "TIME", value_parser = spans::parse_typed, default_value = "10m")]
        older_than: Duration,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Print or set the cluster's builder
    Builder {
        /// An image with Buildah and a shell, or `host` for the agents' own Buildah
        builder: Option<String>,
        #[command(flatten)]
        cluster: Cluster,
    },
}

pub async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::List { quiet, listing } => list(quiet, listing).await?,
        Order::Show { name, cluster, format } => {
            let tag = Tag::parse(&name)?;
            let registry = Registry::open(&cluster.master, &tag.namespace).await?;
            let missing = || {
                Failure::new(format!("there is no image {tag}"))
                    .hint("`meros image list` shows all")
            };
            let (digest, manifest) = registry.manifest(&tag).await?.ok_or_else(missing)?;
            let config = match manifest.config() {
                "" => json!(null),
                _ => registry.config(&manifest).await?,
            };
            format.print(&json!({"name": tag.to_string(), "digest": digest, "manifest": manifest.0, "config": config}));
        }
        Order::Push(flags) => push::run(flags).await?,
        Order::Remove { names, cluster } => {
            for tag in names.iter().map(|name| Tag::parse(name)).collect::<Result<Vec<_>, _>>()? {
                let tags = Objects::new(&cluster.master, Image::KIND, Some(tag.namespace.clone()));
                tags.remove(&[tag.short()]).await?;
            }
        }
        Order::Prune { older_than, cluster } => {
            let (name, age) = (namespace::name(), spans::text(older_than));
            let path = format!("/images/prune?namespace={name}&older_than={age}");
            let pruned: Pruned =
                Api::master(&cluster.master).without_timeout().post(&path, None).await?;
            outln!("freed {} in {} layers and files", show::bytes(pruned.bytes), pruned.blobs);
        }
        Order::Builder { builder: Some(builder), cluster } => {
            let policies = Objects::new(&cluster.master, BuildPolicy::KIND, None);
            policies.put(BuildPolicy::NAME, &json!({"spec": {"builder": builder}})).await?;
            outln!("builds use {builder}");
        }
        Order::Builder { builder: None, cluster } => outln!("{}", builder(&cluster.master).await?),
    }
    Ok(())
}

pub(crate) async fn builder(master: &str) -> Result<String, Failure> {
    let policy = Objects::new(master, BuildPolicy::KIND, None).find(BuildPolicy::NAME).await?;
    let policy = policy.and_then(|it| it.spec::<BuildPolicy>());
    Ok(policy.map_or_else(|| BuildPolicy::DEFAULT_BUILDER.to_owned(), |it| it.builder))
}

async fn list(quiet: Quiet, Listing { cluster, format, .. }: Listing) -> Result<(), Failure> {
    let mut all = Objects::new(&cluster.master, Image::KIND, None).all().await?;
    all.retain(|it| namespace::lists_objects_of(&it.key.namespace));
    if format.is_data() {
        format.print(&json!(all));
        return Ok(());
    }
    let mut table = Table::new(&["IMAGE", "DIGEST", "SIZE", "AGE"]);
    for image in &all {
        let chars = if format.is_wide() { usize::MAX } else { SHOWN_DIGEST_CHARS };
        table.row(vec![
            format!("{CLUSTER_REGISTRY}/{}/{}", image.key.namespace, image.key.name),
            text(&image.spec["digest"]).chars().take(chars).collect(),
            show::bytes(image.status["bytes"].as_u64().unwrap_or_default()),
            age_of(&image.updated),
        ]);
    }
    table.print_unless(quiet, "no images: `meros build` and `meros image push` add one");
    Ok(())
}
