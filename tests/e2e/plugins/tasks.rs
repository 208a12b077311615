//! The steps before and after a task.

use std::fs;

use meros_test_kit::until;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::{app, event, fails, health, home, install, runs, signal};
use crate::cluster::{AWAY, Role, Roles, registered};
use crate::home::Home;
use crate::http::text;
use crate::leftovers::{processes_of, processes_of_task};
use crate::marathon::{deploy, ids};
use crate::secret_tasks::{files_in, has_mounts, prints};

const ROUTE: &str = "/plugins";

async fn start(home: Home) -> (Roles, Role, Role) {
    let roles = Roles::with_master(home, &[]).await;
    let (agent, marathon) = (agent(&roles).await, roles.marathon().await);
    (roles, agent, marathon)
}

async fn agent(roles: &Roles) -> Role {
    let line = ["--plugins-dir", &roles.home.join("plugins"), "--recovery-timeout", "5mins"];
    let agent = roles.agent(1, &line).await;
    registered(&roles.master.api, 1).await;
    agent
}

#[tokio::test]
async fn a_task_gets_what_its_plugin_prepares_and_no_other_task_depends_on_that_plugin() {
    let Some(home) = home().await else { return };
    let file = install(&home, "task/good", 0o755);
    install(&home, "task/patient", 0o755);
    install(&home, "task/open", 0o757);
    let (roles, agent, marathon) = start(home).await;
    let (home, api) = (&roles.home, &marathon.api);
    let first = health(&agent.api, ROUTE, "good", runs).await;

    api.post("/v2/apps", &app("/stuck", json!({"meros.plugin.patient": "hang"}))).await.expect(201);
    event(home, "patient hangs").await;
    deploy(api, &app("/plain", json!({}))).await;
    let parameter = if has_mounts() { "mount" } else { "none" };
    let task =
        ids(&deploy(api, &app("/a", json!({"meros.plugin.good": parameter}))).await).remove(0);
    prints(home, &task, &format!("got {parameter}")).await;
    if has_mounts() {
        prints(home, &task, "mounted mount").await;
    }
    assert!(agent.process.stderr().contains(&format!("preparing {task}")), "its output is logged");

    for (id, plugin, parameter, words) in [
        ("/b", "good", "fail", "the plugin 'good' reports: no licence is left"),
        ("/c", "good", "flood", "message length too large"),
        ("/d", "none", "", "the plugin 'none' is not installed on this agent"),
        ("/e", "open", "", "task/open: use chmod go-w"),
    ] {
        fails(api, &app(id, json!({format!("meros.plugin.{plugin}"): parameter})), words).await;
    }
    event(home, "good releases b.").await;

    signal(&first, Signal::KILL);
    let second =
        health(&agent.api, ROUTE, "good", |it| runs(it) && it["pid"] != first["pid"]).await;
    assert!(second["restarts"] == 1 && text(&second["error"]).contains("SIGKILL"), "{second}");
    let listed = roles.run(&marathon.address(), "plugin ls").ended().await;
    let row = |name| listed.stdout.lines().find(|it| it.starts_with(name)).unwrap_or_default();
    assert!(row("good ").contains(" running ") && row("open ").contains(" refused "), "{listed:?}");

    let container = json!({
        "name": "one", "resources": {"cpus": 0.1, "mem": 32},
        "exec": {"command": {"shell": "echo \"got $PREPARED\"; exec sleep 1000"}},
    });
    let pod =
        json!({"id": "/pod", "labels": {"meros.plugin.good": "pod"}, "containers": [container]});
    api.post("/v2/pods", &pod).await.expect(201);
    until("the pod's output", async || {
        let outputs = files_in(home.path()).into_iter().filter(|it| it.ends_with("stdout"));
        outputs.flat_map(fs::read_to_string).any(|it| it == "got pod\n").then_some(()).ok_or("none")
    })
    .await;
    api.delete("/v2/pods/pod?force=true").await.expect(202);
    event(home, "good releases pod.").await;

    // The kill interrupts the step that hangs.
    api.delete("/v2/apps/stuck").await.expect(200);
    event(home, "patient releases stuck.").await;
    home.write("stubborn", "");
    api.delete("/v2/apps/a").await.expect(200);
    event(home, &format!("good keeps {task}")).await;
    fs::remove_file(home.join("stubborn")).expect("it is there");
    event(home, &format!("good releases {task}")).await;

    fs::remove_file(&file).expect("it is there");
    until("the end of the removed plugin", async || {
        processes_of(&file).first().map_or(Ok(()), |it| Err(it.to_string()))
    })
    .await;
    let last =
        ids(&deploy(api, &app("/last", json!({"meros.plugin.patient": ""}))).await).remove(0);
    marathon.stop().await;
    agent
        .stop_allowing(&["a plugin is refused", "a plugin has failed", "the step after a task"])
        .await;
    event(home, &format!("patient releases {last}")).await;
    roles.stop().await;
}

#[tokio::test]
async fn a_restarted_agent_takes_its_plugin_over_and_releases_what_has_ended_meanwhile() {
    let Some(home) = home().await else { return };
    install(&home, "task/good", 0o755);
    let (roles, mut old, marathon) = start(home).await;
    let (home, api) = (&roles.home, &marathon.api);
    let before = health(&old.api, ROUTE, "good", runs).await;
    let ending =
        ids(&deploy(api, &app("/ending", json!({"meros.plugin.good": "a"}))).await).remove(0);
    let mut checked = app("/staying", json!({"meros.plugin.good": "b"}));
    let command = json!({"value": "echo \"checked $PREPARED\" >>$MESOS_SANDBOX/checks"});
    checked["healthChecks"] = json!([{
        "protocol": "COMMAND", "command": command, "intervalSeconds": 3, "timeoutSeconds": 2,
        "delaySeconds": 0, "maxConsecutiveFailures": 0,
    }]);
    let staying = ids(&deploy(api, &checked).await).remove(0);

    old.process.signal(Signal::KILL);
    old.process.ended().await;
    for process in processes_of_task(&ending) {
        let _ = Pid::from_raw(process.pid).map(|pid| kill_process(pid, Signal::KILL));
    }
    let checks = files_in(home.path()).into_iter().find(|it| it.ends_with("checks"));
    let checks = checks.expect("a check has passed");
    fs::write(&checks, "").expect("it is there");
    let new = agent(&roles).await;
    event(home, &format!("good releases {ending}")).await;
    let after = health(&new.api, ROUTE, "good", runs).await;
    assert_eq!((&after["pid"], &after["restarts"]), (&before["pid"], &json!(0)));
    until("checks with the plugin's variable", async || {
        let lines = fs::read_to_string(&checks).unwrap_or_default();
        // The first may be of the old agent.
        (lines.matches("checked b\n").count() > 1).then_some(()).ok_or(lines)
    })
    .await;
    let events = fs::read_to_string(home.join("events")).expect("there are some");
    assert!(!events.contains(&format!("releases {staying}")), "{events}");

    api.delete("/v2/apps/staying").await.expect(200);
    event(home, &format!("good releases {staying}")).await;
    marathon.stop().await;
    new.stop_allowing(AWAY).await;
    roles.stop_allowing(AWAY).await;
}
