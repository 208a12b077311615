//! A namespace's share of the store: a full one takes nothing from another, and can recover.

use std::time::Duration;

use meros_sdk::driver::Credential;
use meros_sdk::state::{Masters, Transaction};
use meros_test_kit::until;
use serde_json::{Value, json};

use super::{admin, run, send, start};
use crate::cluster::Role;
use crate::home::Home;

const SHARE: u64 = 128 << 10;

/// The admin of a namespace, at the one address.
struct Member<'a> {
    master: &'a Role,
    namespace: &'a str,
    token: String,
}

impl<'a> Member<'a> {
    async fn of(home: &Home, master: &'a Role, namespace: &'a str) -> Self {
        let line = format!("token create ann -n {namespace} --policy admin");
        Self { master, namespace, token: admin(home, master, &line).await }
    }

    async fn send(&self, request: &str, body: &Value) -> (u16, String) {
        let (bearer, body) = (format!("Bearer {}", self.token), body.to_string());
        until(request, async || match send(&self.master.api, &bearer, request, &body).await {
            (404 | 503, text) => Err(text),
            answer => Ok(answer),
        })
        .await
    }

    async fn object(&self, method: &str, path: &str, body: &Value) -> (u16, String) {
        self.send(&format!("{method} /objects/{path}?namespace={}", self.namespace), body).await
    }

    async fn used_by_objects(&self) -> u64 {
        let request = format!("GET /objects/namespaces/{}?space=true", self.namespace);
        let object = parse(&self.send(&request, &Value::Null).await.1);
        object["status"]["space"]["objects"]["used"].as_u64().expect("it is a number")
    }

    /// Sends `request` with one number after the other. Returns how many were taken, and the refusal.
    async fn fill(&self, request: impl Fn(usize) -> String, body: &Value) -> (usize, String) {
        for nth in 0..100 {
            if let (400.., why) = self.send(&request(nth), body).await {
                return (nth, why);
            }
        }
        panic!("{} was never refused", request(0));
    }

    /// Runs an app with the secret `word`.
    async fn run_app(&self) {
        let app = json!({
            "cmd": "test $WORD = hidden && exec sleep 600", "cpus": 0.1, "mem": 32,
            "env": {"WORD": {"secret": "a"}}, "secrets": {"a": {"source": "word"}},
        });
        let answer = self.send(&format!("PUT /v2/apps/{}/web", self.namespace), &app).await;
        assert_eq!(answer.0, 201, "{}", answer.1);
        self.has_task("TASK_RUNNING").await;
    }

    async fn run_job(&self) {
        let path = format!("/v1/batch/jobs/{}.report", self.namespace);
        let job = json!({"task": {"cmd": "true"}});
        assert_eq!(self.send(&format!("PUT {path}"), &job).await.0, 201);
        assert_eq!(self.send(&format!("POST {path}/runs"), &json!({})).await.0, 201);
        self.has_task("TASK_FINISHED").await;
    }

    async fn has_task(&self, state: &str) {
        until(state, async || {
            let all = self.send("GET /tasks", &Value::Null).await.1;
            let tasks = parse(&all)["tasks"].take();
            tasks
                .as_array()
                .into_iter()
                .flatten()
                .any(|it| it["state"] == state)
                .then_some(())
                .ok_or(all)
        })
        .await;
    }

    async fn put_secret(&self) {
        let secret = json!({"spec": {"text": "hidden"}});
        assert_eq!(self.object("PUT", "secrets/word", &secret).await.0, 201);
    }
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// A master, and the tokens with which servers and agents join it.
async fn start_master(home: &Home) -> (Role, [String; 2]) {
    let mut master = start(home, "master", "master", "--init").await;
    let server = master.process.says("    meros master --join ").await;
    let agent = master.process.says("    meros agent --join ").await;
    (master, [server, agent])
}

/// An agent, Marathon and the batch framework.
async fn start_others(home: &Home, master: &Role, [server, agent]: &[String; 2]) -> [Role; 3] {
    let framework = async |name: &str| {
        let token =
            admin(home, master, &format!("token create {name} --policy system-framework")).await;
        let (at, file) = (master.address(), home.write(&format!("{name}.token"), token));
        let more = format!(
            "--master {at} --join {server} --tls require --mesos-authentication-principal {name} --mesos-authentication-secret-file {file}"
        );
        start(home, name, name, &more).await
    };
    let more = format!("--join {agent} --tls require --resources cpus:4;mem:2048;disk:4096");
    [
        start(home, "agent", "agent", &more).await,
        framework("marathon").await,
        framework("batch").await,
    ]
}

#[tokio::test]
async fn a_full_namespace_takes_nothing_from_another_and_can_recover() {
    let home = Home::new();
    let (master, joins) = start_master(&home).await;
    for name in ["shop", "blog"] {
        let line = format!("namespace create {name} --allow host --limit store-bytes:{SHARE}");
        admin(&home, &master, &line).await;
    }
    let (vault, password) = (home.join("vault"), home.write("password", "a"));
    let line = format!(
        "backup destination set a {vault} --password-file {password} --namespaces shop,blog"
    );
    admin(&home, &master, &line).await;
    let shop = Member::of(&home, &master, "shop").await;
    let blog = Member::of(&home, &master, "blog").await;
    shop.put_secret().await;
    blog.put_secret().await;
    for (member, name) in [(&shop, "shop"), (&blog, "blog")] {
        admin(&home, &master, &format!("domain grant {name}.test {name}")).await;
        let pem = crate::gateway::self_signed(&format!("{name}.test"), 2100).concat();
        assert_eq!(
            member.object("PUT", "secrets/tls", &json!({"spec": {"text": pem}})).await.0,
            201
        );
    }

    let (empty, labels) = (shop.used_by_objects().await, json!({"note": "\"".repeat(4_000)}));
    let token = json!({"policies": ["viewer:shop"]});
    let kinds = [
        ("tokens", token.clone()),
        ("secret-claims", json!({"holder": "me", "references": ["other"]})),
        ("identities", json!({"policies": ["viewer"]})),
        ("networks", json!({})),
        ("network-rules", json!({"from": {"networks": ["a"]}, "to": {"networks": ["b"]}})),
        ("secrets", json!({"text": "a"})),
        ("configs", json!({"text": "a"})),
        ("volumes", json!({})),
        ("routes", json!({"rules": [{"domains": ["shop.test"]}], "backends": [{"app": "/a"}]})),
        ("certificates", json!({"secret": "tls"})),
        ("backups", json!({"destination": "a", "volumes": ["a"], "cron": "@yearly"})),
    ];
    let namespaced = meros_objects::kinds::ALL.iter().filter(|it| it.is_namespaced);
    // A namespace may have only five receivers of alerts, which can't fill its share.
    // Images and blobs come only from uploads, which tests/production/test_images.py takes to their limit.
    let namespaced =
        namespaced.filter(|it| !["alert-receivers", "images", "blobs"].contains(&it.plural));
    assert_eq!(namespaced.count(), kinds.len(), "a kind is missing here");
    let put = |kind: &str, nth: usize| format!("PUT /objects/{kind}/o{nth}?namespace=shop");
    for (kind, spec) in &kinds {
        let large = json!({"labels": labels, "spec": spec});
        let (count, why) = shop.fill(|nth| put(kind, nth), &large).await;
        let used = shop.used_by_objects().await;
        assert!((SHARE * 3 / 4..=SHARE).contains(&used), "{kind}: {used}: {why}");
        assert!(why.contains(&format!("a share of {SHARE} bytes")), "{kind}: {why}");
        assert!(why.contains(&format!("use {used},")), "{kind}: {why}");
        let own = parse(&large.to_string().replace("shop", "blog"));
        assert_eq!(blog.object("PUT", &format!("{kind}/a"), &own).await.0, 201, "{kind}");
        assert_eq!(shop.send(&put(kind, 0), &json!({"spec": spec})).await.0, 200, "{kind}");
        for nth in 0..count {
            assert_eq!(shop.object("DELETE", &format!("{kind}/o{nth}"), &json!({})).await.0, 204);
        }
        assert_eq!(shop.used_by_objects().await, empty, "{kind}");
    }

    let show = async || {
        let shown = run(&home, &master, Some(&shop.token), "namespace show shop").await;
        assert!(shown.code == Some(0) && !shown.stderr.contains("unknown"), "{}", shown.stderr);
        parse(&shown.stdout)["status"]["space"].take()
    };
    assert_eq!(show().await["objects"]["used"], empty, "it needs no framework");

    let _others = start_others(&home, &master, &joins).await;
    for (kind, bytes) in [("configs", 8_000), ("secrets", 1)] {
        let value = json!({"spec": {"text": "x".repeat(bytes)}});
        let why = shop.fill(|nth| put(kind, nth), &value).await.1;
        assert!(why.contains("only for tokens and claims"), "{why}");
    }
    assert_eq!(shop.object("PUT", "tokens/new", &json!({"spec": token})).await.0, 201);
    shop.run_app().await;
    let fill = json!({"FILL": "x".repeat(5_000)});
    for (path, body) in [
        ("/v2/apps/shop/a", json!({"cmd": "true", "instances": 0, "env": fill})),
        ("/v1/batch/jobs/shop.a", json!({"task": {"cmd": "true", "env": fill}})),
    ] {
        let why = shop.fill(|nth| format!("PUT {path}{nth}"), &body).await.1;
        assert!(why.contains(&format!("store-bytes:{SHARE}")) && why.contains(" use "), "{why}");
    }
    blog.run_app().await;
    blog.run_job().await;

    let space = show().await;
    assert_eq!(space["stores"], json!({"used": 0, "limit": SHARE}));
    for (part, limit) in [("objects", SHARE), ("apps", SHARE), ("jobs", SHARE / 2)] {
        assert_eq!(space[part]["limit"], limit, "{part}");
        let used = space[part]["used"].as_u64().expect("it is a number");
        assert!((limit / 2..=limit).contains(&used), "{part}: {used}");
    }
}

#[tokio::test]
async fn leases_without_rows_count_until_they_end() {
    let home = Home::new();
    let master = start(&home, "master", "master", "--init").await;
    admin(&home, &master, "namespace create shop --limit store-bytes:1000").await;
    let secret = Member::of(&home, &master, "shop").await.token;
    let credential = Credential { principal: "shop/ann".into(), secret };
    let store = Masters::new(&[master.address()], "shop.a", Some(&credential)).expect("an address");
    // Each takes the row from the one before.
    let begin = || store.begin_lease(Duration::from_hours(1), Transaction::new().put("key", "a"));
    let mut leases = Vec::new();
    let why = loop {
        match begin().await {
            Ok(lease) => leases.push(lease),
            Err(refusal) => break refusal.to_string(),
        }
        assert!(leases.len() < 10, "none is refused");
    };
    assert!(why.contains("store-bytes:1000") && why.contains("its stores use"), "{why}");
    store.end_lease(leases.remove(0)).await.expect("it is active");
    begin().await.expect("there is room again");
}

#[tokio::test]
async fn a_thousand_namespaces_fit_with_the_limit_that_the_refusal_names() {
    let home = Home::new();
    let (master, joins) = start_master(&home).await;
    let token = admin(&home, &master, "token create root --policy cluster-admin").await;
    let root = Member { master: &master, namespace: "default", token };
    let put = |nth: usize| format!("PUT /objects/namespaces/n{nth}");
    let (count, why) = root.fill(put, &json!({})).await;
    assert!(count == 48 && why.contains("`--limit store-bytes:768k`"), "{count}: {why}");
    let small = json!({"spec": {"limits": {"store-bytes": 768 << 10}}});
    for nth in 0..999 {
        let answer = root.send(&put(nth), &small).await;
        assert!(answer.0 < 300, "{nth}: {}", answer.1);
    }
    admin(&home, &master, "namespace create last --allow host --limit store-bytes:768k").await;

    let _others = start_others(&home, &master, &joins).await;
    let member = Member::of(&home, &master, "last").await;
    member.put_secret().await;
    member.run_app().await;
    member.run_job().await;
}
