//! `meros job run -it`: the command runs as `meros exec` does, in a task that holds its resources.
//!
//! A task's own input never ends, and what it prints before a client attaches isn't shown. So the task only waits for
//! the command's exit code at a named pipe, and exits with it. If the client goes away, the pipe closes without one.
//!
//! In an image, the task's shell replaces the `ENTRYPOINT`. The agent puts that into a variable, and the command follows it.

use std::time::Duration;

use meros_api::jobs::Run;
use meros_api::workload::{JobTask, Parameter};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::terminal::escape;
use meros_proto::containers::ENTRYPOINT_VARIABLE;
use meros_sdk::http::Method;
use tokio::time::timeout;

use super::{follow, run_path};
use crate::exec::{self, Options, Streams};

/// It gives up if no command has come after 30 s, and passes SIGTERM on. The last second lets the client read the command's end.
const HOLD: &str = r#"p=$1; rm -f "$p"; mkfifo "$p" || exit 126; trap 'exit 143' TERM
(sleep 30; : >"$p") & timer=$!; exec <"$p"; kill $timer 2>/dev/null; read pid || exit 129
trap 'again=1; kill "$pid" 2>/dev/null' TERM; again=1
while [ "$again" ]; do again=; read code && break; done; sleep 1; exit "${code:-129}""#;
/// The trap keeps signals from ending this shell before the command.
const REPORT: &str = r#"p=$1; shift; until [ -p "$p" ]; do sleep 0.1; done; exec 9>"$p"; trap : INT QUIT TERM
eval "set -- $MEROS_IMAGE_ENTRYPOINT \"\$@\""; unset MEROS_IMAGE_ENTRYPOINT
sh -c 'echo $$ >&9; exec "$@" 9>&-' sh "$@"; code=$?; echo $code >&9; exit $code"#;
/// For the run to end after its command.
const END_WAIT: Duration = Duration::from_secs(5);

pub(super) struct Session {
    /// The line of the shell that sets `$1` to the pipe's path.
    naming: &'static str,
    command: Vec<String>,
    streams: Streams,
}

/// Makes the `holder` of a session the whole command line of a task with an image.
pub(super) fn replace_entrypoint(task: &mut JobTask, holder: &[String]) {
    meros_draft::push(&mut task.docker.parameters, Parameter::new("entrypoint", &holder[0]));
    task.args.set(&holder[1..]);
    task.env.insert(ENTRYPOINT_VARIABLE.to_owned(), String::new());
}

impl Session {
    pub(super) fn new(
        has_image: bool,
        command: Vec<String>,
        streams: Streams,
    ) -> Result<Self, Failure> {
        if command.first().is_some_and(|it| it.starts_with("./") || it.starts_with("../")) {
            return Err(Failure::new("a local script can't have input or a terminal")
                .hint("name a program that the agents or the image have"));
        }
        // The user of an image may not own its sandbox.
        let naming = match has_image {
            true => r#"set -- /tmp/.meros-exit-code "$@""#,
            false => r#"set -- "$MESOS_SANDBOX/.exit-code" "$@""#,
        };
        Ok(Self { naming, command, streams })
    }

    /// The command of the task.
    pub(super) fn holder(&self) -> Vec<String> {
        self.shell(HOLD)
    }

    fn shell(&self, script: &str) -> Vec<String> {
        ["sh", "-c", &format!("{}; {script}", self.naming), "sh"].map(str::to_owned).into()
    }

    /// Exits with the command's code. The task of `run` must be running.
    pub(super) async fn run(
        self,
        batch: &Api,
        master: &str,
        run: &Run,
        workdir: Option<String>,
    ) -> Result<(), Failure> {
        let path = run_path(run.id);
        let started: Run = batch.get(&path).await?;
        let task =
            started.attempts().next_back().and_then(|it| it.task_id.clone()).unwrap_or_default();
        let cluster = Cluster { master: master.to_owned(), marathon: master.to_owned() };
        let command = [self.shell(REPORT), self.command].concat();
        let code =
            exec::code_in(&cluster, &task, command, self.streams, Options::in_directory(workdir))
                .await;
        // Only the run tells of a time limit or a lack of memory.
        let ended =
            timeout(END_WAIT, follow::until_ended(batch, run.id)).await.ok().and_then(Result::ok);
        if ended.is_none() && !matches!(code, Ok(0..128)) {
            // Its task was preempted, and would be started again. That one ends by itself if this fails.
            let _ = batch.call(Method::POST, &(path + "/stop"), None).await;
            errln!("the command was ended; `meros job why {}` explains", escape(&run.job));
        }
        if let Some(Err(failure)) = ended.as_ref().map(follow::result_of) {
            return Err(failure);
        }
        std::process::exit(code?)
    }
}
