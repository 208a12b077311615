//! Secrets and configs, from the command line to the tasks of both runtimes.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use meros_sdk::http::Method;
use meros_test_kit::{until, within_patience};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::app_waiting::check;
use crate::cluster::{AWAY, RECOVERY_TIMEOUT, Role, Roles, registered};
use crate::home::Home;
use crate::http::{Api, list};
use crate::masters::{CHANGING, Masters, leader, three};
use crate::process::Process;
use crate::raw_http::Records;
use crate::scheduler::Scheduler;
use crate::secret_tasks::{
    command, files_in, framework, has_mounts, launch, meros, prints, reference, run, store,
    with_files,
};

/// Prints a line when it is ready, and the size of the file `key` at each SIGHUP.
const RELOADER: &str = "trap 'echo reloaded $(wc -c <$MESOS_SANDBOX/key)' HUP; echo ready; while :; do sleep 0.1; done";

#[tokio::test]
async fn versions_stay_while_they_are_claimed_and_only_configs_can_be_read() {
    let roles = Roles::start(0).await;
    let (home, master) = (&roles.home, &roles.master.api);
    store(home, master, "config create big", &"x".repeat(500 << 10)).await;
    assert_eq!(meros(home, master, "config cat big").await.stdout.len(), 500 << 10);
    store(home, master, "secret create -l team=a /db/password", "first").await;
    assert!(
        store(home, master, "secret update db.password", "first")
            .await
            .contains("still has version 1")
    );
    let path = "/objects/secrets/db.password";
    let shown = master.get(path).await;
    assert_eq!((&shown["spec"], &shown["labels"]), (&json!({}), &json!({"team": "a"})));

    let claim = |reference| json!({"spec": {"holder": "app /web", "references": [reference]}});
    assert_eq!(master.put("/objects/secret-claims/web", &claim("db/password@2")).await.status, 409);
    master.put("/objects/secret-claims/web", &claim("db/password@1")).await.expect(201);
    for number in 2..=13 {
        master.put(path, &json!({"spec": {"text": number.to_string()}})).await.expect(200);
    }
    let shown = master.get(path).await;
    let numbers =
        Value::from_iter(list(&shown["status"]["versions"]).iter().map(|it| it["number"].clone()));
    assert_eq!(numbers, json!([1, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13]));
    check(
        &meros(home, master, "secret rm db/password").await,
        1,
        &["app /web uses the secret db.password"],
    );
    master.delete("/objects/secret-claims/web").await.expect(204);
    check(&meros(home, master, "secret rm db/password").await, 0, &["is removed"]);

    for (spec, why) in [
        (json!({}), "needs 'data' or 'text'"),
        (json!({"text": ""}), "empty"),
        (json!({"data": "hunter2!"}), "not base64"),
        (json!({"text": "x".repeat((500 << 10) + 1)}), "more than 500 KiB"),
    ] {
        let answer = master.put(path, &json!({"spec": spec})).await;
        assert!(answer.status == 400 && answer.text.contains(why), "{answer:?}");
    }
    roles.stop().await;
}

#[tokio::test]
async fn a_task_gets_variables_and_files_of_its_own_namespace() {
    if !has_mounts() {
        return;
    }
    let roles = Roles::start(1).await;
    let (home, master) = (&roles.home, &roles.master.api);
    master
        .put("/objects/namespaces/shop", &json!({"spec": {"privileges": ["host"]}}))
        .await
        .expect(201);
    store(home, master, "secret create theirs", "x").await;
    store(home, master, "secret create --namespace shop db", "old").await;
    store(home, master, "secret update --namespace shop db", r#"{"user":"ann"}"#).await;
    store(home, master, "config create --namespace shop motd", "hello").await;
    let mut scheduler = Scheduler::subscribe(master.address, framework("shop/web")).await;

    let inline = json!({"type": "VALUE", "value": {"data": BASE64_STANDARD.encode("inline")}});
    let variables = [("A", reference("/shop/db@1")), ("B", reference("db user")), ("C", inline)];
    let script = "echo $A $B $C $(cat etc/motd) $(stat -c %a etc/motd) $(stat -f -c %T etc/motd)";
    let task = json!({"command": command(script, &variables), "container": with_files(&[("etc/motd", "config:motd?mode=440")])});
    for (id, in_group) in [("single", false), ("member", true)] {
        launch(&mut scheduler, id, task.clone(), in_group).await;
        scheduler.status_of("TASK_FINISHED").await;
        prints(home, id, "old ann inline hello 440 tmpfs").await;
    }
    let executor =
        json!({"executor_id": {"value": "custom"}, "command": command("echo $A", &variables)});
    run(&mut scheduler, "of-executor", json!({"executor": executor}), "TASK_FAILED").await;
    prints(home, "custom", "old").await;

    for (number, (name, state, why)) in [
        ("theirs", "TASK_FAILED", "Missing secret: there is no secret theirs in namespace shop"),
        ("default/theirs", "TASK_FAILED", "is to the namespace default, but the task is in shop"),
        ("db@9", "TASK_FAILED", "Missing secret: there is no version 9"),
        ("db@1 user", "TASK_FAILED", "is no JSON object"),
        ("db?mode=400", "TASK_ERROR", "only a volume"),
        ("vault:db", "TASK_ERROR", "not configured"),
    ]
    .into_iter()
    .enumerate()
    {
        let task = json!({"command": command("true", &[("A", reference(name))])});
        let message = run(&mut scheduler, &format!("bad-{number}"), task, state).await;
        assert!(message.contains(why), "{message}");
    }
    roles.stop().await;
}

#[tokio::test]
async fn containers_of_both_runtimes_get_owners_signals_and_pull_credentials() {
    let (Ok(socket), Ok(images)) =
        (std::env::var("MEROS_TEST_DOCKER"), std::env::var("MEROS_TEST_IMAGES"))
    else {
        return eprintln!("skipped: needs MEROS_TEST_DOCKER and MEROS_TEST_IMAGES");
    };
    let mut roles = Roles::start(0).await;
    let flags = ["--containerizers", "mesos,docker", "--docker-socket", &socket];
    roles.agents.push(roles.agent(1, &flags).await);
    let (home, master) = (&roles.home, &roles.master.api);
    fs::copy(Path::new(&images).join("busybox.tar"), home.join("busybox.tar"))
        .expect("it is there");
    let mut scheduler = Scheduler::subscribe(master.address, framework("*")).await;
    for kind in ["MESOS", "DOCKER"] {
        let container = |image: &str, config: Value, files: &[(&str, &str)]| {
            let mut container = with_files(files);
            container["type"] = kind.into();
            if kind == "DOCKER" {
                container["docker"] = json!({"image": image});
            }
            if kind == "MESOS" || !config.is_null() {
                container["mesos"] = json!({"image": {"type": "DOCKER", "docker": {"name": image, "config": config}}});
            }
            container
        };
        store(home, master, &format!("secret create {kind}"), "long value").await;
        let (owned, followed) =
            (format!("{kind}?uid=7&gid=8&mode=0400"), format!("{kind}?signal=HUP"));
        let script = format!(
            "echo $A $(cat /run/secrets/a) $(stat -c '%u %g %a' /run/secrets/a); echo x >/run/secrets/a || echo read-only; {RELOADER}"
        );
        let task = json!({
            "command": command(&script, &[("A", reference(kind))]), "kill_policy": {"grace_period": {"nanoseconds": 0}},
            "container": container("busybox", Value::Null, &[("/run/secrets/a", &owned), ("key", &followed)]),
        });
        launch(&mut scheduler, kind, task, false).await;
        scheduler.status_of("TASK_RUNNING").await;
        for line in ["long value long value 7 8 400", "read-only", "ready"] {
            prints(home, kind, line).await;
        }
        store(home, master, &format!("secret update {kind}"), "short").await;
        prints(home, kind, "reloaded 5").await;

        let (registry, login) = registry_that_wants_a_login();
        let auth = BASE64_STANDARD.encode(format!("ann:{kind}"));
        let config = json!({"auths": {&registry: {"auth": auth}}}).to_string();
        store(home, master, &format!("secret create pull-{kind}"), &config).await;
        let container =
            container(&format!("{registry}/private"), reference(&format!("pull-{kind}")), &[]);
        let task = json!({"command": {"value": "true"}, "container": container});
        let message = run(&mut scheduler, &format!("pull-{kind}"), task, "TASK_FAILED").await;
        assert_eq!(login.try_recv(), Ok(auth), "{message}");
    }
    roles.stop().await;
}

/// A registry without images. Returns its address, and the credentials that it is sent.
pub(crate) fn registry_that_wants_a_login() -> (String, std::sync::mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let (address, (sender, logins)) =
        (listener.local_addr().expect("it is bound"), std::sync::mpsc::channel());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut reader = BufReader::new(&stream);
            // Clients try TLS first.
            let is_http =
                reader.fill_buf().is_ok_and(|it| it.first().is_some_and(u8::is_ascii_uppercase));
            let head = reader.lines().map_while(Result::ok).take_while(|line| !line.is_empty());
            let head = if is_http { Vec::from_iter(head) } else { Vec::new() };
            let login = head.iter().find_map(|line| line.split_once(": Basic "));
            let status = match login.map(|it| sender.send(it.1.to_owned())) {
                Some(_) => "404 Not Found",
                None => "401 Unauthorized\r\nWWW-Authenticate: Basic realm=\"r\"",
            };
            let _ = write!(
                stream,
                "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
            );
        }
    });
    (address.to_string(), logins)
}

#[tokio::test]
async fn a_planted_secret_survives_rotations_and_failures_and_shows_up_nowhere() {
    if !has_mounts() {
        return;
    }
    // Its base64 is the same wherever a multiple of three bytes precedes it.
    const PLANTED: &str = "planted-5f0c2a91d7e4b";
    let (home, memory) =
        (Home::new(), tempfile::tempdir_in("/dev/shm").expect("a temporary directory"));
    let Masters { all: mut masters, for_agents, for_masters } = three(&home).await;
    let line = format!(
        "--join {for_agents} --work-dir {} --hostname 127.0.0.1 --recovery-timeout {RECOVERY_TIMEOUT} --secrets-dir {}",
        home.join("agent"),
        memory.path().display()
    );
    let line = Vec::from_iter(line.split(' '));
    let mut agent = Role::start(&home, "agent", &line).await;
    let leads = leader(&masters).await;
    let (first, standby) = (masters[leads].api.clone(), masters[(leads + 1) % 3].api.clone());
    let mut events = operator_events(&first).await;
    store(&home, &standby, "secret create db", PLANTED).await;
    for generation in 2..=3 {
        check(
            &meros(&home, &standby, "secret rotate-key").await,
            0,
            &[&format!("with key {generation}")],
        );
    }

    let mut scheduler = Scheduler::subscribe(first.address, framework("*")).await;
    let (asked, seen) = (home.join("asked"), home.join("seen"));
    let health = command(
        &format!("[ ! -e {asked} ] || echo ${{#A}} ${{#B}} >{seen}"),
        &[("B", reference("db"))],
    );
    let task = json!({
        "command": command(RELOADER, &[("A", reference("db"))]), "container": with_files(&[("key", "db?signal=HUP")]),
        "health_check": {"type": "COMMAND", "command": health, "delay_seconds": 0, "interval_seconds": 0.2, "timeout_seconds": 60},
    });
    launch(&mut scheduler, "user", task, false).await;
    let mut found = vec![(
        "a status".to_owned(),
        scheduler.status_of("TASK_RUNNING").await.to_string().into_bytes(),
    )];
    prints(&home, "user", "ready").await;
    check(&meros(&home, &standby, "secret rm db").await, 1, &["the task user uses the secret db"]);
    while !String::from_utf8_lossy(&found[found.len() - 1].1).contains("TASK_UPDATED") {
        found.push((
            "an event".to_owned(),
            within_patience("an event", events.next()).await.expect("it is open"),
        ));
    }

    // The next leader and the next agent know the task only from the agent's log.
    for mut killed in [masters.remove(leads), agent] {
        killed.process.signal(Signal::KILL);
        found.push(("a log".to_owned(), killed.process.ended().await.stderr.into_bytes()));
    }
    agent = Role::start(&home, "agent", &line).await;
    let second = masters[leader(&masters).await].api.clone();
    registered(&second, 1).await;
    store(&home, &second, "secret update db", &format!("{PLANTED}-2")).await;
    prints(&home, "user", "reloaded 23").await;
    home.write("asked", "");
    until("a check with both variables", async || match fs::read_to_string(&seen) {
        Ok(lengths) if lengths == "21 21\n" => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;

    let late = Role::start(
        &home,
        "master",
        &[
            "--work-dir",
            &home.join("late"),
            "--observe",
            "--join",
            &for_masters.replace(&first.address.to_string(), &second.address.to_string()),
        ],
    )
    .await;
    until("the key on a new master", async || fs::read(home.join("late/keys/secrets"))).await;
    check(&meros(&home, &second, &format!("master backup {}", home.join("backup"))).await, 0, &[]);
    home.write("recovery.key", meros(&home, &second, "master recovery-key").await.stdout);
    check(&meros(&home, &second, "master backup encrypted").await, 0, &["encrypted backup"]);
    let bundle = home.join("bundle.tar.gz");
    let line = ["debug", "bundle", &bundle, "--master", &second.address.to_string()];
    Process::start_with(
        &home,
        &line,
        &[("MEROS_MARATHON", "127.0.0.1:0"), ("MEROS_BATCH", "127.0.0.1:0")],
    )
    .ended()
    .await;
    let mut unpacked = Vec::new();
    flate2::read::GzDecoder::new(fs::File::open(&bundle).expect("a bundle"))
        .read_to_end(&mut unpacked)
        .expect("gzip");
    found.push(("the bundle".to_owned(), unpacked));
    for (api, path) in [
        (&second, "/state"),
        (&second, "/tasks"),
        (&second, "/objects/secrets"),
        (&second, "/objects/secrets/db"),
        (&agent.api, "/state"),
        (&agent.api, "/containers"),
    ] {
        found.push((path.to_owned(), api.get(path).await.to_string().into_bytes()));
    }
    let read = |folder| {
        files_in(folder)
            .into_iter()
            .filter_map(|it| Some((it.display().to_string(), fs::read(it).ok()?)))
    };
    found.extend(read(home.path()).chain(read(memory.path())));
    let roles = masters.iter().chain([&agent, &late]);
    found.extend(roles.map(|role| ("a log".to_owned(), role.process.stderr().into_bytes())));
    let encoded = BASE64_STANDARD.encode(PLANTED);
    found.retain(|(_, bytes)| {
        [PLANTED, &encoded].iter().any(|it| String::from_utf8_lossy(bytes).contains(it))
    });
    let places = Vec::from_iter(found.into_iter().map(|it| it.0));
    assert!(places.len() == 2 && places.iter().all(|it| it.starts_with("/dev/shm/")), "{places:?}");

    agent.stop_allowing(AWAY).await;
    assert_eq!(fs::read_dir(memory.path()).expect("it is ours").count(), 0);
    for master in [late].into_iter().chain(masters) {
        master.stop_allowing(CHANGING).await;
    }

    let line = "master restore encrypted --work-dir new --recovery-key-file recovery.key";
    check(&Process::run(&home, &Vec::from_iter(line.split(' '))).await, 0, &[]);
    let restored = Role::start(&home, "master", &["--work-dir", "new"]).await;
    // It can tell only by decrypting the value.
    let same = store(&home, &restored.api, "secret update db", &format!("{PLANTED}-2")).await;
    assert!(same.contains("still has version 2"), "{same}");
    restored.stop().await;
}

async fn operator_events(master: &Api) -> Records {
    let body = r#"{"type":"SUBSCRIBE"}"#;
    let request = format!(
        "POST /api/v1 HTTP/1.1\r\nHost: {}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        master.address,
        body.len()
    );
    Records::open(master.address, request.as_bytes()).await
}

#[tokio::test]
async fn secrets_come_from_the_namespaces_folder_in_vault() {
    let Some(program) = std::env::var_os("MEROS_TEST_VAULT").filter(|it| !it.is_empty()) else {
        return eprintln!("skipped: MEROS_TEST_VAULT names no program");
    };
    let home = Home::new();
    // Vault doesn't say which port it got for 0. No other test uses this address.
    let free = SocketAddr::from(([127, 0, 82, 1], home.ports.next()));
    let secure = SocketAddr::from(([127, 0, 82, 2], free.port()));
    let own = rcgen::generate_simple_self_signed([secure.ip().to_string()]).expect("a certificate");
    let pem = |label: &str, der: &[u8]| {
        format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
    };
    let authority = home.write("vault.pem", pem("CERTIFICATE", own.cert.der()));
    let key = home.write("vault.key", pem("PRIVATE KEY", &own.signing_key.serialize_der()));
    let listener = json!({"address": secure, "tls_cert_file": authority, "tls_key_file": key});
    let config = home.write("vault.json", json!({"listener": [{"tcp": listener}]}).to_string());
    let (listen, config) = (format!("-dev-listen-address={free}"), format!("-config={config}"));
    let line =
        ["server", "-dev", "-dev-root-token-id=root", "-dev-no-store-token", &listen, &config];
    let mut vault = Process::start_program(&home, program.as_ref(), &line);
    vault.says("Root Token: ").await;
    for (path, data) in [
        ("default/db", json!({"password": "old"})),
        ("default/db", json!({"password": "new", "port": 5})),
        ("shop/theirs", json!({"password": "x"})),
    ] {
        let (url, body) = (
            format!("http://{free}/v1/secret/data/meros/{path}"),
            json!({"data": data}).to_string(),
        );
        until("that Vault stores a secret", async || {
            let answer = Api::new(free)
                .http
                .request(Method::POST, &url, &[("X-Vault-Token", "root")], body.clone())
                .await;
            let answer = answer.map_err(|error| error.to_string())?;
            answer.status.is_success().then_some(()).ok_or(answer.text())
        })
        .await;
    }
    let (address, token) = (format!("https://{secure}"), home.write("token", "root\n"));
    let line = [
        "--vault-address",
        &address,
        "--vault-authority",
        &authority,
        "--vault-token-file",
        &token,
    ];
    let mut roles = Roles::with_master(home, &line).await;
    roles.agents.push(roles.agent(1, &[]).await);
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, framework("*")).await;
    let variables = [("A", "vault:db@1"), ("B", "vault:/db password"), ("C", "vault:db port")];
    let task =
        json!({"command": command("echo $A $B $C", &variables.map(|it| (it.0, reference(it.1))))});
    run(&mut scheduler, "reader", task, "TASK_FINISHED").await;
    prints(&roles.home, "reader", "old new 5").await;
    for (id, name, token, why) in [
        (
            "foreign",
            "vault:shop/theirs",
            "root",
            "Missing secret: Vault has no secret/meros/default/shop/theirs",
        ),
        ("keyless", "vault:db user", "root", "has no key \"user\""),
        ("refused", "vault:db", "revoked", "Vault answers 403"),
    ] {
        roles.home.write("token", token);
        let task = json!({"command": command("true", &[("A", reference(name))])});
        let message = run(&mut scheduler, id, task, "TASK_FAILED").await;
        assert!(message.contains(why), "{message}");
    }
    vault.terminated().await;
    roles.stop().await;
}
