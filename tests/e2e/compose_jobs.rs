//! Services of Compose files that end, and the commands that take services' names.

use std::fs;

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::cluster::Dev;
use crate::compose::home_with_busybox;
use crate::home::Home;
use crate::http::Api;
use crate::marathon::{ids, running};
use crate::process::{Ended, Process};

struct Project {
    dev: Dev,
    batch: Api,
}

impl Project {
    /// `docker` is a daemon's address.
    async fn start(home: Home, docker: &str) -> Self {
        let line = "dev --no-networks --agents 1 --master-port 0 --marathon-port 0 --batch-port 0";
        let mut process = Process::start_with(
            &home,
            &Vec::from_iter(line.split(' ')),
            &[("DOCKER_HOST", docker)],
        );
        let master = Api::at(&process.says("master    ").await);
        let marathon = Api::at(&process.says("marathon  ").await);
        let batch = Api::at(&process.says("batch     ").await);
        let agents = vec![Api::at(&process.says("agent 1   ").await)];
        let project = Self { dev: Dev { process, master, marathon, agents, home }, batch };
        project.dev.is_whole().await;
        let url = format!("http://{}/v1/batch/jobs", project.batch.address);
        until("the batch framework", async || {
            let answer = project.batch.http.get(&url).await;
            if answer.is_ok_and(|it| it.status.is_success()) { Ok(()) } else { Err("no leader") }
        })
        .await;
        fs::create_dir(project.dev.home.join("out")).unwrap();
        project
    }

    async fn without_docker() -> Option<Self> {
        let home = home_with_busybox()?;
        let missing = format!("unix://{}", home.join("no.sock"));
        Some(Self::start(home, &missing).await)
    }

    /// Each service has a script, which can write to `/out`, and further keys.
    fn write(&self, services: &[(&str, &str, Value)]) {
        let service = |(name, script, keys): &(&str, &str, Value)| {
            let mut service = json!({
                "image": "busybox", "network_mode": "host", "stop_grace_period": "0s",
                "command": ["sh", "-c", script], "volumes": [format!("{}:/out", self.dev.home.join("out"))],
            });
            service.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
            ((*name).to_owned(), service)
        };
        let services = Value::from_iter(services.iter().map(service));
        self.dev.home.write("compose.yaml", json!({"name": "shop", "services": services}));
    }

    async fn run(&self, line: &str) -> Ended {
        let [master, marathon, batch] =
            [&self.dev.master, &self.dev.marathon, &self.batch].map(|it| it.address.to_string());
        let variables =
            [("MEROS_MASTER", &*master), ("MEROS_MARATHON", &marathon), ("MEROS_BATCH", &batch)];
        let words = Vec::from_iter(["compose"].into_iter().chain(line.split(' ')));
        Process::start_with(&self.dev.home, &words, &variables).ended().await
    }

    /// Checks the exit code, and that the output has `parts` when spaces are collapsed.
    async fn check(&self, line: &str, code: i32, parts: &[&str]) -> String {
        let ended = self.run(line).await;
        let output =
            Vec::from_iter((ended.stdout.clone() + &ended.stderr).split_whitespace()).join(" ");
        let has_all = parts.iter().all(|part| output.contains(part));
        assert!(ended.code == Some(code) && has_all, "{line}: {parts:?}: {ended:?}");
        output
    }

    async fn until_shown(&self, line: &str, part: &str) {
        until(part, async || {
            let ended = self.run(line).await;
            if ended.stdout.contains(part) { Ok(()) } else { Err(format!("{ended:?}")) }
        })
        .await;
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dev.home.join(&format!("out/{name}"))).unwrap_or_default()
    }
}

async fn check_migration(project: Project) {
    let write = |migration: &str| {
        let health = json!({"healthcheck": {"test": ["CMD", "test", "-e", "/out/db"], "interval": "1s", "retries": 600}});
        let after = |name: &str, condition| json!({"depends_on": {name: {"condition": condition}}});
        project.write(&[
            ("db", ": > /out/db; exec sleep 600", health),
            ("migrate", migration, after("db", "service_healthy")),
            (
                "web",
                "echo saw $$(cat /out/runs); exec sleep 600",
                after("migrate", "service_completed_successfully"),
            ),
        ]);
    };
    write("printf f >> /out/runs; echo no such table >&2; exit 3");
    project
        .check(
            "up --monitor 0s -d",
            1,
            &["create shop.migrate", "migrate failed", "| no such table"],
        )
        .await;
    project.check("up --monitor 0s", 1, &["migrate failed"]).await;
    let listed = project.check("ps", 0, &["migrate shop.migrate/", "failed"]).await;
    assert!(!listed.contains("web") && project.read("runs") == "ff", "{listed}");

    write("test -e /out/db && printf s >> /out/runs && echo migrated");
    project.check("up --monitor 0s web", 0, &["update shop.migrate", "migrate succeeded"]).await;
    project.until_shown("logs web", "| saw ffs\n").await;
    project.until_shown("logs", "| migrated\n").await;
    let web = ids(&running(&project.dev.marathon, "shop/web", 1).await);
    project.check("up --monitor 0s", 0, &["no differences", "migrate succeeded earlier"]).await;
    project.check("ls", 0, &["shop 3 running(2), succeeded(1)"]).await;
    assert_eq!(project.read("runs"), "ffs");

    project.check("restart migrate", 0, &["migrate succeeded"]).await;
    assert_eq!(project.check("exec web cat /out/runs", 0, &[]).await, "ffss");
    assert_eq!(project.check("exec -w /out web cat runs", 0, &[]).await, "ffss");
    assert_eq!(project.check("exec -T -e A=b web sh -c echo\t$A", 0, &[]).await, "b");
    project.check("exec -w /nowhere web true", 126, &["/nowhere"]).await;
    assert_eq!(ids(&running(&project.dev.marathon, "shop/web", 1).await), web);

    project.check("down", 0, &["remove shop.migrate", "remove /shop/web"]).await;
    assert_eq!(project.batch.get("/v1/batch/jobs").await["jobs"], json!([]));
    project.check("ls", 0, &["no projects"]).await;
    project.dev.stop().await;
}

#[tokio::test]
async fn a_migration_runs_once_between_its_database_and_its_dependents_without_docker() {
    let Some(project) = Project::without_docker().await else { return };
    check_migration(project).await;
}

#[tokio::test]
async fn a_migration_runs_once_between_its_database_and_its_dependents_with_docker() {
    let Some(socket) = std::env::var("MEROS_TEST_DOCKER").ok().filter(|it| !it.is_empty()) else {
        return eprintln!("skipped: MEROS_TEST_DOCKER names no daemon's socket");
    };
    check_migration(Project::start(Home::new(), &format!("unix://{socket}")).await).await;
}

#[tokio::test]
async fn seeds_run_once_and_commands_take_the_names_of_services() {
    let Some(project) = Project::without_docker().await else { return };
    let write = |policy: &str| {
        project.write(&[
            ("plain", "printf x >> /out/plain", json!({})),
            ("seed", "printf x >> /out/seed", json!({"restart": policy})),
            (
                "web",
                "exec sleep 600",
                json!({"pre_start": [{"command": ["sh", "-c", "printf x >> /out/step"]}]}),
            ),
        ]);
    };
    write("no");
    let checked = project.run("config -q").await;
    assert_eq!((checked.code, &*checked.stdout), (Some(0), ""));
    // A folder of sources doesn't hide its service.
    fs::create_dir(project.dev.home.join("web")).unwrap();
    project.check("up --monitor 0s web", 0, &["create /shop/web"]).await;
    project.check("ls", 0, &["shop 2 running(1), succeeded(1)"]).await;
    let first = ids(&running(&project.dev.marathon, "shop/web", 1).await);
    assert_eq!([project.check("ps -q web", 0, &[]).await], *first);
    project.check("up --monitor 0s --wait", 0, &["seed succeeded"]).await;
    project.until_shown("ps plain", "completed").await;
    project.check("up --monitor 0s", 0, &["no differences"]).await;
    project.check("restart --monitor 0s", 0, &[]).await;
    assert_ne!(ids(&running(&project.dev.marathon, "shop/web", 1).await), first);
    project.check("restart --monitor 0s web", 0, &[]).await;
    assert_eq!(["plain", "seed", "step"].map(|it| project.read(it)), ["x"; 3]);

    project.check("exec web sh -c exit\t7", 7, &[]).await;
    project.check("exec plain true", 1, &["plain has no running task"]).await;
    project.check("exec --index 2 web true", 1, &["only 1"]).await;
    project.check("logs wbe", 1, &["has no service \"wbe\""]).await;

    // As an app, it takes the place of its job.
    write("on-failure");
    project.check("up --monitor 0s seed", 0, &["remove shop.seed", "create /shop/seed"]).await;
    project.until_shown("ls", "completed(2), running(1)").await;
    project.check("down web", 0, &["remove /shop/web", "remove shop.web-pre-start-1"]).await;
    project.check("ls", 0, &["shop 2 completed(2)"]).await;
    project.check("down", 0, &[]).await;
    project.dev.stop().await;
}

#[tokio::test]
async fn an_unhealthy_service_keeps_running_and_fails_up_until_its_file_is_repaired() {
    let Some(project) = Project::without_docker().await else { return };
    let write = |test: &str, retries: u32| {
        let check = json!({"healthcheck": {"test": test, "interval": "1s", "retries": retries}});
        project.write(&[("web", "exec sleep 600", check)]);
    };
    write("printf x >> /out/checks; exit 1", 1);
    project.check("up", 1, &["web is unhealthy"]).await;
    let (first, checks) =
        (ids(&running(&project.dev.marathon, "shop/web", 1).await), project.read("checks"));
    until("more checks", async || {
        let now = project.read("checks");
        if now.len() > checks.len() + 1 { Ok(()) } else { Err(now) }
    })
    .await;
    assert_eq!(ids(&running(&project.dev.marathon, "shop/web", 1).await), first);
    write("exit 0", 600);
    project.check("up -d", 0, &["under way"]).await;
    project.until_shown("ps", " healthy").await;
    project.check("down", 0, &[]).await;
    project.dev.stop().await;
}

#[tokio::test]
async fn a_service_has_longer_to_stop_than_an_app() {
    let Some(project) = Project::without_docker().await else { return };
    let script =
        "trap 'sleep 3.5; printf saved >> /out/db; exit' TERM; echo ready; sleep 600 & wait";
    project.write(&[("db", script, json!({"stop_grace_period": null}))]);
    project.check("up --monitor 0s", 0, &[]).await;
    project.until_shown("logs", "ready").await;
    project.check("down", 0, &[]).await;
    assert_eq!(project.read("db"), "saved");
    project.dev.stop().await;
}

#[tokio::test]
async fn a_service_without_a_restart_policy_stays_failed_until_the_next_up() {
    let Some(project) = Project::without_docker().await else { return };
    let script = "printf x >> /out/runs; test -e /out/well && exec sleep 600";
    project.write(&[("worker", script, json!({}))]);
    project.check("up --monitor 1h", 1, &[]).await;
    project.until_shown("ps", "failed").await;
    assert_eq!(project.read("runs"), "x");
    project.dev.home.write("out/well", "");
    project.check("up --detach", 0, &["no differences"]).await;
    running(&project.dev.marathon, "shop/worker", 1).await;
    project.dev.stop().await;
}

#[tokio::test]
async fn a_service_that_fails_again_keeps_no_change_from_the_others() {
    let Some(project) = Project::without_docker().await else { return };
    let bad = ("bad", "test -e /out/well && exec sleep 600", json!({"restart": "on-failure:1"}));
    let web = |script| ("web", script, json!({"restart": "always", "stop_grace_period": "0s"}));
    project.write(&[bad.clone(), web("exec sleep 600")]);
    project.check("up --monitor 1h", 1, &[]).await;
    project.until_shown("ps", "failed").await;
    project.write(&[bad, web("exec sleep 601")]);
    project.check("up --monitor 1h", 1, &[]).await;
    let stored = project.dev.marathon.get("/v2/apps/shop/web").await.to_string();
    assert!(stored.contains("sleep 601"), "{stored}");
    project.until_shown("ps", "failed").await;
    project.dev.home.write("out/well", "");
    project.check("up", 0, &[]).await;
    running(&project.dev.marathon, "shop/bad", 1).await;
    project.dev.stop().await;
}

#[tokio::test]
async fn marathons_address_is_enough_for_volumes_and_jobs() {
    let home = Home::new();
    let no_docker = format!("unix://{}", home.join("no.sock"));
    let project = Project::start(home, &no_docker).await;
    let (home, marathon) = (&project.dev.home, project.dev.marathon.address.to_string());
    let db = json!({"image": "busybox", "volumes": ["data:/data"], "deploy": {"replicas": 0}});
    let once = json!({"image": "busybox", "deploy": {"mode": "replicated-job"}});
    let up = async |services: Value, more: &[&str]| {
        let file = json!({"name": "shop", "services": services, "volumes": {"data": {}}});
        home.write("compose.yaml", file);
        let ended =
            Process::run(home, &[&["compose", "up", "--marathon", &marathon], more].concat()).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
        ended
    };
    let planned = up(json!({"db": db, "once": once}), &["--dry-run"]).await;
    assert!(
        planned.stdout.contains("shop.once") && !planned.stderr.contains("master"),
        "{planned:?}"
    );

    // A user may have no way to the masters.
    let warned =
        up(json!({"db": db}), &["--master", "127.0.0.1:0", "--batch", "127.0.0.1:0"]).await;
    assert!(warned.stderr.contains("no agent is searched for Docker volumes"), "{warned:?}");
    let listed = &project.dev.marathon.get("/v2/apps").await["apps"][0];
    assert_eq!((&listed["id"], &listed["resourceLimits"]), (&json!("/shop/db"), &Value::Null));
    assert!(up(json!({"db": db}), &[]).await.stdout.contains("no differences"));
    project.dev.stop().await;
}
