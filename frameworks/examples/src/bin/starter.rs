//! Keeps a number of workers running.

use std::env;
use std::time::Duration;

use meros_sdk::context::Context;
use meros_sdk::framework::{Change, Framework, Plan, Planner};
use meros_sdk::scheduler::{HandlerResult, Scheduler};
use meros_sdk::task::Task;
use tokio::signal::unix::{SignalKind, signal};

const WORK: &str = "while true; do date; sleep 5; done";

struct Workers {
    task: Task,
}

impl Planner for Workers {
    async fn woken(&mut self, plan: &mut Plan) -> HandlerResult {
        plan.wake_after(Duration::from_secs(5));
        // Decide here how many are needed now.
        Ok(plan.want("worker", &self.task, 2)?)
    }

    async fn changed(&mut self, _: &mut Plan, change: Change<'_>) -> HandlerResult {
        println!("{} {} {}", change.task, change.state.as_str_name(), change.status.message());
        Ok(())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init();
    let task =
        env::var("WORKER_IMAGE").map_or(Task::command(WORK), |it| Task::image(it).shell(WORK));
    let mut workers = Workers { task: task.mem(32.0) };
    let scheduler = Scheduler::elected(&Context::find()?, "starter").await?;
    let mut terminate = signal(SignalKind::terminate())?;
    let stopped = async move { terminate.recv().await.unwrap_or_default() };
    Ok(Framework::new(scheduler).run_until(&mut workers, stopped).await?)
}
