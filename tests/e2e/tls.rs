//! A cluster whose masters accept only TLS: Marathon and tools connect with the authority's
//! certificate.

use meros_sdk::http::Method;
use meros_test_kit::until;
use serde_json::json;

use crate::cluster::{RECOVERY_TIMEOUT, Role};
use crate::home::Home;
use crate::http::list;
use crate::marathon::{deploy, deployed, ids, running, sleeper};
use crate::masters::CHANGING;
use crate::process::{Ended, Process};

const TLS_ONLY: [&str; 2] = ["--tls", "require"];

#[tokio::test]
async fn marathon_and_tools_connect_to_masters_that_require_tls() {
    let home = Home::new();
    let work_dir = home.join("master-1");
    let line = [&["--init", "--work-dir", &work_dir][..], &TLS_ONLY].concat();
    let mut leads = Role::start(&home, "master", &line).await;
    let for_masters = leads.process.says("    meros master --join ").await;
    let for_agents = leads.process.says("    meros agent --join ").await;
    let work_dir = home.join("master-2");
    let line = [&["--join", &for_masters, "--work-dir", &work_dir][..], &TLS_ONLY].concat();
    let standby = Role::start(&home, "master", &line).await;
    let work_dir = home.join("agent");
    let line = ["--join", &for_agents, "--work-dir", &work_dir, "--hostname", "127.0.0.1"];
    let more = ["--recovery-timeout", RECOVERY_TIMEOUT, "--resources", "cpus:4;mem:2048"];
    let agent = Role::start(&home, "agent", &[&line[..], &more].concat()).await;

    let (leader, other) =
        (format!("https://{}", leads.address()), format!("https://{}", standby.address()));
    let authority = home.join("agent/authority.pem");
    let believing = [("SSL_CERT_FILE", &*authority)];
    let ask = async |variables: &[(&str, &str)], line: &[&str]| -> Ended {
        Process::start_with(&home, line, variables).ended().await
    };
    // A client without the authority's certificate doesn't trust the masters.
    let nothing = home.join("nothing.pem");
    let doubted = ask(&[("SSL_CERT_FILE", &nothing)], &["masters", "--master", &leader]).await;
    assert!(doubted.stderr.contains("--authority`, or in SSL_CERT_FILE"), "{doubted:?}");
    let plain = leads.api.send(Method::GET, "/state", "").await;
    assert_eq!((plain.status, plain.text.contains("https://")), (400, true), "{plain:?}");
    until("an agent, as the standby says who asks the leader", async || {
        let told = ask(&believing, &["agents", "--json", "--master", &other]).await;
        let agents = serde_json::from_str(&told.stdout).unwrap_or_default();
        if list(&agents).len() == 1 { Ok(()) } else { Err(json!(format!("{told:?}"))) }
    })
    .await;

    let masters = format!("{other},{leader}");
    let line = ["marathon", "--ip", "127.0.0.1", "--port", "0", "--hostname", "127.0.0.1"];
    let line = [&line[..], &["--master", &masters]].concat();
    let marathon = Role::listening(Process::start_with(&home, &line, &believing)).await;
    let tasks = ids(&deploy(&marathon.api, &sleeper("/app", 2)).await);
    assert_eq!(ids(&running(&marathon.api, "app", 2).await), tasks);
    let info = marathon.api.get("/v2/info").await;
    assert_eq!(info["marathon_config"]["mesos_leader_ui_url"], leader, "{info}");
    let removed = marathon.api.delete("/v2/apps/app").await;
    deployed(&marathon.api, &removed).await;
    marathon.stop().await;
    agent.stop().await;
    standby.stop_allowing(CHANGING).await;
    leads.stop_allowing(CHANGING).await;
}
