//! Crashes of the agent and its launcher: tasks survive them, and their results are still reported.

use std::fs;
use std::path::Path;

use meros_test_kit::until;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use crate::cluster::{AWAY, RECOVERY_TIMEOUT, Role, Roles, registered};
use crate::http::{list, text};
use crate::leftovers::processes_of_task;
use crate::marathon::{deploy, deployed, ids, running, sleeper};
use crate::scheduler::{Scheduler, user};

/// Kills the first agent. Returns its port, which is needed to restart it.
pub(crate) async fn kill_agent(roles: &mut Roles) -> String {
    let mut agent = roles.agents.remove(0);
    let port = agent.api.address.port().to_string();
    agent.process.signal(Signal::KILL);
    agent.process.ended().await;
    port
}

/// Restarts the first agent.
pub(crate) async fn start_again(roles: &mut Roles, port: &str) {
    let agent = roles.agent(1, &["--port", port]).await;
    roles.agents.insert(0, agent);
    registered(&roles.master.api, roles.agents.len()).await;
}

/// The launcher of the first agent.
fn launcher(roles: &Roles) -> Pid {
    launcher_now(roles).expect("a running launcher has a pid file")
}

/// The same; `None` while there is none.
fn launcher_now(roles: &Roles) -> Option<Pid> {
    let file = Path::new(&roles.home.join("agent-1")).join("launcher.pid");
    let text = fs::read_to_string(file).ok()?;
    text.split_whitespace().next()?.parse().ok().and_then(Pid::from_raw)
}

pub(crate) fn framework() -> serde_json::Value {
    json!({"user": user(), "name": "foreign", "failover_timeout": 1000, "checkpoint": true})
}

pub(crate) async fn end(mut roles: Roles, scheduler: Scheduler) {
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    for agent in std::mem::take(&mut roles.agents) {
        agent.stop_allowing(AWAY).await;
    }
    roles.stop_allowing(AWAY).await;
}

#[tokio::test]
async fn recover_cleanup_ends_the_tasks_of_an_earlier_agent() {
    let mut roles = Roles::start(1).await;
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, framework()).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "sleeper", "exec sleep 1000").await;
    scheduler.status_of("TASK_RUNNING").await;
    let agents = roles.master.api.get("/slaves").await;
    let before = text(&agents["slaves"][0]["id"]).to_owned();
    kill_agent(&mut roles).await;
    assert_eq!(scheduler.processes_of("sleeper").len(), 1);

    let mut cleaner = roles.agent(1, &["--recover=cleanup"]).await;
    assert_eq!(cleaner.process.ended().await.code, Some(0));
    assert!(scheduler.processes_of("sleeper").is_empty());
    let agent = roles.agent(1, &["--resources", "cpus:1;mem:64"]).await;
    roles.agents.push(agent);
    registered(&roles.master.api, 1).await;
    let agents = roles.master.api.get("/slaves").await;
    let active = list(&agents["slaves"]).iter().find(|agent| agent["active"] == true);
    assert_ne!(active.map(|agent| text(&agent["id"])), Some(&*before));
    end(roles, scheduler).await;
}

#[tokio::test]
async fn a_restarted_agent_adopts_its_running_tasks() {
    let mut roles = Roles::start(1).await;
    let marathon = roles.marathon().await;
    let before = ids(&deploy(&marathon.api, &sleeper("/sleeper", 2)).await);
    let pids = |ids: &[String]| -> Vec<i32> {
        ids.iter().flat_map(|id| processes_of_task(id)).map(|found| found.pid).collect()
    };
    let processes = pids(&before);
    assert_eq!(processes.len(), 2);
    let agents = roles.master.api.get("/slaves").await;
    let agent = text(&agents["slaves"][0]["id"]).to_owned();

    for _ in 0..3 {
        let port = kill_agent(&mut roles).await;
        assert_eq!(pids(&before), processes, "they don't notice");
        start_again(&mut roles, &port).await;
        let agents = roles.master.api.get("/slaves").await;
        assert_eq!(agents["slaves"][0]["id"], *agent, "the same agent");
        assert_eq!(ids(&running(&marathon.api, "sleeper", 2).await), before, "the same tasks");
        assert_eq!(pids(&before), processes, "the same processes");
    }
    // It starts and ends tasks as before.
    let scaled = marathon.api.put("/v2/apps/sleeper", &json!({"instances": 3})).await;
    deployed(&marathon.api, &scaled).await;
    running(&marathon.api, "sleeper", 3).await;
    let removed = marathon.api.delete("/v2/apps/sleeper").await;
    deployed(&marathon.api, &removed).await;
    assert_eq!(pids(&before), [] as [i32; 0], "a kill reaches those of its earlier life");
    marathon.stop_allowing(AWAY).await;
    roles.stop_allowing(AWAY).await;
}

#[tokio::test]
async fn results_of_tasks_that_ended_without_an_agent_are_reported_later() {
    let mut roles = Roles::start(1).await;
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, framework()).await;
    let go = roles.home.join("go");
    for (task, code) in [("seven", 7), ("zero", 0)] {
        let offer = scheduler.offer().await;
        let command = format!("while ! test -e {go}; do sleep 0.05; done; exit {code}");
        scheduler.launch(&offer, task, &command).await;
        scheduler.status_of("TASK_RUNNING").await;
    }
    let port = kill_agent(&mut roles).await;
    fs::write(&go, "").expect("the folder is ours");
    until("the end of both", async || {
        let left = scheduler.processes_of("seven").len() + scheduler.processes_of("zero").len();
        if left == 0 { Ok(()) } else { Err(left) }
    })
    .await;
    start_again(&mut roles, &port).await;
    let mut ends = Vec::new();
    while ends.len() < 2 {
        let status = scheduler.status().await;
        // The crash may have lost an acknowledgement. Then the update is repeated.
        if status["state"] == "TASK_STARTING" || status["state"] == "TASK_RUNNING" {
            continue;
        }
        ends.push((
            text(&status["task_id"]["value"]).to_owned(),
            text(&status["state"]).to_owned(),
            text(&status["message"]).to_owned(),
        ));
    }
    ends.sort();
    let told = |task: &str, state: &str, code: u8| {
        (task.to_owned(), state.to_owned(), format!("Command exited with status {code}"))
    };
    assert_eq!(ends, [told("seven", "TASK_FAILED", 7), told("zero", "TASK_FINISHED", 0)]);
    end(roles, scheduler).await;
}

#[tokio::test]
async fn a_kill_survives_the_death_of_the_agent() {
    let mut roles = Roles::start(1).await;
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, framework()).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "deaf", "trap '' TERM; while :; do sleep 0.1; done").await;
    scheduler.status_of("TASK_RUNNING").await;
    let grace = json!({"grace_period": {"nanoseconds": 2_000_000_000_u64}});
    let kill =
        json!({"type": "KILL", "kill": {"task_id": {"value": "deaf"}, "kill_policy": grace}});
    scheduler.accepted(kill).await;
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    let port = kill_agent(&mut roles).await;
    start_again(&mut roles, &port).await;
    let status = scheduler.status_of("TASK_KILLED").await;
    assert_eq!(status["task_id"]["value"], "deaf");
    end(roles, scheduler).await;
}

#[tokio::test]
async fn tasks_survive_a_killed_launcher_and_report_their_results() {
    let roles = Roles::start(1).await;
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, framework()).await;
    let go = roles.home.join("go");
    let waits = format!("while ! test -e {go}; do sleep 0.05; done");
    for (task, command) in [
        ("seven", format!("{waits}; exit 7")),
        ("zero", waits),
        ("killed", "exec sleep 1000".to_owned()),
    ] {
        let offer = scheduler.offer().await;
        scheduler.launch(&offer, task, &command).await;
        scheduler.status_of("TASK_RUNNING").await;
    }
    let first = launcher(&roles);
    kill_process(first, Signal::KILL).expect("it runs");
    until("another launcher", async || match launcher_now(&roles) {
        Some(pid) if pid != first => Ok(()),
        now => Err(format!("{now:?}")),
    })
    .await;
    // New tasks start, and earlier ones can be killed.
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "after", "exit 3").await;
    let status = scheduler.status_of("TASK_FAILED").await;
    assert_eq!(status["message"], "Command exited with status 3", "{status}");
    let kill = json!({"type": "KILL", "kill": {"task_id": {"value": "killed"}}});
    scheduler.accepted(kill).await;
    let status = scheduler.status_of("TASK_KILLED").await;
    assert_eq!(status["task_id"]["value"], "killed", "{status}");
    assert!(scheduler.processes_of("killed").is_empty());
    fs::write(&go, "").expect("the folder is ours");
    let mut ends = Vec::new();
    while ends.len() < 2 {
        let status = scheduler.status().await;
        ends.push((
            text(&status["task_id"]["value"]).to_owned(),
            text(&status["state"]).to_owned(),
        ));
    }
    ends.sort();
    let told = |task: &str, state: &str| (task.to_owned(), state.to_owned());
    assert_eq!(ends, [told("seven", "TASK_FAILED"), told("zero", "TASK_FINISHED")]);
    end(roles, scheduler).await;
}

#[tokio::test]
async fn tasks_survive_the_death_of_agent_and_launcher() {
    let mut roles = Roles::start(1).await;
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, framework()).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "lasting", "exec sleep 1000").await;
    scheduler.status_of("TASK_RUNNING").await;
    let before = scheduler.processes_of("lasting")[0].pid;
    let launcher = launcher(&roles);
    let port = kill_agent(&mut roles).await;
    kill_process(launcher, Signal::KILL).expect("it runs");
    start_again(&mut roles, &port).await;
    assert_eq!(scheduler.processes_of("lasting")[0].pid, before, "it runs on");
    let kill = json!({"type": "KILL", "kill": {"task_id": {"value": "lasting"}}});
    scheduler.accepted(kill).await;
    let status = scheduler.status_of("TASK_KILLED").await;
    assert_eq!(status["task_id"]["value"], "lasting");
    end(roles, scheduler).await;
}

#[tokio::test]
async fn a_new_build_upgrades_the_launcher_under_running_tasks() {
    let mut roles = Roles::start(1).await;
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, framework()).await;
    let offer = scheduler.offer().await;
    let go = roles.home.join("go");
    let command = format!("while ! test -e {go}; do sleep 0.05; done; exit 5");
    scheduler.launch(&offer, "old", &command).await;
    scheduler.status_of("TASK_RUNNING").await;
    let before = launcher(&roles);
    let program =
        |pid: Pid| fs::metadata(format!("/proc/{}/exe", pid.as_raw_nonzero())).map(|it| it.len());
    let first = program(before).expect("it runs");

    let port = kill_agent(&mut roles).await;
    // The same program in another file, one byte longer, as after an upgrade.
    let other = Path::new(&roles.home.join("meros")).to_owned();
    let mut bytes = fs::read(env!("CARGO_BIN_EXE_meros")).expect("it was built");
    bytes.push(0);
    fs::write(&other, bytes).expect("room on the disk");
    fs::set_permissions(&other, std::os::unix::fs::PermissionsExt::from_mode(0o755))
        .expect("the file is ours");
    let (master, work_dir) = (roles.master.address(), roles.home.join("agent-1"));
    let line = [
        "agent",
        "--ip",
        "127.0.0.1",
        "--port",
        &port,
        "--master",
        &master,
        "--work-dir",
        &work_dir,
        "--hostname",
        "127.0.0.1",
        "--recovery-timeout",
        RECOVERY_TIMEOUT,
        "--resources",
        "cpus:4;mem:2048;disk:4096",
    ];
    let process = crate::process::Process::start_program(&roles.home, &other, &line);
    roles.agents.insert(0, Role::listening(process).await);
    registered(&roles.master.api, 1).await;
    until("the launcher's update", async || {
        let now = program(before).expect("the same process");
        if now == first + 1 { Ok(()) } else { Err(format!("a program of {now} bytes")) }
    })
    .await;
    assert_eq!(launcher(&roles), before, "it is the same process");
    fs::write(&go, "").expect("the folder is ours");
    let status = scheduler.status_of("TASK_FAILED").await;
    assert_eq!(status["message"], "Command exited with status 5", "{status}");
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "new", "true").await;
    scheduler.status_of("TASK_FINISHED").await;
    end(roles, scheduler).await;
}

#[tokio::test]
async fn a_reboot_is_reported_once_for_each_lost_task() {
    if !rustix::process::geteuid().is_root() {
        eprintln!("skipped: only root can give an agent another boot id");
        return;
    }
    let mut roles = Roles::start(0).await;
    let boots: Vec<String> = ["11111111", "22222222"]
        .iter()
        .map(|id| roles.home.write(id, format!("{id}-1111-4111-8111-111111111111\n")))
        .collect();
    let port = {
        let agent = start_agent_after_boot(&roles, &boots[0], "0").await;
        let port = agent.api.address.port().to_string();
        roles.agents.push(agent);
        port
    };
    registered(&roles.master.api, 1).await;
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, framework()).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "lost", "exec sleep 1000").await;
    scheduler.status_of("TASK_RUNNING").await;
    // Simulates a power failure.
    let pids = [scheduler.processes_of("lost")[0].pid, launcher(&roles).as_raw_nonzero().get()];
    kill_agent(&mut roles).await;
    for pid in pids.into_iter().rev().filter_map(Pid::from_raw) {
        kill_process(pid, Signal::KILL).expect("it runs");
    }
    until("the end of all", async || {
        let left = scheduler.processes_of("lost").len();
        if left == 0 { Ok(()) } else { Err(left) }
    })
    .await;
    let agent = start_agent_after_boot(&roles, &boots[1], &port).await;
    roles.agents.insert(0, agent);
    registered(&roles.master.api, 1).await;
    let status = scheduler.status_of("TASK_LOST").await;
    assert_eq!(status["task_id"]["value"], "lost");
    let agents = roles.master.api.get("/slaves").await;
    assert_eq!(list(&agents["slaves"]).len(), 1, "the same agent: {agents}");
    // The update isn't repeated: the next one is for the next task.
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "next", "true").await;
    let status = scheduler.status_of("TASK_FINISHED").await;
    assert_eq!(status["task_id"]["value"], "next");
    end(roles, scheduler).await;
}

/// The first agent, on a host with the boot id in this file.
async fn start_agent_after_boot(roles: &Roles, boot: &str, port: &str) -> Role {
    let (master, work_dir) = (roles.master.address(), roles.home.join("agent-1"));
    let script = "mount --bind \"$0\" /proc/sys/kernel/random/boot_id && exec \"$@\"";
    let line = [
        "--mount",
        "sh",
        "-c",
        script,
        boot,
        env!("CARGO_BIN_EXE_meros"),
        "agent",
        "--ip",
        "127.0.0.1",
        "--port",
        port,
        "--master",
        &master,
        "--work-dir",
        &work_dir,
        "--hostname",
        "127.0.0.1",
        "--recovery-timeout",
        RECOVERY_TIMEOUT,
        "--resources",
        "cpus:4;mem:2048;disk:4096",
    ];
    let unshare = Path::new("unshare");
    let process = crate::process::Process::start_program(&roles.home, unshare, &line);
    Role::listening(process).await
}
