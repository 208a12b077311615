//! Several Marathons on one cluster: one leads, and another one continues its work when it fails.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use meros_sdk::http::Method;
use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::json;

use crate::app_waiting::check;
use crate::cluster::{AWAY, Role, Roles, registered};
use crate::http::{Api, list, text};
use crate::leftovers::processes_of_task;
use crate::marathon::{deploy, deployed, ids, running, sleeper};
use crate::process::Process;

/// A short timeout, so that the loss of a leader is noticed soon.
const SOON: [&str; 2] = ["--leader-timeout", "2000"];

/// Warnings of a leader that was replaced.
const DEPOSED: &[&str] =
    &["leads no more", "lost the lease", "was paused", "failed over", "lost its leadership"];

/// Waits until the Marathon at `api` knows a leader other than `other_than`. Returns it.
pub(crate) async fn leader(api: &Api, other_than: &str) -> String {
    until("a leader", async || {
        let answer = api.send(Method::GET, "/v2/leader", "").await;
        let leader = text(&answer.json()["leader"]).to_owned();
        let known = answer.status == 200 && leader != other_than;
        if known { Ok(leader) } else { Err(answer.text) }
    })
    .await
}

#[tokio::test]
async fn all_marathons_answer_alike_whichever_leads() {
    let roles = Roles::start(1).await;
    let first = roles.marathon_with(&[]).await;
    let leading = leader(&first.api, "").await;
    assert_eq!(leading, first.address());
    let second = roles.marathon_with(&[]).await;
    assert_eq!(leader(&second.api, "").await, leading);

    deploy(&second.api, &sleeper("/app", 1)).await;
    let answer = second.api.send(Method::GET, "/v2/apps/app", "").await;
    assert_eq!(answer.header("x-marathon-leader"), format!("http://{leading}"));
    assert_eq!(answer.header("x-marathon-via"), format!("1.1 {}", second.address()));
    let missing = second.api.send(Method::GET, "/v2/apps/none", "").await;
    assert_eq!(missing.status, 404, "{}", missing.text);
    let events = second.api.send(Method::GET, "/v2/events?event_type=a", "").await;
    assert_eq!(events.status, 302);
    assert_eq!(events.header("location"), format!("http://{leading}/v2/events?event_type=a"));
    let via = format!("1.0 elsewhere, 1.1 {}", second.address());
    let url = format!("http://{}/ping", second.address());
    let circling =
        second.api.http.request(Method::GET, &url, &[("X-Marathon-Via", &via)], "").await;
    let circling = circling.expect("it answers");
    assert_eq!((circling.status.as_u16(), circling.text().contains("loop")), (502, true));

    let abdicated = second.api.delete("/v2/leader").await.expect(200);
    assert_eq!(abdicated, json!({"message": "Leadership abdicated"}));
    assert_eq!(leader(&first.api, &leading).await, second.address());
    running(&first.api, "app", 1).await;
    second.stop().await;
    // A leader that stops gracefully is replaced at once.
    assert_eq!(leader(&first.api, "").await, leading);
    let removed = first.api.delete("/v2/apps/app").await;
    deployed(&first.api, &removed).await;
    first.stop().await;
    roles.stop().await;
}

#[tokio::test]
async fn a_deployment_continues_under_a_new_leader_without_duplicate_instances() {
    let roles = Roles::start(1).await;
    let mut first = roles.marathon_with(&SOON).await;
    leader(&first.api, "").await;
    let second = roles.marathon_with(&SOON).await;
    let kept = ids(&deploy(&first.api, &sleeper("/app", 3)).await);
    let scaled = second.api.put("/v2/apps/app", &json!({"instances": 20})).await;
    scaled.expect(200);
    first.process.signal(Signal::KILL);
    first.process.ended().await;

    assert_eq!(leader(&second.api, &first.address()).await, second.address());
    deployed(&second.api, &scaled).await;
    let tasks = ids(&running(&second.api, "app", 20).await);
    assert!(kept.iter().all(|task| tasks.contains(task)), "{kept:?} in {tasks:?}");
    assert_as_many_run(&roles, &tasks).await;
    let removed = second.api.delete("/v2/apps/app").await;
    deployed(&second.api, &removed).await;
    second.stop().await;
    roles.stop().await;
}

#[tokio::test]
async fn a_paused_leader_gives_no_outdated_answers_when_it_resumes() {
    let roles = Roles::start(1).await;
    let first = roles.marathon_with(&SOON).await;
    leader(&first.api, "").await;
    let second = roles.marathon_with(&SOON).await;
    deploy(&first.api, &sleeper("/app", 2)).await;
    first.process.signal(Signal::STOP);
    assert_eq!(leader(&second.api, &first.address()).await, second.address());
    let scaled = second.api.put("/v2/apps/app", &json!({"instances": 4})).await;
    scaled.expect(200);
    let asked = join_all((0..20).map(|_| first.api.send(Method::GET, "/v2/apps/app", "")));
    let woken = async {
        // By now the requests wait at its socket. It used to answer them from its outdated memory.
        tokio::time::sleep(Duration::from_millis(300)).await;
        first.process.signal(Signal::CONT);
    };
    let (answers, ()) = tokio::join!(asked, woken);
    for answer in answers.iter().filter(|answer| answer.status == 200) {
        assert_eq!(answer.json()["app"]["instances"], 4, "{}", answer.text);
    }
    deployed(&second.api, &scaled).await;
    assert_eq!(leader(&first.api, &first.address()).await, second.address());
    let tasks = ids(&running(&first.api, "app", 4).await);
    assert_as_many_run(&roles, &tasks).await;
    let removed = first.api.delete("/v2/apps/app").await;
    deployed(&first.api, &removed).await;
    stop_deposed(first).await;
    second.stop_allowing(DEPOSED).await;
    roles.stop().await;
}

#[tokio::test]
async fn apps_from_a_state_file_are_migrated_and_survive_an_outage_of_the_master() {
    let mut roles = Roles::start(1).await;
    let alone = roles.marathon().await;
    let kept = ids(&deploy(&alone.api, &sleeper("/app", 1)).await);
    alone.stop().await;
    let mut marathon = roles.marathon_with(&SOON).await;
    assert_eq!(ids(&running(&marathon.api, "app", 1).await), kept);

    let port = roles.master.api.address.port().to_string();
    roles.master.process.signal(Signal::KILL);
    roles.master.process.ended().await;
    marathon.process.logs("nobody can be elected").await;
    let arguments = ["--port", &port, "--work-dir", &roles.home.join("master")];
    roles.master = Role::start(&roles.home, "master", &arguments).await;
    leader(&marathon.api, "").await;
    let scaled = marathon.api.put("/v2/apps/app", &json!({"instances": 2})).await;
    deployed(&marathon.api, &scaled).await;
    let tasks = ids(&running(&marathon.api, "app", 2).await);
    assert!(tasks.contains(&kept[0]), "{kept:?} in {tasks:?}");
    assert_as_many_run(&roles, &tasks).await;

    // It can stop without a master.
    roles.master.process.signal(Signal::KILL);
    roles.master.process.ended().await;
    let began = Instant::now();
    let ended = marathon.process.terminated().await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(began.elapsed() < Duration::from_secs(8), "{:?}: {ended:?}", began.elapsed());
    roles.master = Role::start(&roles.home, "master", &arguments).await;
    registered(&roles.master.api, 1).await;
    for agent in roles.agents.drain(..) {
        agent.stop_allowing(AWAY).await;
    }
    roles.stop().await;
}

/// Checks that the master lists exactly these tasks, and that each has one process.
async fn assert_as_many_run(roles: &Roles, tasks: &[String]) {
    let frameworks = roles.master.api.get("/frameworks").await;
    let frameworks = list(&frameworks["frameworks"]);
    assert_eq!(frameworks.len(), 1, "{frameworks:?}");
    let mut known: Vec<&str> =
        list(&frameworks[0]["tasks"]).iter().map(|task| text(&task["id"])).collect();
    known.sort_unstable();
    assert_eq!(known, tasks);
    for task in tasks {
        assert_eq!(processes_of_task(task).len(), 1, "{task}");
    }
}

async fn stop_deposed(marathon: Role) {
    marathon.stop_allowing(&[DEPOSED, AWAY, &["disconnected from the master"]].concat()).await;
}

/// Deletes an app and waits until its tasks have ended.
async fn remove(api: &Api, id: &str) {
    deployed(api, &api.delete(&format!("/v2/apps/{id}")).await).await;
}

#[tokio::test]
async fn apps_continue_under_a_new_id_when_the_framework_was_removed() {
    for state in ["masters", "file"] {
        let roles = Roles::start(1).await;
        let line = ["--state", state, "--failover-timeout", "1"];
        let mut marathon = roles.marathon_with(&line).await;
        let first = ids(&deploy(&marathon.api, &sleeper("/app", 2)).await);
        let id = marathon.api.get("/v2/info").await["frameworkId"].clone();
        let teardown = json!({"type": "TEARDOWN", "teardown": {"framework_id": {"value": id}}});
        roles.master.api.post("/api/v1", &teardown).await.expect(200);
        marathon.process.logs("under a new framework id").await;
        let second = ids(&running(&marathon.api, "app", 2).await);
        assert!(second.iter().all(|task| !first.contains(task)), "{first:?} and {second:?}");
        assert_ne!(marathon.api.get("/v2/info").await["frameworkId"], id);

        marathon.process.signal(Signal::KILL);
        until("the end of the failover timeout", async || {
            let shown = roles.master.api.get("/frameworks").await;
            if list(&shown["frameworks"]).is_empty() { Ok(()) } else { Err(shown) }
        })
        .await;
        let mut marathon = roles.marathon_with(&line).await;
        marathon.process.logs("under a new framework id").await;
        let third = ids(&running(&marathon.api, "app", 2).await);
        assert!(third.iter().all(|task| !second.contains(task)), "{second:?} and {third:?}");
        remove(&marathon.api, "app").await;
        marathon.stop_allowing(&["removed"]).await;
        roles.stop_allowing(&["removed"]).await;
    }
}

#[tokio::test]
async fn apps_and_deployments_larger_than_a_value_of_the_store_survive_a_restart() {
    let roles = Roles::start(0).await;
    let marathon = roles.marathon_with(&[]).await;
    let mut app = sleeper("/large", 1);
    app["labels"] = json!({"text": "x".repeat(2_500_000)});
    assert_eq!(marathon.api.post("/v2/apps", &app).await.status, 201);
    marathon.stop().await;
    let marathon = roles.marathon_with(&[]).await;
    leader(&marathon.api, "").await;
    assert!(marathon.api.get("/v2/apps/large").await["app"]["labels"] == app["labels"]);
    assert_eq!(list(&marathon.api.get("/v2/deployments").await).len(), 1);
    remove(&marathon.api, "large").await;
    marathon.stop().await;
    roles.stop().await;
}

#[tokio::test]
async fn marathons_of_one_name_elect_one_leader_and_a_restart_takes_over_at_once() {
    let roles = Roles::start(0).await;
    let start = async |ip: &str, port: &str| {
        let (master, work_dir) = (roles.master.address(), roles.home.join(ip));
        let own = ["marathon", "--ip", ip, "--port", port, "--work-dir", &work_dir];
        let same = ["--master", &master, "--hostname", "vm", "--leader-timeout", "600000"];
        Role::listening(Process::start(&roles.home, &[&own[..], &same].concat())).await
    };
    let mut first = start("127.0.0.11", "0").await;
    let port = first.api.address.port().to_string();
    assert_eq!(leader(&first.api, "").await, format!("vm:{port}"));
    let second = start("127.0.0.12", &port).await;
    // The second waits for an election before it answers, and has only its own name to forward to.
    let refused = second.api.send(Method::GET, "/v2/leader", "").await;
    assert_eq!((refused.status, refused.header("meros-error")), (502, "no-leader"));
    assert!(!second.process.stderr().contains("this Marathon leads"));
    second.stop().await;
    first.process.signal(Signal::KILL);
    assert!(!first.process.ended().await.stderr.contains("leads no more"));
    let again = start("127.0.0.11", "0").await;
    leader(&again.api, "").await;
    again.stop().await;
    roles.stop().await;
}

#[tokio::test]
async fn a_request_that_a_standby_forwards_to_a_silent_marathon_ends_with_its_leadership() {
    let roles = Roles::start(1).await;
    let silent = roles.marathon_with(&["--leader-timeout", "2000"]).await;
    leader(&silent.api, "").await;
    let standby = roles.marathon_with(&["--leader-timeout", "2000"]).await;
    deploy(&standby.api, &sleeper("/app", 1)).await;

    silent.process.signal(Signal::STOP);
    let (read, change) = tokio::join!(
        standby.api.send(Method::GET, "/v2/apps", ""),
        standby.api.send(Method::POST, "/v2/apps", sleeper("/other", 0)),
    );
    // Only the read may be repeated without a look.
    assert_eq!((read.status, change.status), (502, 504), "{read:?} {change:?}");
    assert_eq!(change.header("meros-error"), "leader-silent");
    silent.process.signal(Signal::KILL);
    standby.stop().await;
    roles.stop().await;
}

/// With the default timeout, the standby takes over only after commands have found both silent.
#[tokio::test]
async fn commands_wait_for_the_successor_of_a_silent_marathon() {
    let roles = Roles::start(1).await;
    let silent = roles.marathon_with(&[]).await;
    leader(&silent.api, "").await;
    let standby = roles.marathon_with(&[]).await;
    deploy(&standby.api, &sleeper("/app", 1)).await;

    silent.process.signal(Signal::STOP);
    let (master, all) =
        (roles.master.address(), format!("{},{}", silent.address(), standby.address()));
    let start = |marathon: &str, line: &[&str]| {
        Process::start_with(
            &roles.home,
            line,
            &[("MEROS_MASTER", &master), ("MEROS_MARATHON", marathon)],
        )
    };
    let mut listings = [&all, &standby.address()].map(|it| start(it, &["app", "list"]));
    let mut scaling = start(&all, &["app", "scale", "/app", "2"]);
    for listing in &mut listings {
        check(&listing.ended().await, 0, &["/app"]);
    }
    check(&scaling.ended().await, 0, &["done"]);
    running(&standby.api, "app", 2).await;
    silent.process.signal(Signal::KILL);
    standby.stop().await;
    roles.stop().await;
}
