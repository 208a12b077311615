//! Secrets and configs in apps, pods, jobs and Compose files.

use std::fs;
use std::path::Path;

use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::app_waiting::check;
use crate::cluster::{Role, Roles, registered};
use crate::compose::home_with_busybox;
use crate::http::{Api, list, text};
use crate::marathon::{ids, running, tasks};
use crate::process::{Ended, Process};
use crate::secret_tasks::{has_mounts, prints, store};

struct WithFrameworks {
    roles: Roles,
    marathon: Role,
    batch: Role,
}

impl WithFrameworks {
    async fn start(mut roles: Roles) -> Self {
        roles.agents.push(roles.agent(1, &[]).await);
        registered(&roles.master.api, 1).await;
        let line = ["--master", &roles.master.address(), "--work-dir", &roles.home.join("batch")];
        let batch = Role::start(&roles.home, "batch", &line).await;
        Self { marathon: roles.marathon_with(&[]).await, batch, roles }
    }

    /// Runs a command, whose words are split as by a shell.
    async fn meros(&self, line: &str) -> Ended {
        let quoted = line.split('\'').enumerate();
        let words =
            quoted.flat_map(
                |(at, it)| if at % 2 == 1 { vec![it] } else { it.split_whitespace().collect() },
            );
        let [master, marathon, batch] =
            [&self.roles.master, &self.marathon, &self.batch].map(Role::address);
        let docker = self.roles.home.join("");
        let variables = [
            ("MEROS_MASTER", &*master),
            ("MEROS_MARATHON", &marathon),
            ("MEROS_BATCH", &batch),
            ("DOCKER_CONFIG", &docker),
        ];
        Process::start_with(&self.roles.home, &Vec::from_iter(words), &variables).ended().await
    }

    async fn succeeds(&self, line: &str) -> String {
        let ended = self.meros(line).await;
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
        ended.stdout
    }

    async fn says(&self, line: &str, part: &str) {
        until(part, async || {
            let ended = self.meros(line).await;
            let all = ended.stdout + &ended.stderr;
            all.contains(part).then_some(()).ok_or(all)
        })
        .await;
    }

    async fn store(&self, line: &str, value: &str) {
        store(&self.roles.home, &self.roles.master.api, line, value).await;
    }

    /// The id of an app's only task, once that has printed `line`.
    async fn task_that_prints(&self, app: &str, line: &str) -> String {
        let task = ids(&running(&self.marathon.api, app, 1).await).remove(0);
        prints(&self.roles.home, &task, line).await;
        task
    }

    async fn stop(self) {
        self.marathon.stop().await;
        self.batch.stop().await;
        self.roles.stop().await;
    }
}

/// Waits until the app has so many revisions, and no deployment is left.
async fn settled(marathon: &Api, app: &str, count: usize) -> Value {
    until("the end of an update", async || {
        let all = marathon.get(&format!("/v2/revisions/{app}")).await["revisions"].take();
        let is_over =
            list(&all).len() == count && marathon.get("/v2/deployments").await == json!([]);
        if is_over { Ok(all) } else { Err(all) }
    })
    .await
}

#[tokio::test]
async fn postgres_gets_new_passwords_and_returns_from_a_bad_one_across_a_failover() {
    let Some(images) = std::env::var_os("MEROS_TEST_IMAGES").filter(|_| has_mounts()) else {
        return eprintln!("skipped: needs MEROS_TEST_IMAGES");
    };
    let roles = Roles::start(0).await;
    fs::copy(Path::new(&images).join("postgres.tar"), roles.home.join("postgres.tar"))
        .expect("it is there");
    let mut cluster = WithFrameworks::start(roles).await;
    // The check logs in over TCP, where the server asks for the password.
    let login = "PGPASSWORD=$(cat /run/secrets/pw) psql -h $HOST -p $PORT -U postgres -c select";
    let start = "echo host all all all scram-sha-256 >/tmp/hba; exec docker-entrypoint.sh -h $HOST -p $PORT -c hba_file=/tmp/hba";
    let app = json!({
        "id": "/db", "cpus": 0.1, "mem": 256, "taskKillGracePeriodSeconds": 0,
        // Only an empty database takes its password from the file.
        "cmd": start, "labels": {"MEROS_STATELESS": "true"},
        "env": {"POSTGRES_PASSWORD_FILE": "/run/secrets/pw"}, "secrets": {"pw": {"source": "/db/password"}},
        "container": {"type": "MESOS", "docker": {"image": "postgres"}, "volumes": [{"containerPath": "/run/secrets/pw", "secret": "pw"}]},
        "healthChecks": [{"protocol": "COMMAND", "command": {"value": login}, "intervalSeconds": 3, "delaySeconds": 0, "timeoutSeconds": 2, "maxConsecutiveFailures": 0, "gracePeriodSeconds": 600}],
        "rollout": {"onFailure": "rollback", "maxFailureRatio": 0},
    });
    cluster.marathon.api.put("/v2/apps/db", &app).await.expect(201);
    cluster.says("why db", "waits for a secret: there is no secret db.password").await;
    cluster.store("secret create db/password", "one").await;
    settled(&cluster.marathon.api, "db", 1).await;
    cluster.store("secret update db/password", "two").await;
    let revisions = settled(&cluster.marathon.api, "db", 2).await;
    assert!(text(&revisions[0]["diff"]).contains("\"db/password\": 2"), "{revisions}");
    let second = ids(&tasks(&cluster.marathon.api, "db").await);

    // The image refuses to start with an empty line. The next Marathon finds the value.
    cluster.marathon.process.signal(Signal::KILL);
    cluster.marathon.process.ended().await;
    cluster.store("secret update db/password", "\n").await;
    cluster.marathon = cluster.roles.marathon_with(&[]).await;
    cluster.says("app history db", "abandoned").await;
    settled(&cluster.marathon.api, "db", 4).await;
    cluster.marathon.api.put("/v2/apps/db?partialUpdate=false", &app).await.expect(200);
    settled(&cluster.marathon.api, "db", 4).await;
    assert_eq!(ids(&tasks(&cluster.marathon.api, "db").await), second);
    check(&cluster.meros("secret rm db/password").await, 1, &["uses the secret db.password"]);
    cluster.succeeds("app rm db --yes").await;
    cluster.says("secret rm db/password", "is removed").await;
    cluster.stop().await;
}

#[tokio::test]
async fn apps_pods_and_jobs_get_variables_and_files() {
    if !has_mounts() {
        return;
    }
    let cluster = WithFrameworks::start(Roles::start(0).await).await;
    cluster.store("secret create db", "first").await;
    cluster.store("config create motd", "hello").await;
    let script = "trap \"echo again \\$(cat motd)\" HUP; echo $PW $(cat db motd) $(stat -c %a db); while :; do sleep 0.1; done";
    let secrets = "--secret src=db,env=PW --secret db,mode=0400 --config motd,signal=HUP";
    cluster
        .succeeds(&format!(
            "app run --name web --monitor 0s --stop-grace-period 0s {secrets} --cmd '{script}'"
        ))
        .await;
    let first = cluster.task_that_prints("web", "first firsthello 400").await;
    cluster.store("config update motd", "bye").await;
    assert_eq!(cluster.task_that_prints("web", "again bye").await, first);
    cluster.store("secret update db", "second").await;
    settled(&cluster.marathon.api, "web", 2).await;
    cluster.task_that_prints("web", "second secondbye 400").await;
    check(&cluster.meros("app rollback web").await, 1, &["differs only in the values of secrets"]);
    cluster.succeeds("app update web --monitor 0s --config-rm motd").await;
    cluster.task_that_prints("web", "second second 400").await;
    cluster.store("secret update db", "third").await;
    settled(&cluster.marathon.api, "web", 4).await;
    cluster.task_that_prints("web", "third third 400").await;
    cluster.succeeds("app rollback web --monitor 0s").await;
    cluster.task_that_prints("web", "third thirdbye 400").await;
    cluster.succeeds("app update web --monitor 0s --config-rm motd").await;
    cluster.task_that_prints("web", "third third 400").await;
    cluster.says("config rm motd", "is removed").await;

    let exec = json!({"command": {"shell": "echo $A $B $(cat key); exec sleep 600"}});
    let container = json!({
        "name": "main", "resources": {"cpus": 0.1, "mem": 32}, "exec": exec, "environment": {"B": "own"},
        "volumeMounts": [{"name": "key", "mountPath": "key"}],
    });
    let pod = json!({
        "id": "/pod", "secrets": {"s": {"source": "/db"}}, "environment": {"A": {"secret": "s"}, "B": {"secret": "s"}},
        "volumes": [{"name": "key", "secret": "s"}], "containers": [container],
    });
    cluster.marathon.api.post("/v2/pods", &pod).await.expect(201);
    cluster.says("logs pod", "third own third").await;

    let ran = cluster
        .succeeds("job run --secret db --secret src=db,env=PW -- sh -c 'echo $PW $(cat db)'")
        .await;
    assert!(ran.contains("third third"), "{ran}");
    let run = json!({
        "cmd": "echo $A $(cat f)", "cpus": 0.1, "mem": 32, "env": {"A": {"secret": "s"}},
        "volumes": [{"containerPath": "f", "secret": "s"}], "secrets": {"s": {"source": "/late"}},
    });
    cluster.batch.api.post("/v1/jobs", &json!({"id": "report", "run": run})).await.expect(201);
    cluster.batch.api.post("/v1/jobs/report/runs", &json!({})).await.expect(201);
    cluster.says("why report", "there is no secret late").await;
    cluster.store("secret create late", "here").await;
    cluster.says("logs report", "here here").await;
    check(&cluster.meros("secret rm late").await, 1, &["uses the secret late"]);
    cluster.stop().await;
}

#[tokio::test]
async fn a_compose_project_stores_rolls_and_removes_its_values() {
    let Some(images) = home_with_busybox() else { return };
    let roles = Roles::start(0).await;
    fs::copy(images.join("busybox.tar"), roles.home.join("busybox.tar")).expect("it was made");
    let cluster = WithFrameworks::start(roles).await;
    let (home, marathon) = (&cluster.roles.home, &cluster.marathon.api);
    let file = "
name: shop
services:
  web:
    image: busybox
    network_mode: host
    stop_grace_period: 0s
    command: sh -c 'echo $$(cat /run/secrets/pw /etc/outer /page); exec sleep 600'
    secrets: [pw, {source: outer, target: /etc/outer}]
    configs: [page]
secrets: {pw: {file: pw.txt}, outer: {external: true}}
configs: {page: {content: +page}}";
    home.write("compose.yaml", file);
    home.write("pw.txt", "hunter1");
    cluster.store("secret create outer", "+outer").await;
    cluster.succeeds("compose up --monitor 0s").await;
    let first = cluster.task_that_prints("shop/web", "hunter1+outer+page").await;
    assert!(cluster.succeeds("compose up --monitor 0s").await.starts_with("no differences"));
    assert_eq!(ids(&tasks(marathon, "shop/web").await), [first]);
    home.write("pw.txt", "hunter2");
    let said = cluster.succeeds("compose up --monitor 0s").await
        + &marathon.get("/v2/apps").await.to_string();
    assert!(said.contains("secret shop_pw has version 2") && !said.contains("hunter"), "{said}");
    cluster.task_that_prints("shop/web", "hunter2+outer+page").await;
    cluster.succeeds("compose down").await;
    assert_eq!(
        cluster.succeeds("secret ls -q").await + &cluster.succeeds("config ls -q").await,
        "outer\n"
    );

    let (registry, login) = crate::secrets::registry_that_wants_a_login();
    home.write("config.json", json!({"auths": {&registry: {"auth": "YW5uOng="}}}));
    cluster
        .succeeds(&format!(
            "app run -d --name private --network host --with-registry-auth {registry}/a"
        ))
        .await;
    assert_eq!(until("a login", async || login.try_recv()).await, "YW5uOng=");

    // An update that stops first tries the credentials while the old instance still runs.
    let (registry, login) = crate::secrets::registry_that_wants_a_login();
    home.write("config.json", json!({"auths": {&registry: {"auth": "Ym9iOng="}}}));
    let options = "--network host --update-order stop-first --stop-grace-period 0s --monitor 0s";
    cluster.succeeds(&format!("app run --name db {options} busybox sleep 600")).await;
    let before = ids(&tasks(marathon, "db").await);
    let update = format!("app update db --with-registry-auth --image {registry}/mistyped");
    check(&cluster.meros(&update).await, 1, &["mistyped"]);
    assert_eq!(login.try_recv().as_deref(), Ok("Ym9iOng="));
    assert_eq!(ids(&running(marathon, "db", 1).await), before);
    cluster.stop().await;
}
