//! Background tasks that are stopped together.

use std::sync::Arc;

use meros_agent_base::mailbox::Mailbox;
use meros_agent_base::sandbox::{gc, logs};
use meros_agent_storage::limits::{DiskWatch, Limits, Places, watch_pressure};
use meros_runtime::spawn::spawn;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::background;
use crate::config::Config;

#[derive(Default)]
pub(super) struct Upkeep {
    done: CancellationToken,
    tasks: Vec<(&'static str, JoinHandle<()>)>,
}

impl Upkeep {
    /// The task must end when its token is cancelled.
    pub(super) fn spawn<F>(&mut self, name: &'static str, task: impl FnOnce(CancellationToken) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.tasks.push((name, spawn(task(self.done.clone()))));
    }

    /// For a task that may be dropped at any point.
    pub(super) fn spawn_until_stop(
        &mut self,
        name: &'static str,
        task: impl Future + Send + 'static,
    ) {
        self.spawn(name, async |done| _ = done.run_until_cancelled(task).await);
    }

    /// Deletes old sandboxes, rotates output and enforces quotas.
    pub(super) fn tend_sandboxes(
        &mut self,
        config: &Config,
        limits: &Limits,
        places: Places,
        core: &Mailbox,
    ) -> Arc<gc::GcMetrics> {
        let (metrics, sweep, work_dir) =
            (Arc::default(), Arc::new(Notify::new()), &places.work_dir);
        self.spawn("old sandboxes", |done| {
            gc::run(
                config.gc.clone(),
                Arc::clone(&metrics),
                work_dir.to_owned(),
                core.clone(),
                Arc::clone(&sweep),
                done,
            )
        });
        let heard = limits.clone();
        let rotation = logs::run(
            config.task_logs.clone(),
            move || heard.rotates_by_default(),
            config.quota.interval,
            work_dir.to_owned(),
            core.clone(),
        );
        self.spawn_until_stop("rotation", rotation);
        let pressure = watch_pressure(limits.clone(), core.clone());
        self.spawn_until_stop("pressure", pressure);
        let (limits, settings, core) = (limits.clone(), config.quota.clone(), core.clone());
        let counting = DiskWatch { limits, places, settings, sweep, core }.run();
        self.spawn_until_stop("disk usage", counting);
        metrics
    }

    pub(super) async fn stop(self) {
        self.done.cancel();
        for (name, task) in self.tasks {
            background::joined(name, task.await);
        }
    }
}
