//! A rolling upgrade of the masters, from the oldest version of a cluster that this release runs.

use meros_proto::cluster_version::ClusterVersion;
use meros_sdk::http::Method;
use meros_test_kit::until;
use serde_json::json;

use crate::cluster::{AWAY, RECOVERY_TIMEOUT, Role, registered};
use crate::home::Home;
use crate::http::text;
use crate::masters::{CHANGING, Masters, leader, three_with};
use crate::process::Process;

/// Restarts the master with this index, with additional arguments.
async fn restart(home: &Home, masters: &mut Vec<Role>, number: usize, more: &[&str]) {
    let port = masters[number].api.address.port().to_string();
    masters.remove(number).stop_allowing(CHANGING).await;
    let work_dir = home.join(&format!("master-{}", number + 1));
    let line = [&["--port", &port, "--work-dir", &work_dir], more].concat();
    masters.insert(number, Role::start(home, "master", &line).await);
}

/// Lets each master lead in turn. Orders of operators and agents work.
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
    }
}

#[tokio::test]
async fn masters_are_upgraded_one_by_one_and_the_upgrade_is_finalized() {
    let oldest = ClusterVersion::OLDEST.0.to_string();
    let older = ["--registry-version", &oldest];
    let home = Home::new();
    let Masters { all: mut masters, for_agents, .. } = three_with(&home, &older).await;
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
    // A downgrade is possible until the upgrade is finalized.
    restart(&home, &mut masters, 0, &older).await;
    restart(&home, &mut masters, 0, &[]).await;

    let at = masters[leader(&masters).await].address();
    let early = Process::run(&home, &["upgrade", "--finalize", "--force", "--master", &at]).await;
    assert!(early.stderr.contains("a master runs an earlier release"), "{early:?}");

    restart(&home, &mut masters, 2, &[]).await;
    let leads = leader(&masters).await;
    registered(&masters[leads].api, 1).await;
    let weights = masters[leads].api.get("/weights").await;
    assert_eq!(text(&weights[0]["role"]), "important", "{weights}");

    let at = masters[leads].address();
    let status = Process::run(&home, &["status", "--master", &at, "--marathon", &at]).await;
    assert!(status.stdout.contains("not finalized"), "{status:?}");
    let warning = masters[leads].api.get("/usage/quotas").await;
    assert_eq!(warning["enforced"], false, "{warning}");
    // A busy machine can have an election at any time. A new leader knows the agent's release once that is back.
    let to = json!({"master": masters[(leads + 1) % 3].address()});
    masters[leads].api.send(Method::POST, "/masters/transfer", &to.to_string()).await;
    let finalized = until("the upgrade is finalized", async || {
        let ended = Process::run(&home, &["upgrade", "--finalize", "--master", &at]).await;
        if ended.stdout.contains("state      finalized") {
            Ok(ended.stdout)
        } else {
            Err(ended.stderr)
        }
    })
    .await;
    assert!(finalized.contains("turned on: enforcement of quotas"), "{finalized}");
    assert!(finalized.contains("--userns-trusted-users"), "{finalized}");
    let enforcing = masters[leader(&masters).await].api.get("/usage/quotas").await;
    assert_eq!(enforcing["enforced"], true, "{enforcing}");
    let status = Process::run(&home, &["status", "--master", &at, "--marathon", &at]).await;
    assert!(!status.stdout.contains("not finalized"), "{status:?}");

    // After that no downgrade is possible.
    let back = (leader(&masters).await + 1) % 3;
    masters.remove(back).stop_allowing(CHANGING).await;
    let work_dir = home.join(&format!("master-{}", back + 1));
    let line = ["master", "--ip", "127.0.0.1", "--port", "0", "--work-dir", &work_dir];
    let refused = Process::run(&home, &[&line[..], &older].concat()).await;
    assert_ne!(refused.code, Some(0), "{refused:?}");
    let refusal = format!("this release knows versions up to {oldest}");
    assert!(refused.stderr.contains(&refusal), "{refused:?}");

    agent.stop_allowing(AWAY).await;
    for master in masters {
        master.stop_allowing(CHANGING).await;
    }
}
