//! Limits on the disk in both runtimes. tests/production has quotas across hosts, and hosts that run short.

use std::process::Command;

use meros_test_kit::until;
use serde_json::{Value, json};

use super::start;
use crate::app_waiting::check;
use crate::cluster::{AWAY, Role, Roles};
use crate::home::Home;
use crate::http::{list, text};
use crate::marathon::{deploy, ids, sleeper, tasks};

/// An app that writes 3 MiB to each of these files. The image has the `VOLUME` /data.
fn writer(id: &str, kind: &str, files: &str) -> Value {
    let mut app = sleeper(id, 1);
    app["cmd"] = json!(format!(
        "for file in {files}; do head -c 3145728 /dev/zero >> $file; done; exec sleep 600"
    ));
    app["container"] = json!({"type": kind, "docker": {"image": "redis"}});
    (app["backoffSeconds"], app["taskKillGracePeriodSeconds"]) = (json!(600), json!(0));
    app
}

#[tokio::test]
async fn a_cluster_only_warns_while_enforcement_is_off_and_otherwise_evicts() {
    let (Ok(socket), Ok(images)) =
        (std::env::var("MEROS_TEST_DOCKER"), std::env::var("MEROS_TEST_IMAGES"))
    else {
        return eprintln!("skipped: needs MEROS_TEST_DOCKER and MEROS_TEST_IMAGES");
    };
    let load: [&str; 4] =
        [&format!("--host=unix://{socket}"), "load", "-i", &format!("{images}/redis.tar")];
    assert!(Command::new("docker").args(load).output().expect("a client").status.success());
    let flags = format!(
        "--containerizers mesos,docker --docker-socket {socket} --docker-remove-delay 0secs \
         --docker-registry {images} --container-disk-watch-interval 200ms --anonymous-exec"
    );
    let (mut roles, marathon) = start(&Vec::from_iter(flags.split(' '))).await;
    // An agent learns of a change with the answer to its next sample, and would evict until then.
    for (line, shown, logged) in [
        ("quota enforce", "are enforced", "enforces=true"),
        ("quota enforce off", "only warns", "enforces=false"),
    ] {
        check(&roles.run(&marathon.address(), line).ended().await, 0, &[shown]);
        roles.agents[0].process.logs(logged).await;
    }
    let run = async |line: &str| roles.run(&marathon.address(), line).ended().await;
    let fails = async |app: &str, part: &str| {
        until(part, async || {
            let shown = marathon.api.get(&format!("/v2/apps/{app}")).await;
            let failure = &shown["app"]["lastTaskFailure"]["message"];
            if failure.as_str().is_some_and(|it| it.contains(part)) { Ok(()) } else { Err(shown) }
        })
        .await;
    };

    // Only the layer and the image's volume together are above the limit.
    for (id, kind) in [("/built-in", "MESOS"), ("/daemon", "DOCKER")] {
        let mut app = writer(id, kind, "/tmp/a /data/a");
        app["disk"] = json!(5);
        deploy(&marathon.api, &app).await;
    }
    let without_disk = ids(&deploy(&marathon.api, &writer("/free", "DOCKER", "/a /b /c")).await);
    until("both warnings", async || {
        let all = roles.master.api.get("/usage/quotas").await;
        let warnings = list(&all["problems"]).iter().filter(|it| it["state"] == "over limit");
        let names = Vec::from_iter(warnings.map(|it| text(&it["name"]).to_owned()));
        if names == ["/built-in", "/daemon"] { Ok(()) } else { Err(all) }
    })
    .await;
    check(&run("why daemon").await, 0, &["1 of 1 instances are up", "`meros quota enforce on`"]);

    check(&run("quota enforce on").await, 0, &["are enforced"]);
    for app in ["built-in", "daemon"] {
        fails(app, "was evicted: it used 7 MiB of disk").await;
    }

    check(&run("volume create small --size 4m").await, 0, &[]);
    let mut app = writer("/grows", "DOCKER", "/v/a");
    let volume = json!({"name": "small", "provider": "meros"});
    app["container"]["volumes"] =
        json!([{"containerPath": "/v", "mode": "RW", "external": volume}]);
    app["backoffSeconds"] = json!(1);
    deploy(&marathon.api, &app).await;
    until("the volume's size", async || match run("volume ls").await {
        ended if ended.stdout.contains("3.0/4") => Ok(()),
        ended => Err(format!("{ended:?}")),
    })
    .await;
    check(&run("exec grows cat /proc/1/oom_score_adj").await, 0, &["600"]);
    // The eviction may end this command.
    eprintln!("{:?}", run("exec grows cp /v/a /v/b").await);
    fails("grows", "must not grow, and the last such task was evicted: the volume small").await;
    check(&run("volume resize small 99m").await, 0, &[]);
    until("its next start", async || match run("exec grows ls /v/b").await {
        ended if ended.code == Some(0) => Ok(()),
        ended => Err(format!("{ended:?}")),
    })
    .await;

    assert_eq!(ids(&tasks(&marathon.api, "free").await), without_disk);
    marathon.stop().await;
    roles.stop_allowing(AWAY).await;
}

#[tokio::test]
async fn the_agents_of_a_new_cluster_enforce_before_the_first_survey() {
    let home = Home::new();
    let line = ["--work-dir", &home.join("master"), "--usage-interval", "10mins"];
    let master = Role::start(&home, "master", &line).await;
    let mut roles = Roles { agents: Vec::new(), master, home };
    roles.agents.push(roles.agent(1, &[]).await);
    let marker = roles.home.path().join("agent-1/enforces-quotas-v1");
    until("the agent's copy of the policy", async || std::fs::metadata(&marker)).await;
    roles.stop().await;
}
