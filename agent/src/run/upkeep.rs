//! Background tasks that are stopped together.

use std::path::Path;
use std::sync::Arc;

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::background;
use crate::config::Config;
use crate::mailbox::Mailbox;
use crate::sandbox::{gc, logs, quota};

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
        self.tasks.push((name, tokio::spawn(task(self.done.clone()))));
    }

    /// Deletes old sandboxes, rotates output and enforces quotas.
    pub(super) fn tend_sandboxes(
        &mut self,
        config: &Config,
        work_dir: &Path,
        core: &Mailbox,
    ) -> Arc<gc::GcMetrics> {
        let metrics = Arc::default();
        self.spawn("old sandboxes", |done| {
            gc::run(
                config.gc.clone(),
                Arc::clone(&metrics),
                work_dir.to_owned(),
                core.clone(),
                done,
            )
        });
        let rotation = logs::run(
            config.task_logs.clone(),
            config.quota.interval,
            work_dir.to_owned(),
            core.clone(),
        );
        self.spawn("rotation", async |done| _ = done.run_until_cancelled(rotation).await);
        self.spawn("disk quotas", |done| {
            quota::run(config.quota.clone(), work_dir.to_owned(), core.clone(), done)
        });
        metrics
    }

    pub(super) async fn stop(self) {
        self.done.cancel();
        for (name, task) in self.tasks {
            background::joined(name, task.await);
        }
    }
}
