//! What commands do and say while a part of the cluster is away, or hidden from their user.

use meros_test_kit::{until, within_patience};
use rustix::process::Signal;
use serde_json::json;
use tokio::net::TcpListener;

use crate::app_waiting::check;
use crate::cluster::{AWAY, Role, Roles, subscribed};
use crate::http::text;
use crate::marathon::{deploy, ids, sleeper, tasks};
use crate::process::{Ended, Process};

#[tokio::test]
async fn a_wait_outlasts_marathon_s_restart_and_other_commands_give_no_verdict_without_it() {
    let roles = Roles::start(1).await;
    let marathon = roles.marathon().await;
    subscribed(&roles.master.api).await;
    let (address, flag) = (marathon.address(), roles.home.join("ok"));
    let mut app = sleeper("/slow", 1);
    app["healthChecks"] = json!([{
        "protocol": "COMMAND", "command": {"value": format!("test -e {flag}")}, "delaySeconds": 0, "intervalSeconds": 1,
    }]);
    let file = roles.home.write("slow.json", app);
    let mut waiting = roles.run(&address, &format!("app deploy --monitor 0secs {file}"));
    waiting.says("    waiting  /slow: 1 task not healthy yet").await;

    let port = marathon.api.address.port().to_string();
    marathon.stop().await;
    let status = roles.run(&address, "status").ended().await;
    check(&status, 0, &["apps weren't checked: the master can't ask marathon: "]);
    check(
        &roles.run(&address, "why slow").ended().await,
        1,
        &["slow may be an app, but apps can't be read"],
    );
    // In this time the waiting command asks again.
    tokio::time::sleep(std::time::Duration::from_millis(1500)).await;
    let marathon = roles.marathon_with(&["--state", "file", "--port", &port]).await;
    std::fs::write(flag, "").unwrap();
    check(&waiting.ended().await, 0, &["done in"]);
    marathon.stop().await;
    roles.stop().await;
}

#[tokio::test]
async fn a_project_is_not_reported_as_removed_while_its_jobs_can_t_be_read() {
    let roles = Roles::start(0).await;
    let marathon = roles.marathon().await;
    let line = [
        "--master",
        &roles.master.address(),
        "--work-dir",
        &roles.home.join("batch"),
        "--state",
        "file",
    ];
    let batch = Role::start(&roles.home, "batch", &line).await;
    until("both frameworks", async || match roles.master.api.get("/frameworks").await {
        all if all["frameworks"][1].is_object() => Ok(()),
        all => Err(all),
    })
    .await;
    batch.stop().await;
    let run = async |line| roles.run(&marathon.address(), line).ended().await;
    check(&run("compose -p shop down").await, 1, &["the jobs of /shop weren't removed"]);
    check(&run("why nightly").await, 1, &["nightly may be a job, but jobs can't be read"]);
    check(&run("status").await, 0, &["jobs weren't checked"]);
    marathon.stop().await;
    roles.stop().await;
}

#[tokio::test]
async fn a_filtered_list_is_not_called_empty() {
    let mut roles = Roles::start(0).await;
    let users = roles
        .home
        .write("users", json!({"credentials": [{"principal": "alice", "secret": "s3cret"}]}));
    let acls = json!({"permissive": false}).to_string();
    let marathon =
        roles.marathon_with(&["--state", "file", "--credentials", &users, "--acls", &acls]).await;
    roles.agents.push(roles.agent(1, &[]).await);
    subscribed(&roles.master.api).await;
    let (master, address) = (roles.master.address(), marathon.address());
    let variables = [
        ("MEROS_MASTER", &*master),
        ("MEROS_MARATHON", &address),
        ("MEROS_BATCH", "127.0.0.1:0"),
        ("MEROS_CREDENTIAL", "alice:s3cret"),
    ];
    for (line, part) in
        [("task list", "no running tasks that you may view"), ("top", "that you may view")]
    {
        let mut process =
            Process::start_with(&roles.home, &Vec::from_iter(line.split(' ')), &variables);
        check(&process.ended().await, 0, &[part]);
    }
    let status = Process::start_with(&roles.home, &["status"], &variables[..3]).ended().await;
    check(&status, 0, &["apps weren't checked"]);
    assert!(!status.stdout.contains("nothing needs attention"), "{status:?}");
    marathon.stop().await;
    roles.stop().await;
}

#[tokio::test]
async fn an_agent_s_restart_during_a_pull_does_not_roll_an_update_back() {
    if !rustix::process::geteuid().is_root() {
        return eprintln!("skipped: needs root");
    }
    let mut roles = Roles::start(1).await;
    let marathon = roles.marathon().await;
    subscribed(&roles.master.api).await;
    let line = "app run --name big --update-failure-action rollback --monitor 0secs --cmd";
    let arguments = [&Vec::from_iter(line.split(' '))[..], &["sleep 1000"]].concat();
    let variables =
        [("MEROS_MASTER", &*roles.master.address()), ("MEROS_MARATHON", &marathon.address())];
    check(&Process::start_with(&roles.home, &arguments, &variables).ended().await, 0, &[]);

    // It accepts connections, and says nothing.
    let registry = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let image = format!("{}/big:2", registry.local_addr().unwrap());
    let update = json!({"container": {"type": "MESOS", "docker": {"image": image}}});
    marathon.api.put("/v2/apps/big", &update).await.expect(200);
    let _pull = within_patience("a pull", registry.accept()).await;
    until("the pull among the reasons", async || {
        match roles.run(&marathon.address(), "why big").ended().await {
            ended if ended.stdout.contains(&format!("pulling {image} on")) => Ok(()),
            ended => Err(format!("{ended:?}")),
        }
    })
    .await;
    let before = ids(&tasks(&marathon.api, "big").await);
    roles.agents.remove(0).process.terminated().await;
    roles.agents.push(roles.agent(1, &[]).await);
    until("another launch", async || match ids(&tasks(&marathon.api, "big").await) {
        now if now.iter().any(|it| !before.contains(it)) => Ok(()),
        _ => Err(marathon.api.get("/v2/apps/big").await),
    })
    .await;
    let app = &marathon.api.get("/v2/apps/big").await["app"];
    assert_eq!(app["container"]["docker"]["image"], image, "{app}");
    assert_eq!(app["lastTaskFailure"]["state"], "TASK_GONE", "{app}");
    marathon.stop().await;
    roles.stop_allowing(AWAY).await;
}

#[tokio::test]
async fn an_instance_on_a_silent_agent_is_named_by_why_and_passed_over_by_exec() {
    let mut roles = Roles::start(0).await;
    for number in 1..=2 {
        roles.agents.push(roles.agent(number, &["--anonymous-exec"]).await);
    }
    let marathon = roles.marathon().await;
    subscribed(&roles.master.api).await;
    let mut app = sleeper("/two", 2);
    app["constraints"] = json!([["hostname", "UNIQUE"]]);
    let all = deploy(&marathon.api, &app).await;
    let run = async |line| roles.run(&marathon.address(), line).ended().await;
    // Only an agent that has sent a heartbeat can be silent, and `awaited_agents` counts one for a whole host.
    until("a heartbeat of each agent", async || match roles.master.api.get("/services").await {
        answer if answer["balancing_agents"] == 2 => Ok(()),
        answer => Err(answer),
    })
    .await;
    let first = run("exec two printenv HOST").await.stdout;
    let (silent, other) =
        if first == "127.0.0.1\n" { (0, "127.0.0.2\n") } else { (1, "127.0.0.1\n") };
    assert!(all.iter().any(|it| text(&it["host"]) == first.trim()), "{first}");

    roles.agents[silent].process.signal(Signal::STOP);
    let is_silent =
        |ended: &Ended, host: &str| ended.stdout.contains(&format!("{} is silent", host.trim()));
    until("a silent agent", async || match run("why two").await {
        ended if is_silent(&ended, &first) && !is_silent(&ended, other) => Ok(()),
        ended => Err(format!("{ended:?}")),
    })
    .await;
    assert_eq!(run("exec two printenv HOST").await.stdout, other);
    roles.agents[silent].process.signal(Signal::CONT);
    marathon.stop().await;
    roles.stop_allowing(&["silent", "heartbeat"]).await;
}
