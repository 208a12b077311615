//! Kills what a command in a container has started, without leaving zombies.
//!
//! A process whose parent is killed with it becomes a child of the container's first process, which seldom reaps
//! it. So children are killed before their parents.

use std::fs;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

/// After this time the rest is left to the caller: a script may start new children for ever.
const PATIENCE: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(5);
const PROCESSES_MAX: usize = 1_024;

/// Kills the descendants of `root`, and waits until their parents have reaped them. The caller then kills `root`.
pub async fn kill_descendants(root: i32) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let leaves = leaves(root);
        if leaves.is_empty() || Instant::now() > deadline {
            return;
        }
        for pid in leaves.into_iter().filter_map(Pid::from_raw) {
            // It may have ended meanwhile.
            let _ = kill_process(pid, Signal::KILL);
        }
        sleep(PAUSE).await;
    }
}

/// The descendants without children.
fn leaves(root: i32) -> Vec<i32> {
    let (mut open, mut leaves) = (children(root), Vec::new());
    for _ in 0..PROCESSES_MAX {
        let Some(pid) = open.pop() else { break };
        match children(pid) {
            none if none.is_empty() => leaves.push(pid),
            some => open.extend(some),
        }
    }
    leaves
}

fn children(pid: i32) -> Vec<i32> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let lists = threads.filter_map(|it| fs::read_to_string(it.path().join("children")).ok());
    lists.collect::<String>().split_whitespace().filter_map(|it| it.parse().ok()).collect()
}
