//! Admits the containers that write to a volume, one after the other, and keeps the leader's list of them current.
//!
//! Invariant: a writer is in the [`Ledger`] from before the leader hears of it until its container is released. The
//! next agent finds it among the container's mounts. No writer is ever stopped here.
//!
//! Two volumes for one path of the host count as one. Tasks that already ran when the limit began
//! keep running. The agent reports them when it starts and when a further writer starts, and `meros
//! status` then lists the volume.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_agent_containers::additions::Mount;
use meros_agent_containers::containerizer::LaunchSpec;
use meros_images::owner;
use meros_link::volumes::{WriterNews, WriterVerdict};
use meros_proto::ids::ContainerId;
use meros_proto::labels::{APP, STATELESS};
use meros_runtime::sync::lock;
use meros_volumes::{Writer, WriterReport, expected_database, is_server};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::debug;

use super::databases::find_database;
use super::folder::Name;
use super::leader::name_of;
use super::state::Volumes;

/// A framework may hear of a writer's end, and launch its successor, before that writer is released.
const RELEASE_WAIT: Duration = Duration::from_secs(2);
/// The time that the first writer of a new volume has to create a database's files, before its twins start.
const HEAD_START: Duration = Duration::from_secs(5);
/// The same for the image of a database's server, whose settings may name any directory.
const SERVERS_HEAD_START: Duration = Duration::from_secs(60);
/// How often a twin looks for those files meanwhile.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// The files are searched once more this long after the first writer's admission.
const SECOND_LOOK: Duration = Duration::from_secs(15);
/// The server of a volume may hang.
const LOOK_WAIT_MAX: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Writers {
    ledger: Mutex<Ledger>,
    released: Notify,
    has_due_reports: Notify,
}

#[derive(Debug, Default)]
struct Ledger {
    by_volume: HashMap<Name, Written>,
    by_container: HashMap<ContainerId, Vec<Name>>,
    /// The volumes to report, each after a pause.
    due_reports: Vec<(Name, Duration)>,
}

/// A volume with at least one writer.
#[derive(Debug)]
struct Written {
    source: PathBuf,
    writers: Vec<(ContainerId, Writer)>,
    age: Age,
    /// The leader may list its writers, and so has to hear of their ends.
    is_recorded: bool,
}

/// Whether the first writer of a new volume may still be about to create a database.
#[derive(Debug, Clone, Copy)]
enum Age {
    /// Its container is being prepared, or nobody has looked since.
    New,
    HeadStartSince(Instant),
    Old,
}

enum Admission {
    Granted,
    /// The volume's first writer has its head start.
    Postponed,
    Refused(String),
}

/// Describes a container that has a volume writable at `path`.
pub fn writer_of(spec: &LaunchSpec, path: &str) -> Writer {
    let image = repository_of(spec);
    let app = spec.labels.iter().find(|label| label.key() == APP);
    Writer {
        app: app.map(|label| label.value().to_owned()).unwrap_or_default(),
        expects: expected_database(&image, path, &spec.env, &command_of(spec)).map(str::to_owned),
        image,
        ..unknown_writer(&spec.container, path)
    }
}

/// The repository of its image. Empty if it has none.
pub(super) fn repository_of(spec: &LaunchSpec) -> String {
    let image = spec.info.as_ref().and_then(|info| {
        let own = || Some(info.mesos.as_ref()?.image.as_ref()?.docker.as_ref()?.name());
        info.docker.as_ref().map(|docker| docker.image()).or_else(own)
    });
    image.map(Writer::repository_of).unwrap_or_default()
}

pub(super) fn is_stateless(spec: &LaunchSpec) -> bool {
    spec.labels.iter().any(|label| label.key() == STATELESS && label.value() == "true")
}

pub(super) fn command_of(spec: &LaunchSpec) -> Vec<&str> {
    let arguments = spec.command.arguments.iter().map(String::as_str);
    Vec::from_iter([spec.command.value()].into_iter().chain(arguments))
}

fn unknown_writer(container: &ContainerId, path: &str) -> Writer {
    Writer { instance: container.root().to_string(), path: path.to_owned(), ..Writer::default() }
}

impl Writers {
    /// Takes over the containers of an earlier agent. Release 0.3.0 has recorded no writers.
    pub(super) fn recover(containers: &HashMap<ContainerId, Vec<Mount>>) -> Self {
        let mut ledger = Ledger::default();
        for (container, mounts) in containers {
            for mount in mounts.iter().filter(|mount| !mount.read_only) {
                let unknown = || unknown_writer(container, &mount.container_path);
                let age = if mount.seed.is_some() { Age::New } else { Age::Old };
                ledger.add(container, mount, mount.writer.clone().unwrap_or_else(unknown), age);
            }
        }
        Self { ledger: Mutex::new(ledger), ..Self::default() }
    }

    /// Whether the mode of a volume lets a database in it have several servers. It must have an admitted writer.
    pub(super) fn allows_other_servers(&self, name: &Name) -> bool {
        lock(&self.ledger).by_volume.get(name).is_some_and(|written| !written.is_recorded)
    }

    /// A container has ended, or won't start.
    pub(super) fn release(&self, container: &ContainerId) {
        let names = lock(&self.ledger).by_container.remove(container).unwrap_or_default();
        for name in names {
            let is_recorded = lock(&self.ledger).remove(container, &name);
            if is_recorded {
                self.report_after(name, Duration::ZERO);
            }
            self.released.notify_waiters();
        }
    }

    fn report_after(&self, name: Name, pause: Duration) {
        lock(&self.ledger).due_reports.push((name, pause));
        self.has_due_reports.notify_one();
    }
}

impl Ledger {
    /// `age` counts if this is the volume's first writer.
    fn add(&mut self, container: &ContainerId, mount: &Mount, writer: Writer, age: Age) {
        let written = self.by_volume.entry(mount.volume.clone()).or_insert_with(|| Written {
            source: mount.source.clone(),
            writers: Vec::new(),
            age,
            is_recorded: true,
        });
        written.writers.push((container.clone(), writer));
        self.by_container.entry(container.clone()).or_default().push(mount.volume.clone());
    }

    /// Returns whether the leader may list the container.
    fn remove(&mut self, container: &ContainerId, name: &Name) -> bool {
        let Some(written) = self.by_volume.get_mut(name) else { return false };
        written.writers.retain(|(id, _)| id != container);
        let is_recorded = written.is_recorded;
        if written.writers.is_empty() {
            self.by_volume.remove(name);
        }
        is_recorded
    }

    fn writers(&self, name: &Name) -> Vec<&Writer> {
        let all = self.by_volume.get(name).into_iter().flat_map(|written| &written.writers);
        all.map(|(_, writer)| writer).collect()
    }

    /// Begins the head start of a new volume's first writer once that has its directory.
    fn note_contents(&mut self, name: &Name, contents: &Contents) {
        if let Some(written) = self.by_volume.get_mut(name)
            && matches!(written.age, Age::New)
            && !contents.is_absent
        {
            written.age = Age::HeadStartSince(Instant::now());
        }
    }

    /// Another volume for the same path of the host, to which a twin of `candidate` writes.
    fn alias_with_twin(&self, mount: &Mount, candidate: &Writer) -> Option<&Name> {
        let all = mount.is_host_path.then_some(&self.by_volume).into_iter().flatten();
        all.filter(|(name, written)| **name != mount.volume && written.source == mount.source)
            .find(|(_, written)| written.writers.iter().any(|(_, it)| it.is_twin_of(candidate)))
            .map(|(name, _)| name)
    }

    /// Whether `candidate` has to wait for the end of a twin's head start.
    fn postpones(&self, name: &Name, candidate: &Writer) -> bool {
        let head_start = if is_server(&candidate.image) { SERVERS_HEAD_START } else { HEAD_START };
        self.by_volume.get(name).is_some_and(|written| {
            let is_young = match written.age {
                Age::New => true,
                Age::HeadStartSince(start) => start.elapsed() < head_start,
                Age::Old => false,
            };
            is_young && written.writers.iter().any(|(_, writer)| writer.is_twin_of(candidate))
        })
    }
}

/// What a volume's directory shows.
#[derive(Default)]
struct Contents {
    database: Option<&'static str>,
    /// The directory appears when the first container starts.
    is_absent: bool,
    /// It exists without files, as a new NFS export or host path does.
    is_empty: bool,
}

impl Volumes {
    /// Returns once the container may have the mount. In any case it has to be released.
    ///
    /// # Errors
    /// For its framework.
    pub(super) async fn admit_writer(
        &self,
        container: &ContainerId,
        mount: &Mount,
    ) -> Result<(), String> {
        let Some(writer) = &mount.writer else { return Ok(()) };
        let (turn, mut deadline) = (turn_of(&mount.volume), None);
        loop {
            let released = self.writers.released.notified();
            match self.alone_in(&turn, self.try_to_admit(container, mount, writer)).await? {
                Admission::Granted => return Ok(()),
                Admission::Postponed => sleep(LOOK_INTERVAL).await,
                Admission::Refused(why) => {
                    let deadline = *deadline.get_or_insert_with(|| Instant::now() + RELEASE_WAIT);
                    if Instant::now() >= deadline {
                        return Err(why);
                    }
                    // In both cases there is another attempt.
                    let _ = timeout_at(deadline, released).await;
                }
            }
        }
    }

    async fn try_to_admit(
        &self,
        container: &ContainerId,
        mount: &Mount,
        writer: &Writer,
    ) -> Result<Admission, String> {
        let (name, contents) = (&mount.volume, self.look_into(mount.source.clone()).await?);
        let (report, is_first) = {
            let mut ledger = lock(&self.writers.ledger);
            ledger.note_contents(name, &contents);
            let report = WriterReport::new(contents.database, &ledger.writers(name), Some(writer));
            if !report.has_database() && ledger.postpones(name, writer) {
                return Ok(Admission::Postponed);
            }
            if let Some((_, alias)) =
                ledger.alias_with_twin(mount, writer).filter(|_| report.has_database())
            {
                let path = mount.source.display();
                return Ok(Admission::Refused(format!(
                    "{path} holds a database, and another task writes to it through the volume {alias}"
                )));
            }
            let is_first = !ledger.by_volume.contains_key(name);
            let age = if mount.seed.is_some() || contents.is_empty { Age::New } else { Age::Old };
            ledger.add(container, mount, writer.clone(), age);
            (report, is_first)
        };
        if let Some(why) = self.send_report(name, &report).await?.refusal {
            lock(&self.writers.ledger).remove(container, name);
            return Ok(Admission::Refused(why));
        }
        if is_first && !report.has_database() {
            self.writers.report_after(name.clone(), SECOND_LOOK);
        }
        Ok(Admission::Granted)
    }

    /// Works until it is dropped. Each new leader hears of all claimed volumes: its lists may be from a backup.
    pub(super) async fn report_writers(self: &Arc<Self>) {
        let (mut sessions, mut reports) = (self.leader.session.subscribe(), JoinSet::new());
        sessions.mark_changed();
        loop {
            let due = tokio::select! {
                () = self.writers.has_due_reports.notified() => {
                    std::mem::take(&mut lock(&self.writers.ledger).due_reports)
                }
                Ok(()) = sessions.changed() => {
                    let is_open = sessions.borrow_and_update().is_some();
                    let duties = self.leader.duties.borrow();
                    let claimed = duties.claims.iter().flat_map(|claim| &claim.volume);
                    claimed.filter(|_| is_open).map(|it| (name_of(it), Duration::ZERO)).collect()
                }
                Some(_) = reports.join_next() => continue,
            };
            for (name, pause) in due {
                let own = Arc::clone(self);
                reports.spawn(async move {
                    sleep(pause).await;
                    if let Err(reason) = own.alone_in(&turn_of(&name), own.review(&name)).await {
                        debug!(?name, reason, "will report the writers of a volume again");
                        own.writers.report_after(name, RETRY_PAUSE);
                    }
                });
            }
        }
    }

    async fn review(&self, name: &Name) -> Result<(), String> {
        let source = lock(&self.writers.ledger).by_volume.get(name).map(|it| it.source.clone());
        let contents = match source {
            Some(source) => self.look_into(source).await?,
            None => Contents::default(),
        };
        lock(&self.writers.ledger).note_contents(name, &contents);
        let report =
            WriterReport::new(contents.database, &lock(&self.writers.ledger).writers(name), None);
        self.send_report(name, &report).await.map(drop)
    }

    async fn look_into(&self, source: PathBuf) -> Result<Contents, String> {
        let look = self.folder.run(move |_| {
            let is_absent = source.try_exists().is_ok_and(|exists| !exists);
            owner::act(|| {
                let is_empty = source.read_dir().is_ok_and(|mut entries| entries.next().is_none());
                Ok(Contents {
                    database: find_database(&source).map(|it| it.name),
                    is_absent,
                    is_empty,
                })
            })
        });
        timeout(LOOK_WAIT_MAX, look).await.map_err(|_| "its file system doesn't answer")?
    }

    async fn send_report(
        &self,
        volume: &Name,
        report: &WriterReport,
    ) -> Result<WriterVerdict, String> {
        let report = serde_json::to_string(report).map_err(|error| error.to_string())?;
        let call = self.leader.call(|mut client, agent| {
            let ((namespace, name), report) = (volume.clone(), report.clone());
            let news = WriterNews { agent: Some(agent), namespace, name, report };
            async move { client.report_writers(news).await }
        });
        let verdict = call.await?;
        if let Some(written) = lock(&self.writers.ledger).by_volume.get_mut(volume) {
            written.is_recorded = verdict.is_recorded;
        }
        Ok(verdict)
    }
}

/// Names the lock under which the writers of a volume are admitted and reported. No volume's id has a space.
fn turn_of((namespace, name): &Name) -> String {
    format!("writers {namespace}/{name}")
}
