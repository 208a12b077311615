//! `meros backup destination`.

use std::path::PathBuf;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_objects::kinds::backup_destination::{Credentials, Destination};
use meros_objects::{DEFAULT_NAMESPACE, Spec};
use serde_json::json;

use crate::secret_file::read;

#[derive(Debug, clap::Subcommand)]
pub enum Order {
    /// List destinations
    List {
        #[command(flatten)]
        listing: Listing,
        #[command(flatten)]
        quiet: Quiet,
    },
    /// Create a destination, or replace its settings
    Set(Settings),
    /// Remove destinations that no backup uses. Their data stays
    Remove {
        /// Their names
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        cluster: Cluster,
    },
}

#[derive(Debug, clap::Args)]
pub struct Settings {
    /// Its name
    name: String,
    #[arg(help = "A directory that the hosts have mounted, or s3:https://HOST/BUCKET[/PREFIX]")]
    url: String,
    /// A file with the password that encrypts the backups; - reads standard input [default: keep password and key]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// A file with the access key for S3, as ID:SECRET
    #[arg(long, value_name = "FILE", requires = "password_file")]
    access_key_file: Option<PathBuf>,
    /// The bucket's region, if its server doesn't tell
    #[arg(long)]
    region: Option<String>,
    /// The namespaces that may use it, with commas between them; '' for none [default: as before, or default]
    #[arg(long, value_name = "NAMES")]
    namespaces: Option<String>,
    /// Its data outlasts the hosts although it looks like their own, as on a SAN or a cloud's disk [default: as before for this URL]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    external: Option<bool>,
    #[command(flatten)]
    cluster: Cluster,
}

pub(super) async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::List { listing, quiet } => {
            let none = "no destinations that you may see; only the cluster's admin lists them, and adds one with `meros backup destination set`";
            objects(&listing.cluster).list(listing.format, quiet, none).await
        }
        Order::Set(settings) => set(settings).await,
        Order::Remove { names, cluster } => objects(&cluster).remove(&names).await,
    }
}

async fn set(settings: Settings) -> Result<(), Failure> {
    let Settings {
        name,
        url,
        password_file,
        access_key_file,
        region,
        namespaces,
        external,
        cluster,
    } = settings;
    let key = access_key_file.as_deref().map(read).transpose()?.unwrap_or_default();
    let (id, secret) = key.split_once(':').unwrap_or((&key, ""));
    let credentials = password_file.as_deref().map(read).transpose()?.map(|password| Credentials {
        password,
        access_key_id: id.to_owned(),
        secret_access_key: secret.to_owned(),
    });
    let old: Option<Destination> = objects(&cluster)
        .all()
        .await?
        .iter()
        .find(|it| it.key.name == name)
        .and_then(|it| it.spec());
    let region = region.or_else(|| Some(old.as_ref().filter(|it| it.url == url)?.region.clone()));
    let is_external =
        external.unwrap_or(old.as_ref().is_some_and(|it| it.url == url && it.is_external));
    let namespaces = match (namespaces, old) {
        (None, Some(old)) => old.namespaces,
        (given, _) => given
            .as_deref()
            .unwrap_or(DEFAULT_NAMESPACE)
            .split_terminator(',')
            .map(str::to_owned)
            .collect(),
    };
    let spec = Destination {
        url,
        region: region.unwrap_or_default(),
        namespaces,
        is_external,
        credentials,
    };
    outln!("{} is set", objects(&cluster).put(&name, &json!({"spec": spec})).await?.key);
    if spec.credentials.is_some() {
        errln!(
            "Keep the password away from the cluster: it isn't shown again, and no backup opens without it."
        );
    }
    if spec.is_directory() && !is_external {
        errln!(
            "Each host writes to its own {}. Mount shared storage there, or backups are lost with their host.",
            spec.url
        );
    }
    Ok(())
}

fn objects(cluster: &Cluster) -> Objects {
    Objects::new(&cluster.master, Destination::KIND, None)
}
