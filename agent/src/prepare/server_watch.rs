//! Follows the start of a task that has a database in one of its mounts, and ends the task if its [`ServerWatch`] finds a fault.
//!
//! No event says that a process has opened a directory, so the watch looks regularly until a server has done so.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use meros_agent_base::sandbox::look::aside;
use meros_agent_containers::additions::Additions;
use meros_agent_core::Input;
use meros_agent_core::input::Reply;
use meros_agent_core::limits::{Eviction, Exhausted};
use meros_agent_core::view::View;
use meros_agent_storage::volumes::{Finding, ServerWatch, Volumes};
use meros_launcher::tree;
use meros_proto::caller::Caller;
use meros_proto::ids::ContainerId;
use meros_proto::task_state::is_terminal;
use meros_runtime::spawn::spawn;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::hook::{Hook, Job};

const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// A task that has started no server by then is taken for another program.
const WATCH_MAX: Duration = Duration::from_mins(10);

type Core = mpsc::UnboundedSender<Input>;

pub(crate) struct ServerWatches {
    pub(crate) volumes: Arc<Volumes>,
    pub(crate) core: Core,
}

/// A container that has started.
struct Started {
    pid: i32,
    is_job: bool,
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
            // The server of a network file system may hang.
            let searched = stop.run_until_cancelled(aside("databases", || plan.begin())).await;
            if let Some(watch) =
                searched.ok_or("it was killed")?.ok_or("no thread could be started")??
            {
                spawn(follow(self.core.clone(), job.spec.container.clone(), watch));
            }
            Ok(())
        })
    }
}

async fn follow(core: Core, container: ContainerId, watch: ServerWatch) {
    let Some(started) = await_start(&core, &container).await else { return };
    if let Some(detail) = aside("databases", move || find_fault(watch, &started)).await.flatten() {
        let eviction = Eviction { resource: Exhausted::Database, detail };
        // It fails when the agent stops.
        let _ = core.send(Input::OverLimit(container.root(), eviction));
    }
}

/// `None` if the container ends before it has a process, or the agent stops.
async fn await_start(core: &Core, container: &ContainerId) -> Option<Started> {
    loop {
        tokio::time::sleep(LOOK_INTERVAL).await;
        let (sender, receiver) = oneshot::channel();
        let reply = Reply::new(move |view: View| drop(sender.send(view)));
        core.send(Input::View { caller: Caller::default(), reply }).ok()?;
        let view = receiver.await.ok()?;
        let mut live = view.tasks.iter().filter(|task| !is_terminal(task.state));
        let task = live.find(|task| task.container == *container)?;
        let executor = view.executors.iter().find(|executor| executor.container == *container);
        if let Some(pid) = executor.map_or(task.pid, |executor| executor.pid) {
            return Some(Started { pid: pid.cast_signed(), is_job: task.spec.is_job });
        }
    }
}

/// Blocks.
fn find_fault(mut watch: ServerWatch, started: &Started) -> Option<String> {
    let (deadline, identity) = (Instant::now() + WATCH_MAX, tree::started_at(started.pid)?);
    while Instant::now() < deadline && tree::started_at(started.pid) == Some(identity) {
        match watch.look(started.pid, started.is_job) {
            Finding::Undecided => std::thread::sleep(LOOK_INTERVAL),
            Finding::Fine => return None,
            Finding::Fault(why) => return Some(why),
        }
    }
    None
}
