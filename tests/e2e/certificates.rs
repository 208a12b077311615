//! What certificates prove, and TLS on the ports of all roles.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use meros_proto::ids::AgentId;
use meros_runtime::client::role::{self, Peer, RoleClient, RoleError};
use meros_runtime::tls::certificate::agent_name;
use meros_runtime::tls::identity::Identity;
use meros_runtime::tls::token::Invitation;
use meros_runtime::tls::{Party, enrol};
use meros_sdk::http::Method;
use meros_test_kit::until;
use serde_json::{Value, json};
use tokio::sync::watch;
use warp::http::Request;

use crate::cluster::{AWAY, RECOVERY_TIMEOUT, Role, registered};
use crate::home::Home;
use crate::http::{Api, text};
use crate::marathon::{deploy, deployed, sleeper};
use crate::process::{Ended, Process};

/// A master, with expiring tokens for servers and agents.
pub(crate) async fn master(home: &Home, more: &[&str]) -> (Role, [String; 2]) {
    let line = [&["--init", "--work-dir", "master"], more].concat();
    let master = Role::start(home, "master", &line).await;
    let tokens = ask(home, &master, &["master", "tokens", "--ttl", "1h", "--json"]).await;
    let tokens: Value = serde_json::from_str(&tokens.stdout).expect("it prints JSON");
    (master, ["master", "agent"].map(|party| text(&tokens[party]).to_owned()))
}

pub(crate) async fn agent(home: &Home, name: &str, more: &[&str]) -> Role {
    let line = ["--work-dir", &home.join(name), "--hostname", "127.0.0.1"];
    let line = [&line[..], &["--recovery-timeout", RECOVERY_TIMEOUT], more].concat();
    Role::start(home, "agent", &[&line[..], &["--resources", "cpus:1;mem:256"]].concat()).await
}

/// Runs a command with TLS, and expects it to succeed.
async fn ask(home: &Home, master: &Role, line: &[&str]) -> Ended {
    let (authority, master) = (home.join("master/authority.pem"), master.address());
    let variables =
        [("SSL_CERT_FILE", &*authority), ("MEROS_MASTER", &format!("https://{master}"))];
    let ended = Process::start_with(home, line, &variables).ended().await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    ended
}

pub(crate) fn identity(home: &Home, host: &str) -> Identity {
    let path = home.join(&format!("{host}/identity.pem"));
    Identity::load(Path::new(&path)).expect("it is valid").expect("the host has joined")
}

/// Waits until an agent's certificate has its id, and returns that.
pub(crate) async fn id_of(home: &Home, host: &str) -> String {
    until("a certificate with an id", async || {
        let name = identity(home, host).certificate().agent_name().ok_or("it has none")?;
        Ok::<_, &str>(name.replace(".agent.meros", ""))
    })
    .await
}

async fn status(client: &RoleClient, peer: &Peer, at: &Role, path: &str) -> Result<u16, RoleError> {
    let request = Request::get(path).body(role::whole("")).expect("a valid path");
    client.send(peer, &at.address(), request).await.map(|answer| answer.status().as_u16())
}

fn client_of(identity: Identity) -> RoleClient {
    RoleClient::new(watch::channel(Some(Arc::new(identity))).1)
}

#[tokio::test]
async fn tokens_expire_by_default_and_an_agent_that_has_left_needs_one_to_come_back() {
    let home = Home::new();
    let (master, [_, token]) = master(&home, &[]).await;
    for (more, expires) in [(&[][..], true), (&["--lasting"], false)] {
        let printed = ask(&home, &master, &[&["master", "tokens"], more].concat()).await;
        assert_eq!(printed.stdout.contains("The tokens expire at"), expires, "{printed:?}");
    }
    let one = agent(&home, "one", &["--join", &token]).await;
    let id = id_of(&home, "one").await;
    // Its certificate has the id a moment before the agent counts itself a member, which has to say that it leaves.
    until("the agent's id", async || match one.api.get("/state").await {
        state if state["id"] == id => Ok(()),
        state => Err(state),
    })
    .await;
    one.stop().await;
    registered(&master.api, 0).await;
    let (masters, copied) = ([master.address()], identity(&home, "one"));
    until("the revocation", async || match enrol::renew(&copied, &[], &masters).await {
        Err(why) if why.contains("no valid certificate") => Ok(()),
        other => Err(format!("{:?}", other.err())),
    })
    .await;
    let _one = agent(&home, "one", &["--join", &token]).await;
    registered(&master.api, 1).await;
}

#[tokio::test]
async fn an_agents_certificate_is_its_own_until_the_agent_is_removed() {
    let home = Home::new();
    let (master, [_, token]) = master(&home, &[]).await;
    let joining = ["--join", &token, "--tls", "prefer"];
    let (mut one, mut other) =
        (agent(&home, "one", &joining).await, agent(&home, "other", &joining).await);
    let (id, other_id) = (id_of(&home, "one").await, id_of(&home, "other").await);

    let client = client_of(identity(&home, "master"));
    let [own, foreign] = [&id, &other_id].map(|id| Peer::Agent(AgentId::parse(id).expect("an id")));
    assert_eq!(status(&client, &own, &one, "/health").await.expect("it is that agent"), 200);
    for peer in [foreign, Peer::Role(Party::Master), Peer::Role(Party::Marathon)] {
        let refused = status(&client, &peer, &one, "/health").await;
        assert!(matches!(refused, Err(RoleError::WrongPeer(_))), "{peer:?}: {refused:?}");
    }
    let (masters, stolen) = ([master.address()], identity(&home, "one"));
    for name in [&agent_name(&other_id).expect("a generated id"), "master.MEROS"] {
        let refused = enrol::renew(&stolen, &[name.to_owned()], &masters).await;
        assert!(refused.expect_err(name).contains("isn't its own"));
    }
    let renewed = enrol::renew(&stolen, &["127.0.0.1".to_owned()], &masters).await;
    let renewed = renewed.expect("host names are left out");
    assert!(![&stolen, &renewed].iter().any(|it| it.certificate().has_name("127.0.0.1")));

    // The other agent's id with this one's certificate.
    other.process.terminated().await;
    let (file, kept) = (home.join("other/identity.pem"), identity(&home, "other"));
    stolen.save(Path::new(&file)).expect("it is ours");
    let mut other = agent(&home, "other", &joining).await;
    other.process.logs("has registered with another certificate").await;
    other.process.terminated().await;
    kept.save(Path::new(&file)).expect("it is ours");
    let other = agent(&home, "other", &joining).await;
    registered(&master.api, 2).await;

    let gone = json!({"type": "MARK_AGENT_GONE", "mark_agent_gone": {"agent_id": {"value": id}}});
    assert_eq!(master.api.post("/api/v1", &gone).await.status, 200);
    one.process.ended().await;
    for identity in [&stolen, &renewed] {
        let refused = enrol::renew(identity, &[], &masters).await.expect_err("it is revoked");
        assert!(refused.contains("no valid certificate"), "{refused}");
    }
    // After a failed registration it asks its host's master without a token, which is no cause for a warning.
    let mut without_token: Invitation = token.parse().expect("a token");
    without_token.token.secret.clear();
    enrol::catch_up(&stolen, &without_token, &[]).await.expect_err("it is revoked");
    let mut one = agent(&home, "one", &["--master", &masters[0]]).await;
    one.process.logs("its certificate was revoked").await;
    one.process.terminated().await;
    let one = agent(&home, "one", &joining).await;
    registered(&master.api, 2).await;
    assert_ne!(identity(&home, "one").certificate().holder(), stolen.certificate().holder());
    one.stop().await;
    other.stop_allowing(AWAY).await;
    master.stop_allowing(&["another certificate", "gone"]).await;
}

#[tokio::test]
async fn all_roles_work_together_when_they_require_tls() {
    let home = Home::new();
    let only_tls = ["--tls", "require", "--plain-address", "127.0.0.1:0"];
    let plain_port = async |role: &mut Role| {
        let line = role.process.logs("plain text is served at ").await;
        Api::at(line.rsplit(' ').next().unwrap_or_default())
    };
    let (mut master, [for_servers, for_agents]) = master(&home, &only_tls).await;
    let agent = agent(&home, "agent", &["--join", &for_agents, "--tls", "require"]).await;
    let framework = async |verb, work_dir| {
        let line = [&["--join", &for_servers, "--work-dir", work_dir][..], &only_tls].concat();
        Role::start(&home, verb, &line).await
    };
    let mut leader = framework("marathon", "leader").await;
    leader.process.logs("this Marathon leads").await;
    let (mut standby, batch) =
        (framework("marathon", "standby").await, framework("batch", "batch").await);
    for role in [&master, &agent, &leader, &standby, &batch] {
        let refused = role.api.send(Method::GET, "/metrics", "").await;
        assert_eq!((refused.status, refused.text.contains("https://")), (400, true), "{refused:?}");
    }
    let executors = agent.api.send(Method::GET, "/api/v1/executor", "").await;
    assert_eq!(executors.status, 405, "{executors:?}");

    // The leader's port takes only TLS, so that is how the standby forwards.
    let (marathon, operator) = (plain_port(&mut standby).await, plain_port(&mut master).await);
    let forwards = async || {
        let answer = marathon.send(Method::GET, "/v2/apps", "").await;
        if answer.status == 200 { Ok(()) } else { Err(answer.text) }
    };
    until("a standby that knows its leader", forwards).await;
    let mut app = sleeper("/app", 1);
    app["cmd"] = "echo hello; exec sleep 1000".into();
    let task = deploy(&marathon, &app).await.remove(0);
    let (task, standby_url) = (text(&task["id"]), format!("https://{}", standby.address()));
    until("the task's output", async || {
        let logs = ask(&home, &master, &["logs", "/app", "--marathon", &standby_url]).await;
        if logs.stdout.contains("hello") { Ok(()) } else { Err(logs.stdout) }
    })
    .await;
    let framework = operator.get("/tasks").await["tasks"][0]["framework_id"].clone();
    let page = format!("/ui/task/usage?id={task}&framework={}", text(&framework));
    let usage = operator.send(Method::GET, &page, "").await;
    assert_eq!(usage.status, 200, "{usage:?}");

    let client = client_of(identity(&home, "master"));
    let answered = status(&client, &Peer::Role(Party::Batch), &batch, "/ping").await;
    answered.expect("it is the batch framework");
    let refused = status(&client, &Peer::Role(Party::Marathon), &batch, "/ping").await;
    assert!(matches!(refused, Err(RoleError::WrongPeer(_))), "{refused:?}");

    let former = identity(&home, "master").digest();
    ask(&home, &master, &["master", "renew-ca"]).await;
    for host in ["agent", "leader", "standby", "batch"] {
        until("a certificate of the new authority", async || {
            if identity(&home, host).digest() == former { Err(host) } else { Ok(()) }
        })
        .await;
    }
    assert!(identity(&home, "agent").certificate().agent_name().is_some());
    assert!(identity(&home, "batch").certificate().has_name("127.0.0.1"));
    deployed(&marathon, &marathon.delete("/v2/apps/app").await).await;
    for role in [batch, standby, leader, agent, master] {
        role.stop().await;
    }
}

#[tokio::test]
async fn a_supplied_certificate_is_shown_for_its_names_and_reloaded() {
    let home = Home::new();
    let supply = |trusted: &str| {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a name");
        let pem = |label: &str, der: &[u8]| {
            let text = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, der);
            format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n")
        };
        let certificate = pem("CERTIFICATE", made.cert.der());
        // As an editor on Windows saves it.
        home.write("public.pem", format!("\u{feff}{}", certificate.replace('\n', "\r\n")));
        home.write("public.key", pem("PRIVATE KEY", &made.signing_key.serialize_der()));
        home.write(trusted, certificate)
    };
    let first = supply("first.pem");
    let flags = ["--tls-certificate", "public.pem", "--tls-key", "public.key"];
    // Its command connects by address, and so gets the cluster's certificate.
    let (master, _) =
        master(&home, &[&flags[..], &["--tls-names", "*.example.test"]].concat()).await;
    assert!(identity(&home, "master").certificate().has_name("*.example.test"));
    let url = format!("https://localhost:{}", master.api.address.port());
    let trusts = async |file: &str| {
        let line = ["master", "list", "--master", &url];
        let ended = Process::start_with(&home, &line, &[("SSL_CERT_FILE", file)]).ended().await;
        ended.code == Some(0)
    };
    assert!(trusts(&first).await);
    let second = supply("second.pem");
    assert!(trusts(&second).await && !trusts(&first).await);
    home.write("public.key", "half of a renewal");
    assert!(trusts(&second).await);
    master.stop_allowing(&["the previous --tls-certificate stays in use"]).await;
    let refused =
        Process::run(&home, &[&["master", "--work-dir", "master"], &flags[..]].concat()).await;
    assert!(refused.stderr.contains("--tls-key public.key: it has no unencrypted"), "{refused:?}");
}

#[tokio::test]
async fn an_encrypted_backup_reveals_nothing_and_restores_with_its_key() {
    let home = Home::new();
    let (master, [_, token]) = master(&home, &[]).await;
    let spec = json!({"spec": {"description": "a planted value"}});
    master.api.put("/objects/namespaces/shop", &spec).await.expect(201);
    fs::create_dir_all(home.join("master/keys")).expect("it is ours");
    home.write("master/keys/other", "a planted key");
    let plain = ask(&home, &master, &["master", "backup", "plain"]).await;
    assert!(plain.stderr.contains("isn't encrypted"), "{plain:?}");
    let key = home.write("key", ask(&home, &master, &["master", "recovery-key"]).await.stdout);
    let again =
        Process::run(&home, &["master", "recovery-key", "--master", &master.address()]).await;
    assert!(again.stderr.contains("--replace") && again.stdout.is_empty(), "{again:?}");
    ask(&home, &master, &["master", "backup", "encrypted"]).await;
    let has = |file: &str, part: &[u8]| {
        fs::read(home.join(file)).expect("it was written").windows(part.len()).any(|it| it == part)
    };
    let authority = identity(&home, "master").authority().certificate.clone();
    assert!(
        has("plain", b"a planted value")
            && has("plain", &authority)
            && !has("plain", b"a planted key")
    );
    assert!(!has("encrypted", b"a planted") && !has("encrypted", &authority));
    master.stop().await;

    let restore = ["master", "restore", "encrypted", "--work-dir", "new"];
    let refused = Process::run(&home, &restore).await;
    assert!(refused.stderr.contains("--recovery-key-file"), "{refused:?}");
    let restored =
        Process::run(&home, &[&restore[..], &["--recovery-key-file", &key]].concat()).await;
    assert!(restored.stdout.contains("earlier join tokens are invalid"), "{restored:?}");
    let master = Role::start(&home, "master", &["--work-dir", "new"]).await;
    assert_eq!(
        master.api.get("/objects/namespaces/shop").await["spec"]["description"],
        "a planted value"
    );
    assert!(has("new/keys/other", b"a planted key"));
    assert_eq!(identity(&home, "new").authority().certificate, authority);
    let old = format!("{}@{}", token.split('@').next().unwrap_or_default(), master.address());
    let refused = enrol::enrol(Party::Agent, &old.parse().expect("a token"), &[]).await;
    assert!(refused.expect_err("it has changed").to_string().contains("its token is invalid"));
    master.stop_allowing(&["invalid join token"]).await;
}
