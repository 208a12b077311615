//! What a running agent must not have once its containers have ended.
//!
//! A namespace lives by a process, a mount or a descriptor, and an address by a device, so these cover them.

use std::fs;
use std::path::{Path, PathBuf};

use meros_test_kit::until;
use rustix::process::Pid;

use crate::home::Home;
use crate::host::shell;

pub(crate) async fn until_idle(home: &Home, agent: Pid, cgroups: &[PathBuf]) {
    until("an agent without leftovers", async || {
        let found = find(home, agent.as_raw_nonzero().get(), cgroups);
        if found.is_empty() { Ok(()) } else { Err(found.join("\n")) }
    })
    .await;
}

fn find(home: &Home, agent: i32, cgroups: &[PathBuf]) -> Vec<String> {
    let launcher = fs::read_to_string(home.join("agent/launcher.pid")).expect("it runs");
    let launcher = launcher.split_whitespace().next().expect("a number");
    let work_dir = home.path().join("agent");
    let mut paths = entries(work_dir.join("provisions"));
    paths.extend(entries(work_dir.join("output-v1")));
    paths.extend(
        entries(work_dir.join("images")).iter().flat_map(|store| entries(store.join("staging"))),
    );
    paths.extend(
        cgroups.iter().flat_map(entries).filter(|it| it.is_dir() && !it.ends_with("launcher")),
    );
    let mut found: Vec<_> = paths.iter().map(|path| path.display().to_string()).collect();
    for pid in [&agent.to_string(), launcher] {
        // It may have inherited pipes from whatever runs the tests.
        let inherited = descriptors("self");
        found.extend(
            descriptors(pid)
                .into_iter()
                .filter(|it| !(it.starts_with("pipe:") && inherited.contains(it))),
        );
        let children = shell(&format!("cat /proc/{pid}/task/*/children 2>/dev/null || true"));
        found.extend(
            children
                .split_whitespace()
                .filter(|it| *it != launcher && !is_dns_fallback(it))
                .map(|it| format!("process {it}")),
        );
    }
    found.push(shell(&format!("grep {}/ /proc/self/mountinfo || true", work_dir.display())));
    found.push(shell("ip -o link show type veth; ss -Hltn 'sport >= 21000 and sport <= 21999'"));
    found.push(shell("nft list maps | grep elements || true"));
    found.retain(|it| !it.is_empty());
    found
}

fn descriptors(pid: &str) -> Vec<String> {
    let open = entries(format!("/proc/{pid}/fd"))
        .into_iter()
        .skip(3)
        .filter_map(|it| fs::read_link(it).ok());
    let (mut processes, mut others): (Vec<_>, Vec<_>) =
        open.map(|it| it.display().to_string()).partition(|it| it.contains("pidfd"));
    let of_containers = [
        "net:",
        "mnt:",
        "pipe:",
        "/dev/pt",
        "/cgroup",
        "/std",
        "/output-v1/",
        "/images/",
        "/provisions",
    ];
    others.retain(|it| of_containers.iter().any(|part| it.contains(part)));
    // All who follow output share one inotify instance, which stays. Its watches don't.
    let details = entries(format!("/proc/{pid}/fdinfo")).into_iter();
    let details = String::from_iter(details.filter_map(|it| fs::read_to_string(it).ok()));
    // Those with these masks are for the directories of Docker's plugins and of ours, and stay.
    let stays = |it: &str| it.contains(" mask:7c0 ") || it.contains(" mask:fcc ");
    let is_watch = |it: &&str| it.starts_with("inotify wd:") && !stays(it);
    others.extend(details.lines().filter(is_watch).map(str::to_owned));
    // The agent holds its launcher.
    processes.pop();
    [processes, others].concat()
}

fn entries(directory: impl AsRef<Path>) -> Vec<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// Like the launcher, it runs as long as an agent with the cluster network does.
fn is_dns_fallback(pid: &str) -> bool {
    let arguments = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    arguments.split('\0').nth(1) == Some("dns-fallback")
}
