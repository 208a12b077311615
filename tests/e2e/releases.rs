//! A rolling upgrade of the masters, with two releases in one cluster.

use meros_sdk::http::Method;
use serde_json::json;

use crate::cluster::{AWAY, RECOVERY_TIMEOUT, Role, registered};
use crate::home::Home;
use crate::http::text;
use crate::masters::{CHANGING, Masters, leader, three_with};
use crate::process::Process;
use crate::wait::until;

/// The flag that makes a master behave like a release with an older registry version.
const OLDER: [&str; 2] = ["--registry-version", "2"];

/// Restarts the master with this index, with additional arguments.
async fn restart(home: &Home, masters: &mut Vec<Role>, number: usize, more: &[&str]) {
    let port = masters[number].api.address.port().to_string();
    masters.remove(number).stop_allowing(CHANGING).await;
    let work_dir = home.join(&format!("master-{}", number + 1));
    let line = [&["--port", &port, "--work-dir", &work_dir], more].concat();
    masters.insert(number, Role::start(home, "master", &line).await);
}

/// Lets each master lead in turn. Orders of operators and agents work, except those that the older
/// release doesn't know.
async fn let_each_lead(masters: &[Role]) {
    for number in 0..masters.len() {
        let to = json!({"master": masters[number].address()});
        until("a master that leads", async || {
            let leads = leader(masters).await;
            if leads == number {
                return Ok(());
            }
            // A master that restarted a moment ago may not be able to lead yet.
            masters[leads].api.send(Method::POST, "/masters/transfer", &to.to_string()).await;
            Err(leads)
        })
        .await;
        let api = &masters[number].api;
        registered(api, 1).await;
        let weight = json!([{"role": "important", "weight": number + 1}]);
        api.put("/weights", &weight).await.expect(200);
        let refused = api.send(Method::POST, "/masters/renew-ca", "").await;
        assert_eq!(refused.status, 400, "{refused:?}");
        assert!(refused.text.contains("needs a cluster of version 3"), "{refused:?}");
    }
}

#[tokio::test]
async fn masters_use_new_features_once_all_are_upgraded() {
    let home = Home::new();
    let Masters { all: mut masters, for_agents, .. } = three_with(&home, &OLDER).await;
    let work_dir = home.join("agent");
    let line = ["--join", &for_agents, "--work-dir", &work_dir, "--hostname", "127.0.0.1"];
    let line = [&line[..], &["--recovery-timeout", RECOVERY_TIMEOUT]].concat();
    let agent = Role::start(&home, "agent", &line).await;
    // If the leader stopped before the agent has its id, it would get a second one, and the first would be unreachable.
    until("the agent's id", async || {
        let state = agent.api.get("/state").await;
        if state["id"].as_str().is_some_and(|id| !id.is_empty()) { Ok(()) } else { Err(state) }
    })
    .await;
    for number in 0..2 {
        restart(&home, &mut masters, number, &[]).await;
        let_each_lead(&masters).await;
    }
    // A downgrade is possible as long as one master is older.
    restart(&home, &mut masters, 0, &OLDER).await;
    restart(&home, &mut masters, 0, &[]).await;

    let at = masters[leader(&masters).await].address();
    let early = Process::run(&home, &["upgrade", "--finalize", "--force", "--master", &at]).await;
    assert!(early.stderr.contains("a master runs an earlier release"), "{early:?}");

    restart(&home, &mut masters, 2, &[]).await;
    until("that what is new can be used", async || {
        let leads = leader(&masters).await;
        let answer = masters[leads].api.send(Method::POST, "/masters/renew-ca", "").await;
        if answer.status == 200 { Ok(()) } else { Err(answer.text) }
    })
    .await;
    let leads = leader(&masters).await;
    registered(&masters[leads].api, 1).await;
    let weights = masters[leads].api.get("/weights").await;
    assert_eq!(text(&weights[0]["role"]), "important", "{weights}");

    // Later formats wait for an operator.
    let at = masters[leads].address();
    let status = Process::run(&home, &["status", "--master", &at, "--marathon", &at]).await;
    assert!(status.stdout.contains("not finalized"), "{status:?}");
    // A busy machine can have an election at any time. A new leader knows the agent's release once that is back.
    let to = json!({"master": masters[(leads + 1) % 3].address()});
    masters[leads].api.send(Method::POST, "/masters/transfer", &to.to_string()).await;
    until("the upgrade is finalized", async || {
        let ended = Process::run(&home, &["upgrade", "--finalize", "--master", &at]).await;
        if ended.stdout.contains("state      finalized") { Ok(()) } else { Err(ended.stderr) }
    })
    .await;
    let status = Process::run(&home, &["status", "--master", &at, "--marathon", &at]).await;
    assert!(!status.stdout.contains("not finalized"), "{status:?}");

    // After that no downgrade is possible.
    let back = (leader(&masters).await + 1) % 3;
    masters.remove(back).stop_allowing(CHANGING).await;
    let work_dir = home.join(&format!("master-{}", back + 1));
    let line = ["master", "--ip", "127.0.0.1", "--port", "0", "--work-dir", &work_dir];
    let refused = Process::run(&home, &[&line[..], &OLDER].concat()).await;
    assert_ne!(refused.code, Some(0), "{refused:?}");
    assert!(refused.stderr.contains("this release knows versions up to 2"), "{refused:?}");

    agent.stop_allowing(AWAY).await;
    for master in masters {
        master.stop_allowing(CHANGING).await;
    }
}
