//! Sends this process's standard input to a run's script.
//!
//! A task's own input can't be ended. So the script reads a named pipe, which a command fills as with `meros exec`.

use std::time::Duration;

use meros_api::jobs::Run;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_sdk::http::Method;
use tokio::time::sleep;

use super::{follow, run_path};
use crate::exec::{self, Options, Streams};

/// The lines of the shell with which a script takes the input. It gives up if the client hasn't come after a minute.
pub const TAKE: &str = r#"pipe=$MESOS_SANDBOX/.input; mkfifo "$pipe" || exit 126
(sleep 60; kill $$) >/dev/null 2>&1 & timer=$!; exec <"$pipe"; kill $timer"#;
const FILL: &str =
    r#"pipe=$MESOS_SANDBOX/.input; until [ -p "$pipe" ]; do sleep 0.02; done; exec cat >"$pipe""#;
/// The sending also fails if the run ends without having read everything.
const END_WAIT: Duration = Duration::from_secs(5);
const START_PAUSE: Duration = Duration::from_millis(100);

/// Returns only if the input can't be sent, and then stops the run.
pub async fn send(batch: &Api, master: &str, run: &Run) -> Failure {
    let Err(failure) = fill(batch, master, run).await else { return std::future::pending().await };
    sleep(END_WAIT).await;
    // If this fails too, the script gives up by itself.
    let _ = batch.call(Method::POST, &(run_path(run.id) + "/stop"), None).await;
    failure.about("standard input").hint("if the program needs none, add </dev/null")
}

async fn fill(batch: &Api, master: &str, run: &Run) -> Result<(), Failure> {
    let task = loop {
        follow::until_running(batch, run).await?;
        let now: Run = batch.get(&run_path(run.id)).await?;
        let first = now.attempts().find(|attempt| attempt.index == 0 && attempt.state == "running");
        match first.and_then(|attempt| attempt.task_id.clone()) {
            Some(task) => break task,
            None if now.ended_at.is_some() => return Ok(()),
            None => sleep(START_PAUSE).await,
        }
    };
    let cluster = Cluster { master: master.to_owned(), marathon: master.to_owned() };
    let command = ["sh", "-c", FILL].map(str::to_owned).into();
    let streams = Streams { interactive: true, tty: false };
    exec::code_in(&cluster, &task, command, streams, Options::in_directory(None)).await.map(drop)
}
