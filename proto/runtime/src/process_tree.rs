//! Kills what a command in a container has started, without leaving zombies.
//!
//! A process whose parent is killed with it becomes a child of the container's first process, which seldom reaps
//! it. So children are killed before their parents. A script would then go on with its next step, so all get
//! SIGINT first: shells reap their child and exit, as at Ctrl-C.

use std::fs;
use std::time::Duration;

use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, pidfd_send_signal};
use tokio::time::{Instant, sleep};

/// After this time the rest is left to the caller: a script may start new children for ever.
const PATIENCE: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(5);
const PROCESSES_MAX: usize = 1_024;

/// Kills the descendants of `root`, and waits until their parents have reaped them. The caller then kills `root`.
pub async fn kill_descendants(root: i32) {
    let pids = tree(root).into_iter().filter_map(|(pid, _)| Pid::from_raw(pid));
    let all = Vec::from_iter(pids.flat_map(|pid| pidfd_open(pid, PidfdFlags::empty())));
    let [_, descendants @ ..] = &all[..] else { return kill_leaves(root).await };
    if descendants.is_empty() {
        return;
    }
    // Each may have ended meanwhile.
    all.iter().for_each(|it| _ = pidfd_send_signal(it, Signal::INT));
    kill_leaves(root).await;
    // Those whose parent has exited before them.
    descendants.iter().for_each(|it| _ = pidfd_send_signal(it, Signal::KILL));
}

async fn kill_leaves(root: i32) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let descendants = tree(root).split_off(1);
        if descendants.is_empty() || Instant::now() > deadline {
            return;
        }
        let leaves = descendants.into_iter().filter(|(_, is_leaf)| *is_leaf);
        for pid in leaves.filter_map(|(pid, _)| Pid::from_raw(pid)) {
            // It may have ended meanwhile.
            let _ = kill_process(pid, Signal::KILL);
        }
        sleep(PAUSE).await;
    }
}

/// `root` and about a thousand of its descendants.
pub(crate) fn processes(root: i32) -> impl Iterator<Item = i32> {
    tree(root).into_iter().map(|(pid, _)| pid)
}

/// `root` and its descendants, parents first, each with whether it has no children.
fn tree(root: i32) -> Vec<(i32, bool)> {
    let (mut open, mut found) = (vec![root], Vec::new());
    while let Some(pid) = open.pop().filter(|_| found.len() <= PROCESSES_MAX) {
        let children = children(pid);
        found.push((pid, children.is_empty()));
        open.extend(children);
    }
    found
}

fn children(pid: i32) -> Vec<i32> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let lists = threads.filter_map(|it| fs::read_to_string(it.path().join("children")).ok());
    lists.collect::<String>().split_whitespace().filter_map(|it| it.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::os::unix::process::CommandExt as _;
    use std::process::{Command, Stdio};

    use super::*;

    #[tokio::test]
    async fn a_script_runs_no_further_step_and_leaves_no_process() {
        for script in
            ["sleep 60; echo next", "sleep 60 | cat; echo next", "sleep 60 & sleep 60; echo next"]
        {
            // A test that was started in the background has inherited that SIGINT is ignored.
            let mut command = Command::new("env");
            command.args(["--default-signal=INT", "sh", "-c", script]).process_group(0);
            let mut shell = command.stdout(Stdio::piped()).spawn().unwrap();
            let (pid, programs) =
                (shell.id().try_into().unwrap(), script.matches(['|', '&', ';']).count());
            let has_begun = |child: &i32| {
                fs::read_to_string(format!("/proc/{child}/comm")).is_ok_and(|it| it != "sh\n")
            };
            while children(pid).into_iter().filter(has_begun).count() < programs {
                sleep(PAUSE).await;
            }
            kill_descendants(pid).await;
            // It ends only when no process has the pipe any more.
            let mut output = String::new();
            shell.stdout.take().unwrap().read_to_string(&mut output).unwrap();
            assert_eq!((&*output, shell.wait().unwrap().success()), ("", false), "{script}");
        }
    }
}
