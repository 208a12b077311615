//! `meros volume move`.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use meros_sdk::http::{HttpClient, Method};
use meros_test_kit::until;
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{all_deleted, status};
use crate::app_waiting::check;
use crate::cluster::{AWAY, Role, Roles, registered};
use crate::home::Home;
use crate::http::{list, text};
use crate::marathon::{deploy, running};
use crate::process::{Ended, Process};

/// Numbers its lines by a file outside of the volume, so a lost one leaves a gap. It doesn't end while `hold` exists.
const WRITER: &str = "trap 'ends=1' TERM; n=$(wc -l <HOME/acknowledged); \
    while [ -z \"$ends\" ]; do n=$((n + 1)); echo $n >>data/log && echo $n >>HOME/acknowledged; sleep 0.02; done; \
    while [ -e HOME/hold ]; do sleep 0.05; done";
const FLAGS: &[&str] = &["--anonymous-exec", "--recovery-timeout", "5mins"];

/// Two agents, and an app that writes to the volume `db` on the first.
pub(super) struct WritingApp {
    pub(super) marathon: Role,
    pub(super) roles: Roles,
}

impl WritingApp {
    pub(super) async fn start() -> Self {
        let mut roles = Roles::with_master(Home::new(), &[]).await;
        roles.agents.push(roles.agent(1, FLAGS).await);
        let marathon = roles.marathon().await;
        roles.home.write("acknowledged", "");
        let volume = json!({"containerPath": "data", "mode": "RW", "external": {"name": "db", "provider": "meros"}});
        let app = json!({
            "id": "/writer", "cmd": WRITER.replace("HOME/", &roles.home.join("")), "cpus": 0.1, "mem": 32,
            "taskKillGracePeriodSeconds": 300, "portDefinitions": [], "container": {"type": "MESOS", "volumes": [volume]},
        });
        deploy(&marathon.api, &app).await;
        roles.agents.push(roles.agent(2, FLAGS).await);
        registered(&roles.master.api, 2).await;
        Self { marathon, roles }
    }

    fn begin(&self, line: &str) -> Process {
        self.roles.run(&self.marathon.address(), line)
    }

    pub(super) async fn run(&self, line: &str) -> Ended {
        self.begin(line).ended().await
    }

    pub(super) async fn until_shown(&self, line: &str, part: &str) {
        until(part, async || {
            let shown = self.run(line).await.stdout;
            if shown.contains(part) { Ok(()) } else { Err(shown) }
        })
        .await;
    }

    fn folder(&self, agent: usize) -> PathBuf {
        self.roles.home.path().join(format!("agent-{agent}/cluster-volumes-v1"))
    }

    pub(super) async fn data(&self, agent: usize) -> PathBuf {
        let status = status(&self.roles.master.api, "db").await;
        assert_eq!(status["agent"]["hostname"], format!("127.0.0.{agent}"), "{status}");
        self.folder(agent).join("volumes").join(text(&status["id"])).join("data")
    }

    fn copies_on(&self, agent: usize) -> usize {
        fs::read_dir(self.folder(agent).join("volumes")).map_or(0, Iterator::count)
    }

    /// Checks that the app writes on this agent, and that no line is lost. Returns its task.
    pub(super) async fn writes_on(&self, agent: usize) -> Value {
        let log = self.data(agent).await.join("log");
        let lines = |path| fs::read_to_string(path).unwrap_or_default();
        let acknowledged = self.roles.home.path().join("acknowledged");
        let before = lines(&acknowledged).len();
        until("further lines", async || {
            (lines(&acknowledged).len() > before + 20).then_some(()).ok_or(before)
        })
        .await;
        let (expected, found) = (lines(&acknowledged), lines(&log));
        assert!(found.starts_with(&expected), "{found:?} lacks some of {expected:?}");
        running(&self.marathon.api, "writer", 1).await.remove(0)["id"].take()
    }

    /// Begins a move that stays before its last round until [`Self::let_task_end`].
    pub(super) async fn begin_held_move(&self) -> Process {
        self.roles.home.write("hold", "");
        let command = self.begin("volume move db --to 127.0.0.2");
        self.until_shown("volume ls", "moving to 127.0.0.2, tasks stopped").await;
        command
    }

    pub(super) fn let_task_end(&self) {
        fs::remove_file(self.roles.home.join("hold")).expect("it was written");
    }

    async fn crash_agent(&mut self, number: usize) {
        let port = self.roles.agents[number - 1].api.address.port().to_string();
        kill(&mut self.roles.agents[number - 1].process).await;
        self.roles.agents[number - 1] =
            self.roles.agent(number, &[FLAGS, &["--port", &port]].concat()).await;
        self.roles.agents[number - 1].process.logs("registered").await;
        registered(&self.roles.master.api, 2).await;
    }

    async fn crash_master(&mut self) {
        let Roles { master, home, .. } = &mut self.roles;
        let port = master.api.address.port().to_string();
        kill(&mut master.process).await;
        *master =
            Role::start(home, "master", &["--port", &port, "--work-dir", &home.join("master")])
                .await;
        registered(&master.api, 2).await;
    }

    /// A crash makes the other roles warn.
    pub(super) async fn stop_after_crashes(mut self) {
        self.marathon.process.terminated().await;
        for mut agent in self.roles.agents.drain(..) {
            let ended = agent.process.left().await;
            assert!(ended.code == Some(0) && !ended.stderr.contains("panicked"), "{ended:?}");
        }
        self.roles.stop_allowing(AWAY).await;
    }
}

pub(super) async fn kill(process: &mut Process) {
    process.signal(Signal::KILL);
    process.ended().await;
}

#[tokio::test]
async fn a_task_that_writes_all_the_time_loses_no_line_and_no_old_copy_returns() {
    let cluster = WritingApp::start().await;
    let (master, first) = (&cluster.roles.master.api, cluster.data(1).await);
    let script = "seq 300000 >file; ln file same; ln -s /etc link; truncate -s 1G hole; chown 7:8 file; chmod 640 file";
    let made = std::process::Command::new("sh").args(["-c", script]).current_dir(&first).status();
    assert!(made.expect("it runs").success());
    let has_attributes =
        rustix::fs::setxattr(first.join("file"), "user.a", b"b", rustix::fs::XattrFlags::empty())
            .is_ok();
    cluster.writes_on(1).await;
    let pod = json!({"id": "/pod", "volumes": [{"name": "v", "external": {"name": "db", "provider": "meros"}}], "containers": [{
        "name": "a", "resources": {"cpus": 0.1, "mem": 32}, "volumeMounts": [{"name": "v", "mountPath": "data"}],
        "exec": {"command": {"shell": "printf x >>data/starts; exec sleep 600"}},
    }]});
    cluster.marathon.api.post("/v2/pods", &pod).await.expect(201);
    let pod_starts = async |data: &PathBuf, count| {
        until("the pod", async || {
            let starts = fs::read_to_string(data.join("starts")).unwrap_or_default();
            if starts.len() == count { Ok(()) } else { Err(starts) }
        })
        .await;
    };
    pod_starts(&first, 1).await;
    check(&cluster.run("volume create new").await, 0, &[]);
    for (line, why) in [
        ("new --to 127.0.0.2", "no agent has data"),
        ("db --to 127.0.0.3", "is not connected"),
        ("db --cancel", "is not being moved"),
    ] {
        check(&cluster.run(&format!("volume move {line}")).await, 1, &[why]);
    }

    check(&cluster.run("volume move db --to 127.0.0.2").await, 0, &["is moved to"]);
    let task = cluster.writes_on(2).await;
    let second = cluster.data(2).await;
    pod_starts(&second, 2).await;
    cluster.marathon.api.delete("/v2/pods/pod?force=true").await.expect(202);
    let stat = |name| second.join(name).symlink_metadata().expect("it was moved");
    assert!(stat("link").is_symlink() && stat("same").ino() == stat("file").ino());
    assert!(stat("hole").len() == 1 << 30 && stat("hole").blocks() < 64);
    let [old, new] = [&first, &second].map(|data| {
        let (file, stat) = (data.join("file"), data.join("file").metadata().expect("it exists"));
        let has_attribute = rustix::fs::getxattr(&file, "user.a", &mut [0; 8]).is_ok();
        (stat.uid(), stat.gid(), stat.mode(), has_attribute, fs::read(file).expect("it exists"))
    });
    assert!(old == new && new.3 == has_attributes);
    check(&cluster.run("volume move db --to 127.0.0.2").await, 0, &["already"]);
    assert_eq!(cluster.writes_on(2).await, task);

    fs::remove_file(second.join("link")).expect("it exists");
    check(&cluster.run("volume move db --to 127.0.0.1 --keep 0").await, 0, &["is moved to"]);
    cluster.writes_on(1).await;
    assert!(cluster.data(1).await.join("link").symlink_metadata().is_err());
    assert_eq!(status(master, "db").await["generation"], 3);
    until("the deletion", async || (cluster.copies_on(2) == 0).then_some(()).ok_or("a copy")).await;

    // Even without the masters' record of the first copy, a new volume doesn't get it.
    check(&cluster.run("app remove writer").await, 0, &[]);
    check(&cluster.run("volume remove db --purge").await, 0, &[]);
    let kept = until("one kept copy", async || {
        let all = master.get("/objects/volume-deletions").await;
        let is_kept = list(&all).len() == 1 && all[0]["spec"]["after"].is_string();
        if is_kept { Ok(all[0].clone()) } else { Err(all) }
    })
    .await;
    assert!(text(&kept["spec"]["after"]) > text(&kept["created"]), "{kept}");
    let path = format!("/objects/volume-deletions/{}", text(&kept["name"]));
    assert_eq!(master.delete(&path).await.status, 204);
    let empty = cluster.roles.home.write("empty.tar", "\0".repeat(1024));
    check(&cluster.run(&format!("volume import db {empty} --agent 127.0.0.1")).await, 0, &[]);
    assert!(first.join("log").exists() && !cluster.data(1).await.join("log").exists());
    cluster.marathon.stop().await;
    cluster.roles.stop().await;
}

#[tokio::test]
async fn a_move_outlasts_its_command_and_is_cancelled_if_the_target_stays_silent() {
    let mut cluster = WritingApp::start().await;
    let task = cluster.writes_on(1).await;
    // Before the first round.
    cluster.roles.agents[1].process.signal(Signal::STOP);
    check(&cluster.run("volume move db --to 127.0.0.2 --no-wait").await, 0, &["moving"]);
    assert_eq!(cluster.writes_on(1).await, task);
    cluster.roles.home.write("hold", "");
    cluster.crash_agent(2).await;
    cluster.until_shown("volume ls", "tasks stopped").await;

    // All but the ticket can be read from the volume.
    let moving = &status(&cluster.roles.master.api, "db").await["move"];
    let (target, copy) = (cluster.roles.agents[1].address(), text(&moving["id"]));
    let url = format!("http://{target}/volumes/incoming?namespace=default&name=db&copy={copy}");
    let headers = [
        ("Content-Type", "application/vnd.meros.volume-changes"),
        ("Meros-Move-Ticket", "guessed"),
    ];
    let answer = HttpClient::new().request(Method::POST, &url, &headers, "").await;
    assert_eq!(answer.expect("it answers").text(), "there is no such move");

    let mut command = cluster.begin("volume move db --to 127.0.0.2");
    command.says("moving the").await;
    cluster.roles.agents[1].process.signal(Signal::STOP);
    cluster.let_task_end();
    // Most of the time for which the source waits.
    tokio::time::sleep(Duration::from_secs(25)).await;
    check(&command.ended().await, 1, &["stopped answering", "the volume stays where it was"]);
    cluster.writes_on(1).await;
    // It finds the last round in its socket.
    cluster.roles.agents[1].process.signal(Signal::CONT);
    all_deleted(&cluster.roles.master.api).await;
    assert_eq!(cluster.copies_on(2), 0);
    cluster.writes_on(1).await;
    cluster.stop_after_crashes().await;
}

#[tokio::test]
async fn a_move_that_has_stopped_the_tasks_says_so_and_goes_on_after_crashes_of_all() {
    let mut cluster = WritingApp::start().await;
    cluster.writes_on(1).await;
    kill(&mut cluster.begin_held_move().await).await;
    cluster.roles.agents[1].process.signal(Signal::STOP);
    cluster.let_task_end();
    cluster.until_shown("why writer", "the volume db is being moved to 127.0.0.2").await;
    cluster.until_shown("why db", "tasks stopped").await;
    check(&cluster.run("volume export db -").await, 1, &["is being moved"]);
    check(&cluster.run("volume move db --to 127.0.0.1").await, 1, &["already"]);
    check(&cluster.run("volume move db --cancel").await, 0, &["is cancelled"]);
    cluster.roles.agents[1].process.signal(Signal::CONT);
    cluster.writes_on(1).await;

    let mut command = cluster.begin_held_move().await;
    cluster.crash_master().await;
    cluster.crash_agent(1).await;
    cluster.crash_agent(2).await;
    cluster.let_task_end();
    check(&command.ended().await, 0, &["is moved to"]);
    cluster.crash_agent(2).await;
    cluster.writes_on(2).await;
    cluster.stop_after_crashes().await;
}

#[tokio::test]
async fn a_drain_takes_volumes_where_their_instances_can_run_and_keeps_the_budget() {
    let mut cluster = WritingApp::start().await;
    let volumes = ["a", "b"].map(|it| json!({"containerPath": it, "mode": "RW", "external": {"name": it, "provider": "meros"}}));
    let mut pair = json!({
        "id": "/pair", "cmd": "printf x | tee -a a/starts b/starts; exec sleep 600", "cpus": 0.1, "mem": 32,
        "instances": 2, "ordered": {}, "constraints": [["hostname", "UNIQUE"]], "disruptionBudget": {"minAvailable": 2},
        "portDefinitions": [], "container": {"type": "MESOS", "volumes": volumes},
    });
    deploy(&cluster.marathon.api, &pair).await;
    let tasks = running(&cluster.marathon.api, "pair", 2).await;
    let leaving = tasks.iter().find(|it| it["host"] == "127.0.0.1").expect("each agent has one");
    let number = u8::from(
        status(&cluster.roles.master.api, "a-0").await["agent"]["hostname"] != "127.0.0.1",
    );
    let drain = "agent drain 127.0.0.1 --move-volumes";
    let task = cluster.writes_on(1).await;
    check(&cluster.run(drain).await, 1, &["no agent can take", "needs of /pair"]);
    check(&cluster.run(&format!("volume move a-{number} --to 127.0.0.2")).await, 1, &["--force"]);
    assert_eq!(cluster.writes_on(1).await, task);

    cluster.roles.agents.push(cluster.roles.agent(3, FLAGS).await);
    registered(&cluster.roles.master.api, 3).await;
    let (master, mut command) = (&cluster.roles.master.api, cluster.begin(drain));
    let home = until("the writer's move", async || {
        let status = status(master, "db").await;
        (2..=3).find(|it| status["agent"]["hostname"] == format!("127.0.0.{it}")).ok_or(status)
    })
    .await;
    cluster.writes_on(home).await;
    cluster.until_shown("volume ls", "moving to 127.0.0.3 once its tasks end").await;
    assert!(
        running(&cluster.marathon.api, "pair", 2).await.iter().any(|it| it["id"] == leaving["id"])
    );

    pair["disruptionBudget"]["minAvailable"] = 1.into();
    cluster.marathon.api.put("/v2/apps/pair", &pair).await.expect(200);
    check(&command.ended().await, 0, &["are moved to"]);
    for name in ["a", "b"] {
        let id = &status(master, &format!("{name}-{number}")).await["id"];
        let starts = cluster.folder(3).join(format!("volumes/{}/data/starts", text(id)));
        until("its second start", async || {
            let starts = fs::read_to_string(&starts).unwrap_or_default();
            if starts == "xx" { Ok(()) } else { Err(starts) }
        })
        .await;
    }
    cluster.marathon.stop().await;
    cluster.roles.stop().await;
}

#[tokio::test]
async fn a_drain_also_takes_along_a_volume_that_is_on_its_way_to_the_agent() {
    let cluster = WritingApp::start().await;
    let mut moving = cluster.begin_held_move().await;
    let mut drain = cluster.begin("agent drain 127.0.0.2 --move-volumes --keep 0");
    drain.says("waiting for the volume db").await;
    check(
        &cluster.run("agent drain 127.0.0.1 --move-volumes").await,
        1,
        &["no other agent is active"],
    );
    cluster.let_task_end();
    check(&moving.ended().await, 0, &["is moved to"]);
    check(&drain.ended().await, 0, &["is moved to"]);
    cluster.writes_on(1).await;
    until("the deletion", async || (cluster.copies_on(2) == 0).then_some(()).ok_or("a copy")).await;
    cluster.marathon.stop().await;
    cluster.roles.stop().await;
}

/// A small file system, until it is dropped.
struct Disk(PathBuf);

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = unmount(&self.0, UnmountFlags::DETACH);
    }
}

#[tokio::test]
async fn a_full_target_disk_ends_the_move_in_either_round() {
    let cluster = WritingApp::start().await;
    let disk = Disk(cluster.folder(2));
    fs::create_dir_all(&disk.0).expect("it is ours");
    if mount("test", &disk.0, "tmpfs", MountFlags::empty(), c"size=1m,mode=700").is_err() {
        eprintln!("skipped: needs the right to mount");
    } else {
        let (task, large) = (cluster.writes_on(1).await, cluster.data(1).await.join("large"));
        let contents = vec![7; 3 << 20];
        let check_full = |ended: Ended| {
            check(&ended, 1, &["the volume stays where it was"]);
            // Once the agent has the leader's policy, it keeps a reserve.
            let causes = ["No space left", "the host's disk has no room"];
            assert!(causes.iter().any(|cause| ended.stderr.contains(cause)), "{ended:?}");
        };
        fs::write(&large, &contents).expect("it is ours");
        check_full(cluster.run("volume move db --to 127.0.0.2").await);
        assert_eq!(cluster.writes_on(1).await, task);
        fs::remove_file(&large).expect("it is still there");
        all_deleted(&cluster.roles.master.api).await;

        let mut command = cluster.begin_held_move().await;
        fs::write(&large, &contents).expect("it is ours");
        cluster.let_task_end();
        check_full(command.ended().await);
        cluster.writes_on(1).await;
        assert!(fs::read(&large).is_ok_and(|it| it == contents));
        all_deleted(&cluster.roles.master.api).await;
        assert_eq!(cluster.copies_on(2), 0);
    }
    drop(disk);
    cluster.marathon.stop().await;
    cluster.roles.stop().await;
}
