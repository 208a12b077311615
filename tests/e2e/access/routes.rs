//! Calls every route of every role without a credential, as a viewer of the namespace `shop`, and as the admin of
//! another one. `routes.txt` has the routes and their answers.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use meros_access::{Assertions, Audience};
use meros_proto::v1;
use meros_sdk::driver::Credential;
use meros_sdk::state::Masters;
use meros_test_kit::until;
use serde_json::{Value, json};

use super::{admin, asserted, assertions, open, send, start};
use crate::cluster::Role;
use crate::home::Home;
use crate::http::{list, text};
use crate::process::Process;

/// In the definitions and the output of the namespace `shop`.
const MARK: &str = "classified";

/// The files that match paths to handlers. Each word that they match must be in a route of the table.
const ROUTERS: &[(&str, &[&str])] = &[
    (
        "master",
        &[
            "master/src/api/routes.rs",
            "master/src/api/pages/mod.rs",
            "master/src/paths.rs",
            "master/src/standby.rs",
        ],
    ),
    ("agent", &["agent/src/api/paths.rs"]),
    ("marathon", &["marathon/src/api/routes.rs", "marathon/src/api/pages/mod.rs"]),
    (
        "batch",
        &[
            "frameworks/batch/src/routes.rs",
            "frameworks/batch/src/chronos/mod.rs",
            "frameworks/batch/src/chronos/reports.rs",
            "frameworks/batch/src/metronome/mod.rs",
            "frameworks/batch/src/native/mod.rs",
            "frameworks/batch/src/pages/mod.rs",
        ],
    ),
];

struct Route {
    role: String,
    /// Without a credential, for the viewer and for the stranger.
    statuses: String,
    method: String,
    path: String,
    body: String,
}

fn read(file: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).expect(file)
}

fn table() -> Vec<Route> {
    let (mut role, mut routes) = (String::new(), Vec::new());
    for line in read("tests/e2e/access/routes.txt")
        .lines()
        .filter(|it| !it.is_empty() && !it.starts_with('#'))
    {
        let Some((statuses, request)) = line.split_at_checked(12) else {
            role = line.to_owned();
            continue;
        };
        let mut words = request.splitn(3, ' ').map(str::to_owned);
        let [method, path, body] = [(); 3].map(|()| words.next().unwrap_or_default());
        routes.push(Route {
            role: role.clone(),
            statuses: statuses.trim().into(),
            method,
            path,
            body,
        });
    }
    routes
}

/// A path without its query.
fn bare(path: &str) -> &str {
    path.split('?').next().unwrap_or_default()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_".contains(it);
    text.split(move |it| !is_plain(it)).filter(|it| !it.is_empty())
}

/// What the roles serve and the table lacks.
fn unknown(routes: &[Route]) -> Vec<String> {
    let mut unknown = Vec::new();
    for (role, files) in ROUTERS {
        let own = Vec::from_iter(routes.iter().filter(|it| it.role == *role));
        let known =
            BTreeSet::from_iter(own.iter().flat_map(|it| words(&it.path).chain(words(&it.body))));
        let mut served = Vec::new();
        for source in files.iter().map(|file| read(file)) {
            let code =
                source.split("#[cfg(test)]").next().unwrap_or_default().lines().map(str::trim);
            for line in code.filter(|it| !it.starts_with("//")) {
                let pattern = line.split_once("=>").map(|it| it.0).filter(|it| it.contains('['));
                let literals = |text: &str| {
                    Vec::from_iter(text.split('"').skip(1).step_by(2).map(str::to_owned))
                };
                served.extend(
                    literals(pattern.unwrap_or_default())
                        .into_iter()
                        .filter(|it| it.to_lowercase() == *it),
                );
                if ["master", "agent"].contains(role) || line.contains("\"/ui") {
                    served.extend(
                        literals(line)
                            .into_iter()
                            .filter(|it| it.starts_with('/') && !it.contains('{')),
                    );
                }
            }
        }
        let described = read(&format!("docs/openapi/{role}.yaml"));
        let paths = described.lines().filter_map(|it| it.strip_prefix("  /"));
        served.extend(paths.flat_map(|it| it.split(['{', '}']).step_by(2)).map(str::to_owned));
        for number in 1..200 {
            let call = match *role {
                "master" => {
                    v1::master::call::Type::try_from(number).map(|it| it.as_str_name()).ok()
                }
                "agent" => v1::agent::call::Type::try_from(number).map(|it| it.as_str_name()).ok(),
                _ => None,
            };
            served.extend(call.map(str::to_owned));
        }
        if *role == "master" {
            served.extend(meros_objects::kinds::ALL.iter().map(|kind| kind.plural.to_owned()));
        }
        served.retain(|it| !words(it).all(|word| known.contains(word)));
        unknown.extend(served.iter().map(|it| format!("routes.txt lacks '{it}' of the {role}")));
    }
    unknown
}

struct SecuredRoles {
    /// In the order of [`ROUTERS`].
    roles: [Role; 4],
    key: Assertions,
    /// The tokens of the viewer and the stranger.
    tokens: [String; 2],
    home: Home,
}

impl SecuredRoles {
    async fn start() -> Self {
        let home = Home::new();
        let mut master = start(&home, "master", "master", "--init").await;
        let server = master.process.says("    meros master --join ").await;
        let join = master.process.says("    meros agent --join ").await;
        let more = format!("--join {join} --resources cpus:4;mem:2048;disk:4096");
        let agent = start(&home, "agent", "agent", &more).await;
        admin(&home, &master, "namespace create shop --allow host").await;
        admin(&home, &master, "namespace create blog --allow host").await;
        let framework = async |name: &str| {
            let token =
                admin(&home, &master, &format!("token create {name} --policy system-framework"))
                    .await;
            let (at, file) = (master.address(), home.write(&format!("{name}.token"), token));
            let more = format!(
                "--master {at} --join {server} --mesos-authentication-principal {name} --mesos-authentication-secret-file {file}"
            );
            start(&home, name, name, &more).await
        };
        let (marathon, batch) = (framework("marathon").await, framework("batch").await);
        let tokens = [
            admin(&home, &master, "token create viewer -n shop --policy viewer").await,
            admin(&home, &master, "token create stranger -n blog --policy admin").await,
        ];
        Self {
            roles: [master, agent, marathon, batch],
            key: assertions(&home, "master"),
            tokens,
            home,
        }
    }

    fn role(&self, name: &str) -> (&Role, Audience) {
        let at = ROUTERS.iter().position(|it| it.0 == name).expect("a role");
        let agent = Audience::Agent(self.roles[1].api.address);
        (&self.roles[at], [Audience::Master, agent, Audience::Marathon, Audience::Batch][at])
    }

    async fn send(&self, role: &str, grant: &str, request: &str, body: &Value) -> (u16, String) {
        let (role, audience) = self.role(role);
        let body = if body.is_null() { String::new() } else { body.to_string() };
        send(&role.api, &asserted(&self.key, audience, grant), request, &body).await
    }

    /// Repeats a request until it succeeds with `part` in its answer.
    async fn until(
        &self,
        role: &str,
        grant: &str,
        request: &str,
        body: &Value,
        part: &str,
    ) -> Value {
        let what = format!("{part} for {request}");
        let answer = until(&what, async || {
            let (status, text) = self.send(role, grant, request, body).await;
            if status < 300 && text.contains(part) {
                Ok(text)
            } else {
                Err(format!("{status} {text}"))
            }
        });
        serde_json::from_str(&answer.await).unwrap_or_default()
    }

    /// Deploys an app for each namespace and a job for `shop`. Returns the values of the table's variables.
    async fn fill(&self) -> Vec<(&'static str, String)> {
        let app = |id, word| {
            let port = json!({"port": 0, "labels": {"VIP_0": format!("/{word}:80")}});
            json!({"id": id, "cmd": format!("echo {word}; sleep 600"), "cpus": 0.1, "mem": 32, "portDefinitions": [port]})
        };
        let shop = app("/shop/web", MARK);
        self.until("marathon", "deployer:shop", "PUT /v2/apps/shop/web", &shop, "").await;
        self.until(
            "marathon",
            "admin:blog",
            "PUT /v2/apps/blog/web",
            &app("/blog/web", "open"),
            "",
        )
        .await;
        // It never fits, so there is a deployment, a queue and demand.
        let mut waiting = app("/shop/waiting", MARK);
        waiting["cpus"] = 100.into();
        waiting["portDefinitions"][0]["labels"]["VIP_0"] = format!("/{MARK}:81").into();
        self.until("marathon", "deployer:shop", "PUT /v2/apps/shop/waiting", &waiting, "").await;
        let job = json!({"task": {"cmd": format!("echo {MARK}"), "cpus": 100}});
        self.until("batch", "deployer:shop", "PUT /v1/batch/jobs/shop.report", &job, "").await;
        let run = self
            .until(
                "batch",
                "deployer:shop",
                "POST /v1/batch/jobs/shop.report/runs",
                &Value::Null,
                "",
            )
            .await;
        let get = async |role, grant, path: &str, part| {
            self.until(role, grant, &format!("GET {path}"), &Value::Null, part).await
        };
        get("master", "admin:blog", "/tasks", "TASK_RUNNING").await;
        let task = &get("master", "viewer:shop", "/tasks", "TASK_RUNNING").await["tasks"][0];
        let (id, framework) = (text(&task["id"]), text(&task["framework_id"]));
        let sandbox = format!("/framework/{framework}/executor/{id}/latest");
        get("agent", "viewer:shop", &format!("/files/read?offset=0&path={sandbox}/stdout"), MARK)
            .await;
        get("master", "viewer:shop", "/services", MARK).await;
        let container = get("agent", "viewer:shop", "/containers", id).await;
        let deployments = get("marathon", "viewer:shop", "/v2/deployments", "/shop/waiting").await;
        let deployment =
            list(&deployments).iter().find(|it| it["affectedApps"][0] == "/shop/waiting");
        let version = get("marathon", "viewer:shop", "/v2/apps/shop/web/versions", "").await;
        vec![
            ("$TASK", id.to_owned()),
            ("$FRAMEWORK", framework.to_owned()),
            ("$AGENT", text(&task["slave_id"]).to_owned()),
            ("$SANDBOX", sandbox),
            ("$CONTAINER", text(&container[0]["container_id"]).to_owned()),
            ("$DEPLOYMENT", text(&deployment.expect("it waits")["id"]).to_owned()),
            ("$VERSION", text(&version["versions"][0]).to_owned()),
            ("$RUN", run["id"].to_string().replace('"', "")),
        ]
    }

    /// The statuses of the three callers, and whether the stranger has learned something.
    async fn call(&self, name: &str, request: &str, body: &str) -> ([u16; 3], Option<String>) {
        let (role, audience) = self.role(name);
        let credential = |at: usize, grant| match audience {
            Audience::Master => format!("Bearer {}", self.tokens[at]),
            _ => asserted(&self.key, audience, grant),
        };
        let anonymous = open(&role.api, "", request, body).await.status;
        let viewer = open(&role.api, &credential(0, "viewer:shop"), request, body).await.status;
        let mut stranger = open(&role.api, &credential(1, "admin:blog"), request, body).await;
        let mut seen = String::new();
        // Streams don't end. A slow one is only checked less.
        while let Ok(Ok(Some(chunk))) =
            tokio::time::timeout(Duration::from_millis(300), stranger.chunk()).await
        {
            seen += &String::from_utf8_lossy(&chunk);
        }
        let was_named = request.contains("shop") || body.contains("shop");
        let found = seen.find(MARK).or(seen.find("shop").filter(|_| !was_named));
        let leak = found.map(|at| {
            seen[seen.floor_char_boundary(at.saturating_sub(80))..].chars().take(160).collect()
        });
        ([anonymous, viewer, stranger.status].map(|it| it.as_u16()), leak)
    }

    async fn check(&self, routes: &[Route], variables: &[(&str, String)]) -> Vec<String> {
        let filled = |text: &str| {
            variables.iter().fold(text.to_owned(), |text, (name, it)| text.replace(name, it))
        };
        let (mut faults, mut probed) = (Vec::new(), BTreeSet::new());
        for Route { role, statuses, method, path, body } in routes {
            let (found, leak) =
                self.call(role, &format!("{method} {}", filled(path)), &filled(body)).await;
            let found = found.map(|it| it.to_string()).join(" ");
            if found != *statuses || leak.is_some() {
                faults.push(format!(
                    "{role}: {found} {method} {path} {body} | expected {statuses} {leak:?}"
                ));
            }
            let is_listed = |method: &str| {
                routes
                    .iter()
                    .any(|it| (&it.role, bare(&it.path), &*it.method) == (role, bare(path), method))
            };
            // What is in `blog` is the stranger's own.
            let is_closed = statuses.starts_with("401")
                && !path.contains("blog")
                && probed.insert((role, path));
            for other in ["GET", "POST", "PUT", "PATCH", "DELETE"]
                .iter()
                .filter(|it| is_closed && !is_listed(it))
            {
                let (found, leak) = self.call(role, &format!("{other} {}", filled(path)), "").await;
                if found[0] != 401 || found.iter().any(|it| *it < 400) || leak.is_some() {
                    faults.push(format!(
                        "{role}: {found:?} for {other} {path}, which routes.txt lacks {leak:?}"
                    ));
                }
            }
        }
        faults
    }

    /// What members may do beyond reading, and where that ends.
    async fn check_members(&self, container: &str) {
        for (role, status) in [("*", 422), ("blog", 422), ("shop", 201)] {
            let app = json!({"id": "/shop/other", "cmd": "true", "instances": 0, "role": role});
            assert_eq!(
                self.send("marathon", "deployer:shop", "POST /v2/apps", &app).await.0,
                status,
                "{role}"
            );
        }
        // An app that is older than its namespace has another role.
        let mut old = json!({"id": "/team/old", "cmd": "true", "instances": 0});
        assert_eq!(self.send("marathon", "cluster-admin", "POST /v2/apps", &old).await.0, 201);
        let team = json!({"spec": {"privileges": ["host"], "adopt": true}});
        self.until("master", "cluster-admin", "PUT /objects/namespaces/team", &team, "").await;
        old["cmd"] = "false".into();
        let (status, text) =
            self.send("marathon", "deployer:team", "PATCH /v2/apps/team/old", &old).await;
        assert!(status == 403 && text.contains("for the role '*'"), "{text}");
        let id = json!({"value": "session", "parent": {"value": container}});
        let session = json!({"container_id": id, "command": {"value": "echo entered"}});
        let mut exec = json!({"type": "LAUNCH_NESTED_CONTAINER_SESSION", "launch_nested_container_session": session});
        let (status, output) = self.send("agent", "deployer:shop", "POST /api/v1", &exec).await;
        assert!(status == 200 && output.contains("STDOUT"), "{output}");
        exec["launch_nested_container_session"]["command"]["user"] = "nobody".into();
        let (status, output) = self.send("agent", "deployer:shop", "POST /api/v1", &exec).await;
        assert!(status == 403 && output.contains("another user of the host"), "{output}");

        let master = &self.roles[0];
        let secret =
            admin(&self.home, master, "token create spark -n shop --policy framework").await;
        let credential = Credential { principal: "shop/spark".into(), secret };
        for (role, event) in
            [("blog", "missing right register_frameworks"), ("shop/batch", "SUBSCRIBED")]
        {
            let info = json!({"user": "", "name": "spark", "role": role});
            let call =
                json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}}).to_string();
            let mut events =
                open(&master.api, &credential.basic(), "POST /api/v1/scheduler", &call).await;
            let first = events.chunk().await.expect("it is readable").expect("an event");
            assert!(String::from_utf8_lossy(&first).contains(event), "{first:?}");
        }
        for (namespace, credential, is_open) in [
            ("shop.spark", Some(&credential), true),
            ("blog", Some(&credential), false),
            ("shop.spark", None, false),
        ] {
            let store =
                Masters::new(&[master.address()], namespace, credential).expect("an address");
            let read = store.get("a").await;
            assert_eq!(read.is_ok(), is_open, "{namespace}: {read:?}");
        }
    }

    /// Assertions hold only at their audience, and only from masters. Tokens hold only at masters.
    async fn check_credentials(&self) {
        let of_agent = assertions(&self.home, "agent");
        for (name, _) in ROUTERS {
            let (role, audience) = self.role(name);
            let other = Audience::Agent(self.roles[0].api.address);
            let token = (*name != "master").then(|| format!("Bearer {}", self.tokens[0]));
            let refused = [
                asserted(&self.key, other, "cluster-admin"),
                asserted(&of_agent, audience, "cluster-admin"),
            ];
            for credential in refused.into_iter().chain(token) {
                assert_eq!(send(&role.api, &credential, "GET /metrics", "").await.0, 401, "{name}");
            }
            assert_eq!(
                self.send(name, "cluster-viewer", "GET /metrics", &Value::Null).await.0,
                200,
                "{name}"
            );
            let audit =
                fs::read_to_string(self.home.join(&format!("{name}.audit"))).expect("a log");
            assert!(audit.contains(r#""principal":null,"address":"127.0.0.1","method":"GET","uri":"/metrics","status":401"#), "{audit}");
        }
        let (identity, master, marathon) = (
            self.home.join("master/identity.pem"),
            self.roles[0].address(),
            self.roles[2].address(),
        );
        let line = [
            "logs",
            "/shop/web",
            "--identity",
            &identity,
            "--master",
            &master,
            "--marathon",
            &marathon,
        ];
        let logs = Process::run(&self.home, &line).await;
        assert!(logs.stdout.contains(MARK), "{}", logs.stderr);
    }
}

#[tokio::test]
async fn no_route_is_open_to_strangers_and_viewers_change_nothing() {
    let cluster = SecuredRoles::start().await;
    let variables = cluster.fill().await;
    cluster.check_credentials().await;
    let routes = table();
    let faults = [unknown(&routes), cluster.check(&routes, &variables).await].concat();
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    let container = variables.iter().find(|it| it.0 == "$CONTAINER").expect("it is one of them");
    cluster.check_members(&container.1).await;
    for role in cluster.roles.into_iter().rev() {
        role.stop_allowing(&["missing right register_frameworks"]).await;
    }
}
