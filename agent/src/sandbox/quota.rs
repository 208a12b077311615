//! Ends what takes up more of the disk than it asked for, as Mesos's isolator disk/du does.
//!
//! Sandboxes and volumes are counted once an interval: nothing keeps a task from taking more meanwhile. Who
//! asked for no disk is not watched.

use std::path::{Path, PathBuf};
use std::time::Duration;

use meros_agent_core::Input;
use meros_agent_core::executors::ExecutorKey;
use meros_agent_core::view::View;
use meros_proto::ids::ContainerId;
use meros_proto::resources::{DiskKind, Resource, Resources, Scalar};
use meros_proto::spans;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::look::{aside, view};
use super::{paths, sizes, volumes};
use crate::executor::id::executor_of;
use crate::flag_value::{ConfigError, span};
use crate::mailbox::Mailbox;

/// Whether the disk is a limit. Names are Mesos's.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "quota")]
#[command(next_help_heading = "Disk quotas")]
pub struct Flags {
    /// End tasks that take up more of the disk than they asked for.
    #[arg(long, env = "MEROS_ENFORCE_CONTAINER_DISK_QUOTA")]
    pub enforce_container_disk_quota: bool,

    /// How often it is counted what tasks take up of the disk, as `15secs`.
    #[arg(
        long,
        env = "MEROS_CONTAINER_DISK_WATCH_INTERVAL",
        value_name = "TIME",
        default_value = "15secs"
    )]
    pub container_disk_watch_interval: String,
}

/// The same, checked.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Whether anything is counted.
    pub enforced: bool,
    /// Between two counts.
    pub interval: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self { enforced: false, interval: Duration::from_secs(15) }
    }
}

impl TryFrom<Flags> for Settings {
    type Error = ConfigError;

    fn try_from(flags: Flags) -> Result<Self, ConfigError> {
        let interval = span("container-disk-watch-interval", &flags.container_disk_watch_interval)?;
        let interval = interval.max(Duration::from_millis(1));
        Ok(Self { enforced: flags.enforce_container_disk_quota, interval })
    }
}

impl Settings {
    /// The flags in effect, for `/flags`.
    pub(crate) fn in_effect(&self) -> [(&'static str, String); 2] {
        [
            ("container_disk_watch_interval", spans::text(self.interval)),
            ("enforce_container_disk_quota", self.enforced.to_string()),
        ]
    }
}

/// A directory that a container may fill so far.
#[derive(Debug, PartialEq, Eq)]
struct Share {
    container: ContainerId,
    directories: Vec<PathBuf>,
    bytes_max: u64,
}

/// Watches the containers of the agent in `work_dir` until `done`.
pub(crate) async fn run(
    settings: Settings,
    work_dir: PathBuf,
    inbox: Mailbox,
    done: CancellationToken,
) {
    if !settings.enforced {
        return;
    }
    let mut looks = tokio::time::interval(settings.interval);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let look = async {
            looks.tick().await;
            let shares = shares(&work_dir, &view(&inbox).await?);
            for (container, used_bytes) in aside("disk quotas", move || exceeded(shares)).await? {
                inbox.send(Input::OverDisk { container, used_bytes }).await.ok()?;
            }
            Some(())
        };
        tokio::select! {
            () = done.cancelled() => return,
            // Whatever was in the way is so no more the next time, or the agent stops.
            _ = look => {}
        }
    }
}

/// What the containers that run may fill.
fn shares(work_dir: &Path, view: &View) -> Vec<Share> {
    let Some(agent) = &view.agent else { return Vec::new() };
    let commands = view.tasks.iter().filter(|task| task.spec.executor.is_none());
    let commands = commands.filter(|task| task.pid.is_some() && !task.ending).map(|task| {
        let (framework, executor) = (task.spec.key.framework.clone(), executor_of(&task.spec));
        (ExecutorKey { framework, executor }, &task.container, task.spec.resources.clone())
    });
    let executors = view.executors.iter().filter(|one| one.pid.is_some() && !one.ending);
    let executors = executors.map(|one| {
        let own = view.tasks.iter().filter(|task| task.container.root() == one.container);
        let held = own.fold(one.spec.resources.clone(), |sum, task| sum + &task.spec.resources);
        (one.spec.key.clone(), &one.container, held)
    });
    let mut nested = std::collections::HashMap::<_, Vec<_>>::new();
    for task in view.tasks.iter().filter(|task| task.container.parent().is_some()) {
        nested.entry(task.container.root()).or_default().push(&task.container);
    }
    let of = |(key, container, held): (ExecutorKey, &ContainerId, Resources)| {
        let share = |directory, megabytes: Scalar| Share {
            container: container.clone(),
            directories: vec![directory],
            bytes_max: (megabytes.as_f64() * f64::from(1 << 20)) as u64,
        };
        let volumes = held.persistent_volumes();
        // A mount is as large as it is.
        let made_here = |volume: &&Resource| {
            let source = volume.disk().and_then(|disk| disk.source.as_ref());
            source.is_none_or(|source| source.kind == DiskKind::Path)
        };
        let of_volume = |volume: &Resource| {
            share(volumes::directory(work_dir, volume), volume.as_scalar().unwrap_or_default())
        };
        let mut shares: Vec<_> = volumes.iter().filter(made_here).map(of_volume).collect();
        let sandbox = paths::run_dir(work_dir, agent, &key.framework, &key.executor, container);
        let mut of_sandbox = share(sandbox, (held - &volumes).disk());
        let provisions = paths::provisions_dir(work_dir);
        let with_nested =
            [container].into_iter().chain(nested.get(container).into_iter().flatten().copied());
        // Copies of images, which have no work directory, aren't the task's doing.
        let changes = with_nested
            .map(|it| provisions.join(it.as_str()))
            .filter(|it| it.join("work").exists());
        of_sandbox.directories.extend(changes);
        shares.push(of_sandbox);
        shares
    };
    let all = commands.chain(executors).flat_map(of);
    all.filter(|share| share.bytes_max > 0).collect()
}

/// The containers that filled more than they may, with how much that is. Reads every directory.
fn exceeded(shares: Vec<Share>) -> Vec<(ContainerId, u64)> {
    sizes::go_slowly();
    let used = |share: Share| {
        let used = share.directories.iter().map(|it| sizes::size_of(it)).sum();
        (used > share.bytes_max).then_some((share.container, used))
    };
    shares.into_iter().filter_map(used).collect()
}
