//! `meros backup`.

mod destination;
pub mod list;
mod settings;
mod snapshots;
mod waiting;

use meros_api::backups::{Restored, Wish};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, Place};
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::print::with_progress;
use meros_cli_shared::output::terminal::escape;
use meros_draft::json::text;
use meros_objects::kinds::backup::{Backup, ClusterBackup, Status};
use meros_objects::{Object, Spec};
use serde_json::{Value, json};

use self::settings::Settings;
use self::waiting::post_until_answered;

#[derive(Debug, clap::Subcommand)]
pub enum Order {
    /// List backups with their state and age
    List {
        /// Only those of this namespace
        #[arg(long, short = 'n', value_name = "NAME")]
        namespace: Option<String>,
        #[command(flatten)]
        listing: Listing,
        #[command(flatten)]
        quiet: Quiet,
    },
    /// Schedule a backup of volumes, or of the cluster
    #[command(mut_arg("to", |it| it.required(true)))]
    Create(Definition),
    /// Change the given settings of a backup
    Update(Definition),
    /// Show a backup with its last run
    Show {
        #[command(flatten)]
        backup: Named,
        #[command(flatten)]
        format: Format,
    },
    /// Run a backup now, and wait for its end. This deletes no snapshot
    Run(Named),
    /// Check all data of a backup, and restore its latest snapshots into scratch volumes
    Verify(Named),
    /// List the snapshots of a backup
    Snapshots {
        #[command(flatten)]
        backup: Named,
        /// The id or host name of the agent that reads the destination [default: that of a volume]
        #[arg(long)]
        agent: Option<String>,
        #[command(flatten)]
        format: Format,
    },
    /// Give a volume the data of a snapshot. The cluster goes on if this command is interrupted
    #[command(mut_arg("of_cluster", |it| it.hide(true)))]
    Restore(Restore),
    /// Remove a backup, and end its run. Its snapshots stay
    Remove(Named),
    /// List, set or remove the directories and buckets that backups go to
    #[command(subcommand)]
    Destination(destination::Order),
}

#[derive(Debug, clap::Args)]
pub struct Named {
    /// The backup's name
    name: String,
    /// It is a backup of the masters' state, which has no namespace
    #[arg(long = "cluster", conflicts_with = "namespace")]
    of_cluster: bool,
    #[command(flatten)]
    place: Place,
}

#[derive(Debug, clap::Args)]
pub struct Definition {
    #[command(flatten)]
    backup: Named,
    #[command(flatten)]
    settings: Settings,
}

#[derive(Debug, clap::Args)]
pub struct Restore {
    #[command(flatten)]
    backup: Named,
    /// The name of the volume in the backup, such as data-0
    volume: String,
    /// The snapshot's id [default: the latest]
    #[arg(long, value_name = "ID")]
    snapshot: Option<String>,
    /// Restore it under this name
    #[arg(long, value_name = "VOLUME")]
    to: Option<String>,
    /// Replace an existing volume, which is lost or has no running task
    #[arg(long)]
    replace: bool,
    /// The id or host name of the agent that gets the data [default: the volume's, or the only active one]
    #[arg(long)]
    agent: Option<String>,
}

impl Named {
    fn objects(&self) -> Objects {
        self.place.objects(if self.of_cluster { ClusterBackup::KIND } else { Backup::KIND })
    }

    /// Starts a run or a verification, and returns the status after it. `runs` counts those that have ended.
    async fn start(
        &self,
        route: &str,
        label: &str,
        runs: fn(Status) -> u64,
    ) -> Result<Status, Failure> {
        let (master, before) = self.connect().await?;
        let path = self.path(route);
        let again = format!("{path}&runs={}", runs(before.backup_status()));
        with_progress(label, post_until_answered(&master, [&path, &again], &json!({}))).await
    }

    /// Returns a client for long calls that has found a master, and the backup.
    async fn connect(&self) -> Result<(Api, Object), Failure> {
        let (backup, master) = (self.objects().get(&self.name).await?, self.master());
        master.get::<Value>("/objects/pauses").await?;
        Ok((master, backup))
    }

    fn master(&self) -> Api {
        Api::master(&self.place.cluster.master).without_timeout()
    }

    /// `route` may end with parameters.
    fn path(&self, route: &str) -> String {
        let (name, namespace) = (encoded(&self.name), encoded(self.place.namespace()));
        format!("{route}name={name}&namespace={namespace}&cluster={}", self.of_cluster)
    }
}

pub async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::List { namespace, listing, quiet } => list::print(namespace, &listing, quiet).await,
        Order::Create(Definition { backup, settings }) => {
            let spec = json!(settings.apply(Backup::default()));
            let new = backup.objects().create(&backup.name, spec).await?;
            let due = minute(text(&new.status["due"]));
            outln!("{} is created, and runs at {due}; try it now with `meros backup run`", new.key);
            warn_of_definition(&backup, &new).await;
            Ok(())
        }
        Order::Update(Definition { backup, settings }) => {
            let mut object = backup.objects().get(&backup.name).await?;
            let old = object.backup().ok_or_else(|| Failure::new("it is of a later release"))?;
            (object.spec, object.status) = (json!(settings.apply(old)), Value::Null);
            let new = backup.objects().put(&backup.name, &json!(object)).await?;
            outln!("{} is updated", new.key);
            warn_of_definition(&backup, &new).await;
            Ok(())
        }
        Order::Show { backup, format } => backup.objects().show(&backup.name, format).await,
        Order::Run(backup) => run_now(&backup).await,
        Order::Verify(backup) => verify(&backup).await,
        Order::Snapshots { backup, agent, format } => {
            snapshots::print(&backup, agent, format).await
        }
        Order::Restore(flags) => restore(flags).await,
        Order::Remove(backup) => backup.objects().remove(&[backup.name]).await,
        Order::Destination(order) => destination::run(order).await,
    }
}

/// A backup may be defined before its volumes. `meros status` goes on naming what this does.
async fn warn_of_definition(backup: &Named, stored: &Object) {
    let Ok(objects) = list::read(&Api::master(&backup.place.cluster.master)).await else { return };
    let spec = stored.backup().unwrap_or_default();
    for name in objects.missing_volumes(&stored.key.namespace, &spec) {
        errln!("warning: there is no volume {name}, so runs fail until it exists");
    }
    if let Some(notice) = objects.pause_notice() {
        errln!("warning: {}", escape(&notice));
    }
}

async fn run_now(backup: &Named) -> Result<(), Failure> {
    let status = backup.start("/backups/run?", "backing up", |status| status.runs).await?;
    if let Some(why) = status.error {
        return Err(Failure::new(format!("the backup {} has failed: {why}", backup.name)));
    }
    for (name, it) in status.saved {
        let (id, size) = (escape(&it.snapshot), list::size(it.bytes));
        let frozen =
            it.frozen_millis.map(|millis| format!("; its tasks were frozen for {millis} ms"));
        outln!("{name} is saved as snapshot {id}, {size}{}", frozen.unwrap_or_default());
        let warnings = [
            it.warning.map(|warning| warning.detail),
            it.torn.map(|why| format!("its files are not of one instant: {why}")),
            it.local.map(|why| format!("the snapshot would be lost with its host: {why}")),
        ];
        for warning in warnings.into_iter().flatten() {
            errln!("warning: {name}: {}", escape(&warning));
        }
    }
    Ok(())
}

async fn verify(backup: &Named) -> Result<(), Failure> {
    let verification = backup
        .start("/backups/verify?", "verifying", |status| status.verification.runs)
        .await?
        .verification;
    if let Some(why) = verification.error {
        return Err(Failure::new(format!("the verification of {} has failed: {why}", backup.name)));
    }
    outln!("the repository has no errors");
    for (name, it) in verification.restored {
        outln!(
            "{name} can be restored from snapshot {}, {}",
            escape(&it.snapshot),
            list::size(it.bytes)
        );
    }
    Ok(())
}

async fn restore(flags: Restore) -> Result<(), Failure> {
    let Restore { backup, volume, snapshot, to, replace, agent } = flags;
    let name = to.as_ref().unwrap_or(&volume).clone();
    let wish = json!(Wish { volume, to, snapshot, agent, replace });
    let (master, _) = backup.connect().await?;
    let path = backup.path(&format!("/backups/restore?request={}&", uuid::Uuid::new_v4()));
    let Restored { snapshot, agent } =
        with_progress("restoring", post_until_answered(&master, [&path, &path], &wish)).await?;
    let (id, time, host) = (&snapshot.id, minute(&snapshot.time), agent.hostname);
    outln!(
        "{}",
        escape(&format!("volume {name} is restored on {host}, from snapshot {id:.8} of {time}"))
    );
    if let Some(note) = &snapshot.note {
        errln!("warning: snapshot {:.8}: {}", escape(id), escape(note));
    }
    Ok(())
}

fn minute(time: &str) -> String {
    format!("{:.16} UTC", time.replace('T', " "))
}
