//! A secret that an app and a job use is nowhere but in their tasks, also not on the network.

use std::fs;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use meros_access::Audience;
use meros_test_kit::{until, within_patience};
use serde_json::json;

use super::{admin, asserted, assertions, open, send, start};
use crate::cluster::Role;
use crate::home::Home;
use crate::process::Process;
use crate::secret_tasks::{files_in, prints};

const PLANTED: &str = "planted-7be1d40c93a6f";
const TCPDUMP: &str = "/usr/bin/tcpdump";

#[tokio::test]
async fn a_secret_of_apps_and_jobs_is_in_no_file_log_event_response_or_packet() {
    if !rustix::process::geteuid().is_root() || !Path::new(TCPDUMP).exists() {
        return eprintln!("skipped: needs root and tcpdump");
    }
    let home = Home::new();
    let mut master = start(&home, "master", "master", "--init").await;
    let server = master.process.says("    meros master --join ").await;
    let join = master.process.says("    meros agent --join ").await;
    let agent = start(&home, "agent", "agent", &format!("--join {join}")).await;
    let framework = async |name: &str| {
        let token =
            admin(&home, &master, &format!("token create {name} --policy system-framework")).await;
        let file = home.write(&format!("{name}.token"), token);
        let more = format!(
            "--join {server} --mesos-authentication-principal {name} --mesos-authentication-secret-file {file}"
        );
        start(&home, name, name, &more).await
    };
    let (marathon, batch) = (framework("marathon").await, framework("batch").await);

    let ports = [&master, &agent, &marathon, &batch]
        .map(|it| format!("tcp port {}", it.api.address.port()));
    let (capture, filter) = (home.join("capture"), ports.join(" or "));
    let line = ["-i", "lo", "-Z", "root", "-B", "65536", "-U", "-w", &capture, &filter];
    let mut tcpdump = Process::start_program(&home, TCPDUMP.as_ref(), &line);
    tcpdump.logs("listening on").await;

    let file = home.write("value", PLANTED);
    let (identity, authority) =
        (home.join("master/identity.pem"), home.join("master/authority.pem"));
    let line =
        ["secret", "create", "db", &file, "--master", &format!("https://{}", master.address())];
    let variables = [("MEROS_IDENTITY", &*identity), ("SSL_CERT_FILE", &authority)];
    let stored = Process::start_with(&home, &line, &variables).ended().await;
    assert_eq!(stored.code, Some(0), "{stored:?}");
    fs::remove_file(file).expect("it was written");

    let key = assertions(&home, "master");
    let ask = async |role: &Role, audience: Audience, request: &str, body: &str| {
        until(request, async || {
            match send(&role.api, &asserted(&key, audience, "cluster-admin"), request, body).await {
                (..300, text) => Ok(text),
                (_, text) => Err(text),
            }
        })
        .await
    };
    ask(&marathon, Audience::Marathon, "GET /v2/apps", "").await;
    let authorization = asserted(&key, Audience::Marathon, "cluster-admin");
    let mut events = open(&marathon.api, &authorization, "GET /v2/events", "").await;
    let app = json!({"cmd": "echo app ${#A}; exec sleep 600", "cpus": 0.1, "env": {"A": {"secret": "s"}}, "secrets": {"s": {"source": "db"}}});
    let job = json!({"task": {"cmd": "echo job ${#A}", "secrets": [{"source": "db", "env": "A"}]}});
    let mut seen = ask(&marathon, Audience::Marathon, "PUT /v2/apps/web", &app.to_string()).await;
    seen += &ask(&batch, Audience::Batch, "PUT /v1/batch/jobs/once", &job.to_string()).await;
    seen += &ask(&batch, Audience::Batch, "POST /v1/batch/jobs/once/runs", "{}").await;
    for line in ["app 21", "job 21"] {
        prints(&home, "agent", line).await;
    }
    while !seen.contains("deployment_success") {
        let chunk = within_patience("an event", events.chunk()).await.expect("it is open");
        seen += &String::from_utf8_lossy(&chunk.expect("it goes on"));
    }
    drop(events);
    for path in ["/v2/apps/web", "/v2/groups", "/v2/revisions/web", "/v2/tasks"] {
        seen += &ask(&marathon, Audience::Marathon, &format!("GET {path}"), "").await;
    }
    for path in ["/v1/batch/jobs/once", "/v1/batch/runs/1"] {
        seen += &ask(&batch, Audience::Batch, &format!("GET {path}"), "").await;
    }
    // Plain text is found in the capture, which then has all that came before.
    seen += &ask(&master, Audience::Master, "GET /state?last-request", "").await;
    let read =
        |file: &Path| String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned();
    until("the last request in the capture", async || {
        read(capture.as_ref()).contains("last-request").then_some(()).ok_or("none")
    })
    .await;
    tcpdump.terminated().await;

    let mut found = vec![("a response or an event".to_owned(), seen)];
    found.extend(files_in(home.path()).iter().map(|it| (it.display().to_string(), read(it))));
    found.extend(
        [&master, &agent, &marathon, &batch].map(|it| ("a log".to_owned(), it.process.stderr())),
    );
    let encoded = BASE64_STANDARD.encode(PLANTED);
    found.retain(|(_, text)| text.contains(PLANTED) || text.contains(&encoded));
    assert_eq!(Vec::from_iter(found.into_iter().map(|it| it.0)), [""; 0]);
    for role in [marathon, batch, agent, master] {
        role.stop().await;
    }
}
