//! A pool of workers that follows the length of the list `jobs` in the Redis `queue`.

use std::time::Duration;

use meros_sdk::context::Context;
use meros_sdk::framework::{Change, Framework, Plan, Planner};
use meros_sdk::scheduler::{HandlerResult, Scheduler};
use meros_sdk::task::Task;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

const WORK: &str =
    "trap 'stop=1' TERM; until [ $stop ]; do redis-cli -h queue lpop jobs; sleep 1; done";
const INTERVAL: Duration = Duration::from_secs(2);

struct Pool;

impl Planner for Pool {
    async fn woken(&mut self, plan: &mut Plan) -> HandlerResult {
        plan.wake_after(INTERVAL);
        let length = tokio::time::timeout(INTERVAL, queue_length()).await??;
        let worker = Task::image("redis").shell(WORK).cpus(0.1).mem(32.0);
        Ok(plan.want("worker", &worker, length.div_ceil(100).min(4))?)
    }

    async fn changed(&mut self, _: &mut Plan, change: Change<'_>) -> HandlerResult {
        println!("{} {} {}", change.task, change.state.as_str_name(), change.status.message());
        Ok(())
    }
}

async fn queue_length() -> anyhow::Result<usize> {
    let mut redis = BufReader::new(TcpStream::connect("queue:6379").await?);
    redis.write_all(b"LLEN jobs\r\n").await?;
    let mut answer = String::new();
    redis.read_line(&mut answer).await?;
    Ok(answer.trim().trim_start_matches(':').parse()?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init();
    let scheduler = Scheduler::elected(&Context::find()?, "pool").await?;
    Ok(Framework::new(scheduler).run(&mut Pool).await?)
}
