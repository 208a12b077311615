//! Volumes that are directories of an agent.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use meros_agent::Inventory;
use rustix::process::Signal;
use serde_json::json;

use super::{all_deleted, empty_trash, folder, kill, mount, released, status, task};
use crate::app_waiting::check;
use crate::cluster::{AWAY, Role, Roles, registered};
use crate::home::Home;
use crate::http::{list, text};
use crate::masters::{CHANGING, Masters, leader, three};
use crate::scheduler::Scheduler;
use crate::secret_tasks::{framework, launch, meros, prints, run};

#[tokio::test]
async fn data_outlives_tasks_and_agents_and_goes_only_on_request() {
    let mut roles = Roles::start(1).await;
    let (home, master) = (&roles.home, &roles.master.api);
    let mut scheduler = Scheduler::subscribe(master.address, framework("*")).await;
    launch(
        &mut scheduler,
        "writer",
        task("echo one >data/file; echo ready; sleep 600", "db"),
        false,
    )
    .await;
    scheduler.status_of("TASK_RUNNING").await;
    prints(home, "writer", "ready").await;
    launch(&mut scheduler, "member", task("echo two >>data/file", "db"), true).await;
    scheduler.status_of("TASK_FINISHED").await;
    assert_eq!(status(master, "db").await["lastClaim"], 1, "the second task needs no claim");
    let executor = json!({
        "executor_id": {"value": "custom"}, "command": {"value": "echo three >>data/file"},
        "container": {"type": "MESOS", "volumes": [mount("data", "db")]},
    });
    run(&mut scheduler, "of-executor", json!({"executor": executor}), "TASK_FAILED").await;
    check(&meros(home, master, "volume ls").await, 0, &["db", "127.0.0.1", "in use"]);
    check(&meros(home, master, "volume rm db").await, 1, &["the task writer uses the volume db"]);
    check(&meros(home, master, "agent show 127.0.0.1").await, 0, &["volume", " db"]);
    check(&meros(home, master, "why db").await, 0, &["local", "127.0.0.1"]);
    let closed = fs::metadata(home.join("agent-1/cluster-volumes-v1")).expect("it was made");
    assert_eq!(closed.permissions().mode() & 0o777, 0o700);

    // Another agent gets no empty volume, and the first one's claim outlasts its process.
    let mut first = roles.agents.remove(0);
    first.process.signal(Signal::KILL);
    first.process.ended().await;
    registered(master, 0).await;
    let second = roles.agent(2, &[]).await;
    let away = scheduler.disconnect();
    let mut other = Scheduler::subscribe(master.address, framework("other")).await;
    let refusal = run(&mut other, "elsewhere", task("true", "db"), "TASK_FAILED").await;
    assert!(refusal.contains("is on the agent 127.0.0.1"), "{refusal}");
    drop(other);
    second.stop().await;
    let first = roles.agent(1, &[]).await;
    registered(master, 1).await;
    let mut scheduler = away.resubscribe(master.address, &framework("*")).await;
    run(&mut scheduler, "brief", task("true", "brief"), "TASK_FINISHED").await;
    released(master, "brief").await;
    assert_eq!(list(&status(master, "db").await["claims"]).len(), 1);
    scheduler.accepted(kill("writer")).await;
    scheduler.status_of("TASK_KILLED").await;
    released(master, "db").await;

    // An agent that has left returns under a new id.
    let (brief, db) = (folder(home, master, "brief").await, folder(home, master, "db").await);
    let old_id = status(master, "db").await["agent"]["id"].take();
    drop(scheduler);
    first.stop_allowing(AWAY).await;
    check(&meros(home, master, "volume rm brief --purge").await, 0, &["deletes the data in brief"]);
    check(&meros(home, master, "volume ls --removed").await, 0, &["brief", "127.0.0.1"]);
    assert!(brief.exists());
    let mut left = Inventory::read(&home.path().join("agent-1"), home.path()).expect("its log");
    left.named_volumes.sort();
    assert_eq!(left.named_volumes, ["brief", "db"], "`meros leave` would delete them");
    roles.agents.push(roles.agent(1, &[]).await);
    all_deleted(master).await;
    assert!(!brief.exists());
    assert_ne!(status(master, "db").await["agent"]["id"], old_id);
    let mut scheduler = Scheduler::subscribe(master.address, framework("*")).await;
    run(&mut scheduler, "reader", task("echo $(cat data/file)", "db"), "TASK_FINISHED").await;
    prints(home, "reader", "one two three").await;

    fs::remove_dir_all(db.join("data")).expect("it is ours");
    let refusal = run(&mut scheduler, "lost", task("true", "db"), "TASK_FAILED").await;
    assert!(refusal.contains("its data is missing") && !db.join("data").exists(), "{refusal}");
    check(&meros(home, master, "volume rm db").await, 0, &["is removed"]);
    run(&mut scheduler, "new", task("[ ! -e data/file ]", "db"), "TASK_FINISHED").await;
    roles.stop_allowing(AWAY).await;
}

#[tokio::test]
async fn a_namespace_has_its_own_volumes_and_needs_a_privilege_for_options() {
    let roles = Roles::start(1).await;
    let (home, master) = (&roles.home, &roles.master.api);
    for line in ["namespace create shop --allow host", "namespace create blog", "volume create db"]
    {
        check(&meros(home, master, line).await, 0, &[]);
    }
    let path = home.join("bound");
    let bind = format!("--opt type=none --opt o=bind --opt device={path}");
    for (line, why) in [
        ("volume create db".to_owned(), "exists already"),
        ("volume create ../db".to_owned(), "no valid name"),
        ("volume create a --opt devise=/a".to_owned(), "did you mean 'device'"),
        (format!("volume create a -n blog {bind}"), "needs the privilege host-paths"),
    ] {
        check(&meros(home, master, &line).await, 1, &[why]);
    }
    let changed = master.put("/objects/volumes/db", &json!({"spec": {"driver": "other"}})).await;
    assert!(changed.status == 409 && changed.text.contains("can't be changed"), "{changed:?}");

    let mut scheduler = Scheduler::subscribe(master.address, framework("shop/web")).await;
    // The master replaces a grant that a framework has made up.
    run(
        &mut scheduler,
        "own",
        task("touch data/file", "db grant=default:volume:x"),
        "TASK_FINISHED",
    )
    .await;
    assert_eq!(status(master, "db").await["generation"], 0);
    let own = folder(home, master, "db?namespace=shop").await;
    assert!(own.join("data/file").exists());
    let bound = format!("opt.type=none opt.o=bind opt.device={path}");
    for (named, state, why) in [
        ("a/b".to_owned(), "TASK_ERROR", "no valid name"),
        (format!("db {bound}"), "TASK_FAILED", "exists with another driver or other options"),
        (format!("bound {bound}"), "TASK_FAILED", "No such file"),
    ] {
        let refusal =
            run(&mut scheduler, &why.replace(' ', "-"), task("true", &named), state).await;
        assert!(refusal.contains(why), "{refusal}");
    }
    fs::create_dir(&path).expect("it is ours");
    run(&mut scheduler, "bound", task("touch data/kept", "bound"), "TASK_FINISHED").await;

    check(&meros(home, master, "volume rm -n shop bound").await, 0, &[]);
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    released(master, "db?namespace=shop").await;
    let closed = json!({"spec": {"removing": true}});
    master.put("/objects/namespaces/shop", &closed).await.expect(200);
    master.delete("/objects/namespaces/shop").await.expect(204);
    assert!(own.exists(), "it is in the trash");
    empty_trash(master).await;
    assert!(!own.exists() && home.path().join("bound/kept").exists());
    roles.stop().await;
}

#[tokio::test]
async fn a_claim_outlasts_its_leader_and_ends_when_its_agent_is_gone() {
    let home = Home::new();
    let Masters { all: mut masters, for_agents, .. } = three(&home).await;
    let work_dir = home.join("agent-1");
    let line = ["--join", &for_agents, "--work-dir", &work_dir, "--hostname", "127.0.0.1"];
    let mut agent = Role::start(&home, "agent", &line).await;
    let mut first = masters.remove(leader(&masters).await);
    let mut scheduler = Scheduler::subscribe(first.api.address, framework("*")).await;
    launch(
        &mut scheduler,
        "writer",
        task("echo one >data/file; echo ready; sleep 600", "db"),
        false,
    )
    .await;
    scheduler.status_of("TASK_RUNNING").await;
    prints(&home, "writer", "ready").await;
    first.process.signal(Signal::KILL);
    first.process.ended().await;
    let master = masters[leader(&masters).await].api.clone();
    registered(&master, 1).await;
    let mut scheduler = Scheduler::subscribe(master.address, framework("*")).await;
    run(&mut scheduler, "reader", task("grep one data/file", "db"), "TASK_FINISHED").await;

    agent.process.signal(Signal::STOP);
    let id = text(&status(&master, "db").await["agent"]["id"]).to_owned();
    assert_eq!(master.delete("/objects/volumes/db").await.status, 409);
    check(&meros(&home, &master, &format!("agent remove {id} --yes")).await, 0, &["is gone"]);
    released(&master, "db").await;
    assert_eq!(status(&master, "db").await["agent"]["id"], id, "only that agent has the data");
    master.delete("/objects/volumes/db").await.expect(204);
    agent.process.signal(Signal::CONT);
    agent.process.ended().await;
    for master in masters {
        master.stop_allowing(CHANGING).await;
    }
}

#[tokio::test]
async fn an_agent_that_was_removed_while_it_was_away_ends_the_tasks_of_its_volumes() {
    let mut roles = Roles::start(1).await;
    let master = roles.master.api.clone();
    let mut scheduler = Scheduler::subscribe(master.address, framework("*")).await;
    let script = "echo $$ >data/pid; echo ready; exec sleep 600";
    launch(&mut scheduler, "writer", task(script, "db"), false).await;
    scheduler.status_of("TASK_RUNNING").await;
    prints(&roles.home, "writer", "ready").await;
    let machine =
        json!([{"hostname": status(&master, "db").await["agent"]["hostname"], "ip": "127.0.0.1"}]);
    let Role { mut process, .. } = roles.agents.remove(0);
    process.signal(Signal::KILL);
    process.ended().await;

    let window = json!({"machine_ids": machine, "unavailability": {"start": {"nanoseconds": 1}}});
    master.post("/maintenance/schedule", &json!({"windows": [window]})).await.expect(200);
    master.post("/machine/down", &machine).await.expect(200);
    scheduler.status_of("TASK_LOST").await;
    released(&master, "db").await;
    master.post("/machine/up", &machine).await.expect(200);
    roles.agents.push(roles.agent(1, &[]).await);
    scheduler.status_of("TASK_KILLED").await;
    roles.agents[0].process.logs("whose claim has ended").await;
    let script = "test -s data/pid && ! grep -q sleep /proc/$(cat data/pid)/cmdline";
    run(&mut scheduler, "reader", task(script, "db"), "TASK_FINISHED").await;
    roles.stop_allowing(AWAY).await;
}

#[tokio::test]
async fn masters_that_have_lost_a_volume_get_its_data_back() {
    let mut roles = Roles::start(1).await;
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, framework("*")).await;
    run(&mut scheduler, "writer", task("echo one >data/file", "db"), "TASK_FINISHED").await;
    roles.agents.remove(0).stop().await;
    let empty = Role::start(&roles.home, "master", &["--work-dir", &roles.home.join("new")]).await;
    std::mem::replace(&mut roles.master, empty).stop().await;
    roles.agents.push(roles.agent(1, &[]).await);
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, framework("*")).await;
    run(&mut scheduler, "reader", task("grep one data/file", "db"), "TASK_FINISHED").await;
    roles.stop().await;
}
