//! Volumes in the containers of both runtimes.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::{empty_trash, mount, released};
use crate::app_waiting::check;
use crate::cluster::Roles;
use crate::scheduler::Scheduler;
use crate::secret_tasks::{framework, meros, prints, run};

/// A cluster whose agent has both runtimes and the images, and the daemon's socket.
pub(super) async fn with_docker(flags: &[&str]) -> Option<(Roles, String)> {
    let (Ok(socket), Ok(images)) =
        (std::env::var("MEROS_TEST_DOCKER"), std::env::var("MEROS_TEST_IMAGES"))
    else {
        eprintln!("skipped: needs MEROS_TEST_DOCKER and MEROS_TEST_IMAGES");
        return None;
    };
    let mut roles = Roles::start(0).await;
    let own = ["--containerizers", "mesos,docker", "--docker-socket", &socket];
    roles.agents.push(roles.agent(1, &[&own, flags].concat()).await);
    for name in ["busybox.tar", "redis.tar"] {
        fs::copy(Path::new(&images).join(name), roles.home.join(name)).expect("it is there");
    }
    Some((roles, socket))
}

pub(super) fn in_image(kind: &str, image: &str, script: &str, volumes: &[Value]) -> Value {
    let mut container = json!({"type": kind, "volumes": volumes});
    match kind {
        "DOCKER" => container["docker"] = json!({"image": image}),
        _ => container["mesos"] = json!({"image": {"type": "DOCKER", "docker": {"name": image}}}),
    }
    json!({"command": {"value": script}, "container": container})
}

pub(super) fn docker(socket: &str, arguments: &[&str]) -> Option<String> {
    let ended =
        Command::new("docker").arg(format!("--host=unix://{socket}")).args(arguments).output();
    let ended = ended.expect("the tests' daemon has a client");
    ended.status.success().then(|| String::from_utf8_lossy(&ended.stdout).trim().to_owned())
}

#[tokio::test]
async fn a_new_volume_has_the_files_and_the_owner_of_the_image() {
    let Some((roles, socket)) = with_docker(&[]).await else { return };
    let (home, master) = (&roles.home, &roles.master.api);
    docker(&socket, &["load", "--input", &home.join("redis.tar")]).expect("the daemon takes it");
    let mut scheduler = Scheduler::subscribe(master.address, framework("*")).await;
    for (kind, other) in [("MESOS", "DOCKER"), ("DOCKER", "MESOS")] {
        let volumes = [
            mount("/data", &format!("{kind}-data")),
            mount("/usr/local/bin", &format!("{kind}-bin")),
            mount("/root", &format!("{kind}-empty nocopy=true")),
            mount("/new", &format!("{kind}-new")),
        ];
        let script = "echo $(stat -c '%u %a' /data /root /new) $(ls /usr/local/bin | wc -l); \
                      touch /data/file /root/file /new/file && redis-cli --version";
        let mut first = in_image(kind, "redis", script, &volumes);
        match kind {
            "DOCKER" => {
                first["container"]["docker"]["parameters"] =
                    json!([{"key": "user", "value": "redis"}]);
            }
            _ => first["command"]["user"] = json!("redis"),
        }
        run(&mut scheduler, kind, first, "TASK_FINISHED").await;
        prints(home, kind, "999 755 999 755 999 755 4").await;

        // Another image and the other runtime change nothing.
        let mut volumes = [mount("/etc/kept", &format!("{kind}-data"))];
        volumes[0]["mode"] = json!("RO");
        let script = "echo $(ls /etc/kept) $(stat -c %u /etc/kept); ! touch /etc/kept/more";
        let id = format!("after-{kind}");
        run(&mut scheduler, &id, in_image(other, "busybox", script, &volumes), "TASK_FINISHED")
            .await;
        prints(home, &id, "file 999").await;
    }
    roles.stop().await;
}

#[tokio::test]
async fn a_docker_volume_keeps_its_data_and_confined_tasks_get_their_own() {
    let Some((roles, socket)) = with_docker(&["--userns-remap", "200000"]).await else { return };
    let (home, master) = (&roles.home, &roles.master.api);
    let name = format!("adopted-{}", master.address.port());
    docker(&socket, &["volume", "create", &name]).expect("it is created");
    let path = docker(&socket, &["volume", "inspect", "-f", "{{.Mountpoint}}", &name]);
    let file = Path::new(&path.expect("it exists")).join("file");
    fs::write(&file, "old\n").expect("we are root");
    let volumes = [mount("/data", &name)];

    check(&meros(home, master, "namespace create shop --allow cached-images").await, 0, &[]);
    let mut confined = Scheduler::subscribe(master.address, framework("shop/web")).await;
    let mut own = in_image("DOCKER", "busybox", "[ ! -e /data/file ] && touch /data/own", &volumes);
    own["container"]["docker"]["network"] = json!("NONE");
    run(&mut confined, "confined", own.clone(), "TASK_FINISHED").await;
    own["container"]["volumes"][0] = mount("/data", "etc opt.type=none opt.o=bind opt.device=/etc");
    let refusal = run(&mut confined, "bind", own, "TASK_ERROR").await;
    assert!(refusal.contains("host-paths"), "{refusal}");
    drop(confined);

    let mut scheduler = Scheduler::subscribe(master.address, framework("*")).await;
    let script = "[ ! -e /data/own ] && echo new >>/data/file";
    run(&mut scheduler, "heir", in_image("DOCKER", "busybox", script, &volumes), "TASK_FINISHED")
        .await;
    assert_eq!(fs::read_to_string(&file).expect("it is there"), "old\nnew\n");
    released(master, &name).await;
    check(&meros(home, master, &format!("volume rm {name}")).await, 0, &[]);
    assert!(file.exists(), "it is in the trash");
    empty_trash(master).await;
    assert_eq!(docker(&socket, &["volume", "inspect", &name]), None);
    roles.stop().await;
}
