//! `meros secret` and `meros config`.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::{Args, Subcommand};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, Place};
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_objects::kinds::keyring::{self, Keyring};
use meros_objects::kinds::secret::{Config, Secret, Versions};
use meros_objects::{Kind, Spec};
use meros_secrets::{Reference, VALUE_BYTES_MAX};
use serde_json::{Value, json};

/// How long `rotate-key` waits for the leader to encrypt all values again.
const ROTATION_WAIT_MAX: Duration = Duration::from_secs(600);

/// Subcommands of `meros secret`.
#[derive(Debug, Subcommand)]
pub enum SecretOrder {
    #[command(flatten)]
    Shared(Order),
    /// Encrypt all secrets and configs with a new key
    RotateKey {
        #[command(flatten)]
        cluster: Cluster,
    },
}

/// Subcommands of `meros config`.
#[derive(Debug, Subcommand)]
pub enum ConfigOrder {
    #[command(flatten)]
    Shared(Order),
    /// Print the value of a config
    Cat {
        /// Its name
        name: String,
        #[command(flatten)]
        place: Place,
    },
}

/// The verbs of both nouns.
#[derive(Debug, Subcommand)]
pub enum Order {
    /// List them
    List {
        /// Only those of this namespace
        #[arg(long, short = 'n', value_name = "NAME")]
        namespace: Option<String>,
        #[command(flatten)]
        listing: Listing,
        #[command(flatten)]
        quiet: Quiet,
    },
    /// Create one from a file, standard input or a variable
    Create(NewValue),
    /// Add a version, which rolls out to the apps that use it
    Update(NewValue),
    /// Show one with its versions
    Show {
        /// Its name
        name: String,
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        format: Format,
    },
    /// Remove those that nothing uses
    Remove {
        /// Their names
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        place: Place,
    },
}

#[derive(Debug, Args)]
pub struct NewValue {
    /// Its name
    name: String,
    /// The file with the value; `-` or none is standard input
    file: Option<PathBuf>,
    /// Take the value from this variable
    #[arg(long, value_name = "VARIABLE", conflicts_with = "file")]
    from_env: Option<String>,
    /// The value itself. Other users of this host can read it while the command runs
    #[arg(long, value_name = "VALUE", conflicts_with_all = ["file", "from_env"])]
    from_literal: Option<String>,
    /// Set a label
    #[arg(short, long = "label", value_name = "KEY=VALUE")]
    labels: Vec<String>,
    #[command(flatten)]
    place: Place,
}

/// A path means the same object as in a task's reference.
fn name_in(place: &Place, given: &str) -> String {
    let reference = given.parse::<Reference>().ok().filter(|_| !given.contains([':', '@', '?']));
    reference.map_or_else(|| given.to_owned(), |it| it.name_in(place.namespace()))
}

pub async fn run_secret(order: SecretOrder) -> Result<(), Failure> {
    match order {
        SecretOrder::Shared(order) => run(Secret::KIND, order).await,
        SecretOrder::RotateKey { cluster } => rotate_key(&cluster.master).await,
    }
}

pub async fn run_config(order: ConfigOrder) -> Result<(), Failure> {
    match order {
        ConfigOrder::Shared(order) => run(Config::KIND, order).await,
        ConfigOrder::Cat { name, place } => {
            let config = place.objects(Config::KIND).get(&name_in(&place, &name)).await?;
            let value = BASE64_STANDARD.decode(config.spec["data"].as_str().unwrap_or_default());
            let value = value.map_err(|error| Failure::new(error.to_string()))?;
            match io::stdout().write_all(&value).and_then(|()| io::stdout().flush()) {
                Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                    Err(Failure::new(error.to_string()))
                }
                _ => Ok(()),
            }
        }
    }
}

async fn run(kind: Kind, order: Order) -> Result<(), Failure> {
    match order {
        Order::List { namespace, listing, quiet } => {
            let none =
                format!("no {}; add one with `meros {} create NAME FILE`", kind.plural, kind.name);
            Objects::new(&listing.cluster.master, kind, namespace)
                .list(listing.format, quiet, &none)
                .await
        }
        Order::Create(new) => {
            let body = new.body(kind, 0, BTreeMap::new())?;
            let created =
                new.place.objects(kind).put(&name_in(&new.place, &new.name), &body).await?;
            outln!("{} is created", created.key);
            Ok(())
        }
        Order::Update(new) => {
            let (objects, name) = (new.place.objects(kind), name_in(&new.place, &new.name));
            let old = objects.get(&name).await?;
            let updated =
                objects.put(&name, &new.body(kind, old.version, old.labels.clone())?).await?;
            let version = Versions::of(&updated).current;
            let still = if version == Versions::of(&old).current { " still" } else { "" };
            outln!("{}{still} has version {version}", updated.key);
            Ok(())
        }
        Order::Show { name, place, format } => {
            place.objects(kind).show(&name_in(&place, &name), format).await
        }
        Order::Remove { names, place } => {
            place
                .objects(kind)
                .remove(&Vec::from_iter(names.iter().map(|it| name_in(&place, it))))
                .await
        }
    }
}

impl NewValue {
    fn body(
        &self,
        kind: Kind,
        version: u64,
        mut labels: BTreeMap<String, String>,
    ) -> Result<Value, Failure> {
        let pairs = self.labels.iter().map(|it| it.split_once('=').unwrap_or((it, "")));
        labels.extend(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let value = match (&self.from_literal, &self.from_env) {
            (Some(text), _) => text.clone().into_bytes(),
            (_, Some(variable)) => std::env::var_os(variable)
                // A value that was typed in place of the name is not repeated.
                .ok_or_else(|| Failure::new("the variable of --from-env isn't set"))?
                .into_encoded_bytes(),
            _ => read_value(self.file.as_deref())?,
        };
        if let Some(part) = invisible_part(&value).filter(|_| kind.name == Secret::KIND.name) {
            errln!("warning: the value {part}, which tasks get too; `printf %s VALUE` writes none");
        }
        let data = BASE64_STANDARD.encode(value);
        Ok(json!({"version": version, "labels": labels, "spec": {"data": data}}))
    }
}

/// What `echo` and editors add to a password.
fn invisible_part(value: &[u8]) -> Option<&'static str> {
    match value {
        [0xEF, 0xBB, 0xBF, ..] | [0xFF, 0xFE, ..] => Some("begins with a byte order mark"),
        [line @ .., b'\n'] if !line.contains(&b'\n') => Some("ends with a line break"),
        _ => None,
    }
}

fn read_value(file: Option<&Path>) -> Result<Vec<u8>, Failure> {
    // A value that was typed in place of the file is not repeated.
    let failed = |error: io::Error| {
        Failure::new(format!("cannot read the file with the value: {error}"))
            .hint("--from-literal takes the value itself")
    };
    let source: Box<dyn Read> = match file {
        Some(file) if file != Path::new("-") => {
            Box::new(std::fs::File::open(file).map_err(failed)?)
        }
        None if io::stdin().is_terminal() => {
            return Err(Failure::new("name a file with the value, or pipe it into this command"));
        }
        _ => Box::new(io::stdin()),
    };
    let mut value = Vec::new();
    source.take(VALUE_BYTES_MAX as u64 + 1).read_to_end(&mut value).map_err(failed)?;
    match value.len() <= VALUE_BYTES_MAX {
        true => Ok(value),
        false => {
            Err(Failure::new(format!("the value has more than {} KiB", VALUE_BYTES_MAX >> 10)))
        }
    }
}

async fn rotate_key(master: &str) -> Result<(), Failure> {
    let keyrings = Objects::new(master, Keyring::KIND, None);
    let old = keyrings.all().await?.pop().unwrap_or_default();
    let generation = old.spec::<Keyring>().unwrap_or_default().generation + 1;
    let body = json!({"version": old.version, "spec": Keyring { generation }});
    let mut keyring = keyrings.put(keyring::NAME, &body).await?;
    let deadline = tokio::time::Instant::now() + ROTATION_WAIT_MAX;
    while keyring.status["previous"].as_array().is_some_and(|it| !it.is_empty()) {
        if tokio::time::Instant::now() > deadline {
            return Err(Failure::new(
                "new values get the new key, but others still have an old one: see the leader's log",
            ));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
        keyring = keyrings.get(keyring::NAME).await?;
    }
    outln!("all secrets and configs are encrypted with key {generation}");
    Ok(())
}
