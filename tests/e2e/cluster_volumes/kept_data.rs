//! Data that no definition places: in the `VOLUME` of an image, and in Docker's volume of an earlier Compose project.

use std::fs;
use std::path::{Path, PathBuf};

use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::images::{docker, in_image, with_docker};
use super::{empty_trash, kill, status};
use crate::app_waiting::check;
use crate::cluster::{AWAY, Roles, registered};
use crate::http::text;
use crate::marathon::{deploy, running};
use crate::scheduler::Scheduler;
use crate::secret_tasks::{framework, launch, prints, run};

fn folders(roles: &Roles) -> Vec<PathBuf> {
    let all = fs::read_dir(roles.home.path().join("agent-1/image-volumes-v1"));
    all.into_iter().flatten().flatten().map(|it| it.path()).collect()
}

fn with_label(kind: &str, label: &str, script: &str) -> Value {
    let mut task = in_image(kind, "redis", script, &[]);
    task["labels"] = json!({"labels": [{"key": "MEROS_IMAGE_VOLUMES", "value": label}]});
    task["kill_policy"] = json!({"grace_period": {"nanoseconds": 0}});
    task
}

#[tokio::test]
async fn postgres_without_a_named_volume_has_its_table_after_a_crash() {
    let Some((mut roles, socket)) = with_docker(&["--anonymous-exec"]).await else { return };
    let flags =
        ["--anonymous-exec", "--containerizers", "mesos,docker", "--docker-socket", &socket];
    roles.agents.push(roles.agent(2, &flags).await);
    let (images, image) =
        (std::env::var("MEROS_TEST_IMAGES").expect("it is set"), roles.home.join("postgres.tar"));
    fs::copy(Path::new(&images).join("postgres.tar"), &image).expect("it is there");
    docker(&socket, &["load", "--input", &image]).expect("the daemon takes it");
    let marathon = roles.marathon().await;
    for kind in ["MESOS", "DOCKER"] {
        let id = kind.to_lowercase();
        let exec = async |line: &str| {
            roles.run(&marathon.address(), &format!("exec {id} {line}")).ended().await
        };
        let sql = async |query: &str| {
            let line = format!("psql -h 127.0.0.1 -U postgres -tAc {}", query.replace(' ', "\t"));
            until(query, async || {
                let ended = exec(&line).await;
                if ended.code == Some(0) { Ok(ended.stdout) } else { Err(ended.stderr) }
            })
            .await
        };
        let app = json!({
            "id": id, "mem": 256, "env": {"POSTGRES_PASSWORD": "example", "PGPASSWORD": "example"},
            "container": {"type": kind, "docker": {"image": "postgres"}, "portMappings": []},
            "networks": [{"mode": "container/bridge"}], "labels": {"MEROS_STATELESS": "true"},
        });
        deploy(&marathon.api, &app).await;
        sql("create table t as select 42").await;
        let first = running(&marathon.api, &id, 1).await.remove(0);
        exec("kill -QUIT 1").await;
        until("the next task", async || {
            let next = running(&marathon.api, &id, 1).await.remove(0);
            if next["id"] == first["id"] { Err(next) } else { Ok(()) }
        })
        .await;
        assert_eq!(sql("table t").await, "42\n", "{kind}");
    }
    let all =
        docker(&socket, &["ps", "--no-trunc", "--format", "{{.Mounts}}"]).expect("it answers");
    let own = all.lines().find(|it| it.contains(&roles.home.join(""))).expect("it runs");
    let volume = own.split(',').find(|it| it.starts_with("meros-")).expect("it has one");
    marathon.stop().await;
    roles.stop().await;
    assert_eq!(docker(&socket, &["volume", "inspect", volume]), None, "its agent has left");
}

#[tokio::test]
async fn the_state_of_a_removed_app_comes_back_from_the_trash_in_both_runtimes() {
    let Some((roles, socket)) = with_docker(&["--anonymous-exec"]).await else { return };
    docker(&socket, &["load", "--input", &roles.home.join("redis.tar")])
        .expect("the daemon takes it");
    let marathon = roles.marathon().await;
    let succeeds = async |line: &str| {
        until(line, async || {
            let ended = roles.run(&marathon.address(), line).ended().await;
            if ended.code == Some(0) { Ok(ended.stdout) } else { Err(ended.stderr) }
        })
        .await
    };
    for (id, kind) in [("own", "MESOS"), ("daemon", "DOCKER")] {
        let mut app = json!({
            "id": id, "cmd": "exec sleep 999", "taskKillGracePeriodSeconds": 0,
            "container": {"type": kind, "docker": {"image": "redis"}},
        });
        deploy(&marathon.api, &app).await;
        succeeds(&format!("exec {id} touch /data/order")).await;
        succeeds(&format!("app remove {id} --yes")).await;
        succeeds(&format!("volume reinstate image-{id}-data")).await;
        let external = json!({"name": format!("image-{id}-data"), "provider": "meros"});
        app["container"]["volumes"] =
            json!([{"containerPath": "/data", "mode": "RW", "external": external}]);
        deploy(&marathon.api, &app).await;
        assert_eq!(succeeds(&format!("exec {id} ls /data")).await, "order\n", "{kind}");
        succeeds(&format!("app remove {id} --yes")).await;
        succeeds(&format!("volume remove image-{id}-data --yes")).await;
    }

    let pod = |name: &str| {
        json!({"id": "/pod", "containers": [{
            "name": name, "resources": {"cpus": 0.1, "mem": 64}, "image": {"kind": "DOCKER", "id": "redis"},
            "exec": {"command": {"shell": "exec sleep 999"}}, "lifecycle": {"killGracePeriodSeconds": 0},
        }]})
    };
    marathon.api.post("/v2/pods", &pod("db")).await.expect(201);
    succeeds("exec pod touch /data/order").await;
    let renamed = marathon.api.put("/v2/pods/pod?force=true", &pod("other")).await;
    assert!(renamed.status == 422 && renamed.text.contains("container name db"), "{renamed:?}");
    succeeds("pod remove pod --yes").await;
    succeeds("volume reinstate image-db-data").await;
    succeeds("volume remove image-db-data --yes").await;
    empty_trash(&roles.master.api).await;
    marathon.stop().await;
    roles.stop().await;
}

#[tokio::test]
async fn only_a_successor_gets_the_volumes_of_an_image_and_they_are_deleted_without_one() {
    let Some((mut roles, socket)) = with_docker(&[]).await else { return };
    let address = roles.master.api.address;
    docker(&socket, &["load", "--input", &roles.home.join("redis.tar")])
        .expect("the daemon takes it");
    let mut scheduler = Scheduler::subscribe(address, framework("*")).await;
    let (kinds, is_empty) = (["MESOS", "DOCKER"], "[ ! -e /data/file ]");
    for kind in kinds {
        let first = with_label(kind, kind, "stat -c %u /data >/data/file");
        run(&mut scheduler, &format!("first-{kind}"), first, "TASK_FINISHED").await;
        run(
            &mut scheduler,
            &format!("other-{kind}"),
            with_label(kind, "other", is_empty),
            "TASK_FINISHED",
        )
        .await;
        let script = "while cat /data/file; do sleep 1; done";
        launch(&mut scheduler, kind, with_label(kind, kind, script), false).await;
        let labels = scheduler.status_of("TASK_RUNNING").await["labels"].to_string();
        assert!(labels.contains("MEROS_IMAGE_VOLUMES"), "{labels}");
        prints(&roles.home, kind, "999").await;
    }
    let away = scheduler.disconnect();
    let mut stranger = Scheduler::subscribe(address, framework("*")).await;
    run(&mut stranger, "stranger", with_label("MESOS", "MESOS", is_empty), "TASK_FINISHED").await;
    drop(stranger);
    let volumes =
        folders(&roles).into_iter().flat_map(|it| meros_images::VolumeFolder(it).docker_volumes());
    let volumes = Vec::from_iter(volumes.flatten());
    let existing =
        || volumes.iter().filter_map(|it| docker(&socket, &["volume", "inspect", it])).count();
    assert_eq!(existing(), 2);

    let mut agent = roles.agents.remove(0);
    agent.process.signal(Signal::KILL);
    agent.process.ended().await;
    registered(&roles.master.api, 0).await;
    let flags = [
        "--gc-delay=1secs",
        "--docker-remove-delay=0secs",
        "--containerizers",
        "mesos,docker",
        "--docker-socket",
        &socket,
    ];
    roles.agents.push(roles.agent(1, &flags).await);
    let are_left = async |count| {
        until("the deletion", async || {
            (folders(&roles).len() == count).then_some(()).ok_or(format!("{:?}", folders(&roles)))
        })
        .await;
    };
    are_left(2).await;
    let mut scheduler = away.resubscribe(address, &framework("*")).await;
    for kind in kinds {
        let refusal = run(
            &mut scheduler,
            &format!("twin-{kind}"),
            with_label(kind, kind, "true"),
            "TASK_FAILED",
        )
        .await;
        assert!(refusal.contains("still has the same label"), "{refusal}");
        scheduler.accepted(kill(kind)).await;
        scheduler.status_of("TASK_KILLED").await;
    }
    are_left(0).await;
    assert_eq!(existing(), 0);
    roles.agents.remove(0).stop_allowing(AWAY).await;
    roles.stop_allowing(AWAY).await;
}

#[tokio::test]
async fn a_project_starts_on_the_agent_whose_daemon_has_its_volume() {
    let Some((mut roles, socket)) = with_docker(&[]).await else { return };
    roles.agents.push(roles.agent(2, &["--containerizers", "mesos"]).await);
    roles.agents.push(
        roles
            .agent(
                3,
                &[
                    "--docker-remove-delay=0secs",
                    "--containerizers",
                    "mesos,docker",
                    "--docker-socket",
                    &socket,
                ],
            )
            .await,
    );
    let (master, marathon) = (&roles.master.api, roles.marathon().await);
    registered(master, 3).await;
    let project = format!("old{}", master.address.port());
    let name = format!("{project}_data");
    docker(
        &socket,
        &[
            "run",
            "--rm",
            "-v",
            &format!("{name}:/data"),
            "busybox",
            "sh",
            "-c",
            "echo old >/data/file",
        ],
    )
    .expect("it runs");
    let service = json!({
        "image": "busybox", "network_mode": "host", "stop_grace_period": "0s", "restart": "always",
        "command": ["sh", "-c", "cat /data/file; sleep 600"], "volumes": ["data:/data"],
    });
    let file = roles.home.write(
        "compose.yaml",
        json!({"name": project, "services": {"db": service}, "volumes": {"data": {}}}),
    );
    let compose = async |line: &str| {
        roles.run(&marathon.address(), &format!("compose {line} {file}")).ended().await
    };

    let change = format!("take over Docker's volume {name} on agent");
    check(&compose("up --dry-run").await, 0, &[&change]);
    check(&compose("up --volumes-on nobody").await, 1, &["there is no agent nobody"]);
    assert_eq!(master.get("/objects/volumes").await, json!([]));
    check(&compose("up --volumes-on 127.0.0.3").await, 0, &[&change]);
    assert_eq!(status(master, &name).await["agent"]["hostname"], "127.0.0.3");
    let task = running(&marathon.api, &format!("{project}/db"), 1).await.remove(0);
    prints(&roles.home, text(&task["id"]), "old").await;
    assert!(!compose("up").await.stdout.contains(&change));
    check(&compose("down --volumes").await, 0, &[]);
    empty_trash(master).await;
    marathon.stop().await;
    roles.stop().await;
}
