//! Follows the start of a task that may open a database in one of its mounts, and ends the task if its [`ServerWatch`] finds a fault.
//!
//! No event says that a process has opened a directory, so the watch looks regularly until a server has done so.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use meros_agent_base::sandbox::look::aside;
use meros_agent_containers::additions::Additions;
use meros_agent_containers::containerizer::LaunchSpec;
use meros_agent_core::Input;
use meros_agent_core::limits::{Eviction, Exhausted};
use meros_agent_storage::volumes::{Company, Finding, ServerWatch, Volumes, writer_of};
use meros_launcher::tree;
use meros_proto::ids::ContainerId;
use meros_runtime::spawn::spawn;
use meros_runtime::sync::lock;
use meros_volumes::Writer;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::hook::{Hook, Job};

/// The pause between two looks is a tenth of the task's age, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(800);
/// A task that has started no server by then is taken for another program.
const WATCH_MAX: Duration = Duration::from_mins(10);

pub(crate) struct ServerWatches {
    volumes: Arc<Volumes>,
    core: mpsc::UnboundedSender<Input>,
    containers: Mutex<HashMap<ContainerId, Prepared>>,
    /// The programs of the tasks that a watch has ended.
    known_servers: Arc<Mutex<HashSet<String>>>,
}

struct Prepared {
    writer: Writer,
    /// Is the same for the next task of its app, unless a user changes what that runs.
    program: String,
    /// The directories that it has writable.
    sources: Vec<PathBuf>,
    /// It waits here for the container's start.
    watch: Option<ServerWatch>,
    pid: Option<i32>,
}

impl ServerWatches {
    pub(crate) fn new(volumes: Arc<Volumes>, core: mpsc::UnboundedSender<Input>) -> Self {
        Self { volumes, core, containers: Mutex::default(), known_servers: Arc::default() }
    }

    /// Notes a container that gets `sources` writable.
    fn add(&self, spec: &LaunchSpec, sources: Vec<PathBuf>) -> Company {
        let (writer, command) = (writer_of(spec, ""), &spec.command);
        let program =
            format!("{:?}", (&writer.app, &writer.image, &command.value, &command.arguments));
        let is_known_server = lock(&self.known_servers).contains(&program);
        let (mut company, mut all) =
            (Company { is_known_server, ..Company::default() }, lock(&self.containers));
        for other in all.values().filter(|other| other.writer.instance != writer.instance) {
            for source in other.sources.iter().filter(|source| sources.contains(source)) {
                company.taken.push(source.clone());
                company.twins.extend(other.pid.filter(|_| other.writer.is_twin_of(&writer)));
            }
        }
        all.insert(
            spec.container.clone(),
            Prepared { writer, program, sources, watch: None, pid: None },
        );
        company
    }
}

impl Hook for ServerWatches {
    fn prepare<'a>(
        &'a self,
        job: &'a Job,
        additions: &'a mut Additions,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let planned =
                stop.run_until_cancelled(self.volumes.plan_watch(&job.spec, &additions.mounts));
            let Some(plan) = planned.await.ok_or("it was killed")? else {
                return Ok(());
            };
            let (container, is_job) = (&job.spec.container, job.is_job);
            let company = self.add(&job.spec, plan.sources().map(Path::to_owned).collect());
            // The server of a network file system may hang.
            let searching = aside("databases", move || plan.begin(is_job, &company));
            let searched = stop.run_until_cancelled(searching).await;
            let watch = searched.ok_or("it was killed")?.ok_or("no thread could be started")??;
            if let Some(prepared) = lock(&self.containers).get_mut(container) {
                prepared.watch = watch;
            }
            Ok(())
        })
    }

    fn note_start(&self, container: &ContainerId, pid: i32) {
        let mut all = lock(&self.containers);
        let Some(prepared) = all.get_mut(container) else { return };
        prepared.pid = Some(pid);
        let Some(watch) = prepared.watch.take() else { return };
        let (core, container) = (self.core.clone(), container.root());
        let (known_servers, program) = (Arc::clone(&self.known_servers), prepared.program.clone());
        spawn(async move {
            if let Some(detail) = aside("databases", move || find_fault(watch, pid)).await.flatten()
            {
                lock(&known_servers).insert(program);
                let eviction = Eviction { resource: Exhausted::Database, detail };
                // It fails when the agent stops.
                let _ = core.send(Input::OverLimit(container, eviction));
            }
        });
    }

    fn release<'a>(&'a self, container: &'a ContainerId) -> BoxFuture<'a, io::Result<()>> {
        lock(&self.containers).remove(container);
        Box::pin(std::future::ready(Ok(())))
    }
}

/// Blocks.
fn find_fault(mut watch: ServerWatch, pid: i32) -> Option<String> {
    let (began, identity) = (Instant::now(), tree::started_at(pid)?);
    while began.elapsed() < WATCH_MAX && tree::started_at(pid) == Some(identity) {
        match watch.look(pid) {
            Finding::Undecided => {
                std::thread::sleep((began.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX));
            }
            Finding::Fine => return None,
            Finding::Fault(why) => return Some(why),
        }
    }
    None
}
