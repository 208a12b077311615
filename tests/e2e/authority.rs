//! Renewal of the certificate authority while hosts are online, offline, and not yet part of the
//! cluster.

use std::fs;

use meros_test_kit::until;
use serde_json::json;

use crate::cluster::{AWAY, RECOVERY_TIMEOUT, Role, registered};
use crate::home::Home;
use crate::masters::{CHANGING, Masters, leader, three};
use crate::process::Process;

/// The certificates in a host's file: its own and the authority's.
fn certificates(home: &Home, host: &str) -> Vec<String> {
    let path = home.join(&format!("{host}/identity.pem"));
    let text = fs::read_to_string(path).expect("it has one");
    text.split("-----BEGIN CERTIFICATE-----").skip(1).map(str::to_owned).collect()
}

#[tokio::test]
async fn renewing_the_authority_loses_no_host() {
    let home = Home::new();
    let Masters { all: mut masters, for_agents, for_masters } = three(&home).await;
    let agent = async |name: &'static str| {
        let work_dir = home.join(name);
        let line = ["--join", &for_agents, "--work-dir", &work_dir, "--hostname", name];
        let line = [&line[..], &["--resources", "cpus:1;mem:128"]].concat();
        let line = [&line[..], &["--recovery-timeout", RECOVERY_TIMEOUT]].concat();
        Role::start(&home, "agent", &line).await
    };
    let (stays, mut goes) = (agent("stays").await, agent("goes").await);
    let leads = leader(&masters).await;
    registered(&masters[leads].api, 2).await;
    goes.process.terminated().await;
    let away = (leads + 1) % 3;
    let port = masters[away].api.address.port().to_string();
    masters.remove(away).stop_allowing(CHANGING).await;

    let former = certificates(&home, "stays")[1].clone();
    let leads = leader(&masters).await;
    let at = masters[leads].address();
    let renewed = Process::run(&home, &["master", "renew-ca", "--master", &at]).await;
    assert_eq!(renewed.code, Some(0), "{renewed:?}");
    let again = Process::run(&home, &["master", "renew-ca", "--master", &at]).await;
    assert!(again.stderr.contains("the authority was renewed before"), "{again:?}");
    until("an agent with a certificate of the new authority", async || {
        let now = certificates(&home, "stays");
        if now[1] == former { Err(json!(now)) } else { Ok(()) }
    })
    .await;

    // Hosts that were offline know only the old authority, and so do tokens issued earlier.
    let goes = agent("goes").await;
    let comes = agent("comes").await;
    let work_dir = home.join(&format!("master-{}", away + 1));
    let line = ["--port", &port, "--join", &for_masters, "--work-dir", &work_dir];
    masters.push(Role::start(&home, "master", &line).await);
    let leads = leader(&masters).await;
    registered(&masters[leads].api, 3).await;
    for host in ["stays", "goes", "comes", &format!("master-{}", away + 1)] {
        until("a certificate of the new authority", async || {
            let now = certificates(&home, host);
            if now[1] == former { Err(format!("{host} has one of the former")) } else { Ok(()) }
        })
        .await;
    }

    // With their original arguments they still recognise their cluster.
    let mut stays = stays;
    stays.process.terminated().await;
    let stays = agent("stays").await;
    registered(&masters[leads].api, 3).await;
    for agent in [stays, goes, comes] {
        agent.stop_allowing(AWAY).await;
    }
    for master in masters {
        master.stop_allowing(CHANGING).await;
    }
}
