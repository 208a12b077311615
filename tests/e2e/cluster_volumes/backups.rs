//! `meros backup` with the real restic. `tests/production` has tenants, a lost host and lost masters.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meros_proto::time::Timestamp;
use meros_sdk::http::Method;
use meros_test_kit::{PATIENCE, until, until_within};
use rustix::fs::{XattrFlags, getxattr, setxattr};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::status;
use crate::app_waiting::check;
use crate::cluster::{AWAY, Role, Roles, registered};
use crate::home::Home;
use crate::http::{list, text};
use crate::marathon::running;
use crate::process::{Ended, Process};

const PASSWORD: &str = "planted-password";
const FLAGS: &[&str] = &["--anonymous-exec", "--recovery-timeout", "5mins"];
/// Its file `state` says `clean` only between the two commands, which also leave a trace outside of the volume.
const BEFORE: &str =
    "echo clean >data/state; echo before $MEROS_BACKUP_VOLUME >>HOME/trace; . HOME/more";
const AFTER: &str = "echo dirty >data/state; echo after >>HOME/trace";

/// An agent, the ordered app `db` with the volume `data`, and its backup `nightly` to the directory `vault`.
struct BackedUpApp {
    marathon: Role,
    roles: Roles,
}

impl BackedUpApp {
    async fn start(instances: u64) -> Self {
        let mut roles = Roles::start(0).await;
        roles.agents.push(roles.agent(1, FLAGS).await);
        let cluster = Self { marathon: roles.marathon().await, roles };
        let home = &cluster.roles.home;
        let script = |it: &str| it.replace("HOME/", &home.join(""));
        let volume = json!({"containerPath": "data", "mode": "RW", "external": {"name": "data", "provider": "meros"}});
        let app = json!({
            "id": "/db", "cmd": script("echo found $(cat data/state) >>HOME/starts; exec sleep 600"), "ordered": {},
            "instances": instances, "cpus": 0.1, "mem": 32, "portDefinitions": [], "backoffFactor": 1,
            "container": {"type": "MESOS", "volumes": [volume]},
        });
        crate::marathon::deploy(&cluster.marathon.api, &app).await;
        home.write("password", format!("{PASSWORD}\n"));
        home.write("more", "");
        fs::create_dir(home.join("vault")).expect("it is ours");
        cluster.set_vault("password").await;
        let [before, after] = [BEFORE, AFTER].map(|it| script(it).replace(' ', "\t"));
        let options = format!("-v data --cron @yearly --before {before} --after {after}");
        cluster.succeeds(&format!("backup create nightly --to vault {options}")).await;
        cluster
    }

    async fn set_vault(&self, password: &str) {
        let vault = self.roles.home.join("vault");
        self.succeeds(&format!("backup destination set vault {vault} --password-file {password}"))
            .await;
    }

    fn begin(&self, line: &str) -> Process {
        self.roles.run(&self.marathon.address(), line)
    }

    async fn succeeds(&self, line: &str) -> String {
        let ended = self.begin(line).ended().await;
        check(&ended, 0, &[]);
        ended.stdout
    }

    async fn fails(&self, line: &str, why: &str) {
        check(&self.begin(line).ended().await, 1, &[why]);
    }

    async fn snapshots(&self) -> Vec<Value> {
        serde_json::from_str(&self.succeeds("backup snapshots nightly --json").await)
            .expect("a list")
    }

    async fn data(&self, agent: usize, volume: &str) -> PathBuf {
        let id = status(&self.roles.master.api, volume).await["id"].take();
        self.roles
            .home
            .join(&format!("agent-{agent}/cluster-volumes-v1/volumes/{}/data", text(&id)))
            .into()
    }

    /// Waits until a file has just these lines, and empties it.
    async fn take(&self, file: &str, expected: &str) {
        until(expected, async || {
            let found = fs::read_to_string(self.roles.home.join(file)).unwrap_or_default();
            if Vec::from_iter(found.lines()).join(",") == expected { Ok(()) } else { Err(found) }
        })
        .await;
        self.roles.home.write(file, "");
    }

    /// Plain restic, as a user would run it.
    fn restic(&self, backup: &str, line: &str) -> Process {
        let line = format!("--no-cache -r vault/{backup} -p password {line}");
        Process::start_program(
            &self.roles.home,
            Path::new("restic"),
            &Vec::from_iter(line.split(' ')),
        )
    }

    /// Overwrites the largest pack of a repository, which has the files' contents. The result repairs it.
    fn damage(&self, backup: &str) -> impl FnOnce() + use<> {
        let folders = fs::read_dir(self.roles.home.join(&format!("vault/{backup}/data")));
        let packs = folders.expect("it exists").flatten().flat_map(|it| fs::read_dir(it.path()));
        let largest =
            packs.flatten().flatten().max_by_key(|it| it.metadata().expect("a file").len());
        let pack = largest.expect("a pack").path();
        let intact = fs::read(&pack).expect("it exists");
        let replace = move |bytes: &[u8]| {
            fs::remove_file(&pack).and_then(|()| fs::write(&pack, bytes)).expect("it is ours");
        };
        replace(&vec![0; intact.len()]);
        move || replace(&intact)
    }

    /// Checks the state of `nightly`, and that `meros status` and the first page explain it.
    async fn needs_attention(&self, state: &str, why: &str) {
        let all = self.succeeds("backups").await;
        let row = all.lines().find(|it| it.starts_with("nightly")).expect("it is listed");
        assert!(row.contains(&format!(" {state} ")), "{all}");
        check(&self.begin("status").ended().await, 0, &[state, why]);
        let master = &self.roles.master.api;
        assert!(master.send(Method::GET, "/ui", "").await.text.contains(why));
        let metrics = master.send(Method::GET, "/metrics", "").await.text;
        assert!(metrics.contains("meros_backups_needs_attention{backup=\"default/nightly\"} 1"));
    }

    async fn stop(mut self) {
        let failures = ["a backup has failed", "a restore has failed", "is no task's; ending it"];
        let allowed = [AWAY, &failures].concat();
        kill(&mut self.marathon.process).await;
        assert!(!self.roles.master.process.stderr().contains(PASSWORD));
        for agent in self.roles.agents.drain(..) {
            assert!(!agent.process.stderr().contains(PASSWORD));
            agent.stop_allowing(&allowed).await;
        }
        self.roles.stop_allowing(&allowed).await;
    }
}

async fn kill(process: &mut Process) -> Ended {
    process.signal(Signal::KILL);
    process.ended().await
}

#[tokio::test]
async fn a_lost_volume_comes_back_whole_and_its_app_never_starts_without_it() {
    let mut cluster = BackedUpApp::start(1).await;
    cluster.take("starts", "found").await;
    let old = cluster.data(1, "data-0").await;
    let script = "cd $0; seq 99999 >file; ln file same; ln -s /etc link; truncate -s 16M hole; chown 7:8 . file; \
                  chmod 2750 . file; touch -d @1000 hole";
    std::process::Command::new("sh").args(["-c", script]).arg(&old).output().expect("it runs");
    setxattr(old.join("file"), "user.note", b"kept", XattrFlags::empty()).expect("it is ours");
    let facts = |data: &Path| {
        let all =
            [".", "file", "link", "hole"].map(|it| data.join(it).symlink_metadata().expect(it));
        (
            all.map(|it| (it.uid(), it.gid(), it.mode(), it.nlink(), it.mtime())),
            fs::read(data.join("same")).ok(),
        )
    };
    cluster.succeeds("backup update nightly --keep-last 1").await;
    assert!(cluster.succeeds("backup run nightly").await.contains("data-0 is saved as snapshot"));
    cluster.take("trace", "before data-0,after").await;
    let (expected, first) = (facts(&old), cluster.snapshots().await);
    assert_eq!(
        cluster.restic("default/nightly", "dump latest /data/state").ended().await.stdout,
        "clean\n"
    );

    cluster.roles.agents.remove(0).stop().await;
    fs::remove_dir_all(&old).expect("it is ours");
    cluster.roles.agents.push(cluster.roles.agent(2, FLAGS).await);
    registered(&cluster.roles.master.api, 1).await;
    cluster.fails("backup run nightly", "was removed").await;
    let failed = cluster.roles.master.api.get("/objects/backups/nightly").await;
    let [now, due] = [&failed["updated"], &failed["status"]["due"]]
        .map(|it| Timestamp::parse(text(it)).expect("a time").as_millis());
    assert!(due <= now + 300_000, "it is repeated soon: {failed}");
    cluster.fails("backup restore nightly data-0", "give --replace").await;
    cluster.fails("backup restore nightly data-0 --snapshot nothing", "no snapshot").await;
    // So restic fails in the middle.
    let repair = cluster.damage("default/nightly");
    cluster.fails("backup restore nightly data-0 --replace", "restic: ").await;
    cluster.fails("backup restore nightly data-0 --to copy", "another one may be whole").await;
    let remedy = ["was not restored", "repeat `meros backup restore`"];
    check(&cluster.begin("status").ended().await, 0, &remedy);
    assert!(cluster.succeeds("volume ls").await.contains("restore failed"));
    cluster.fails("volume export copy -", "its data is missing").await;
    repair();
    cluster.succeeds("backup restore nightly data-0 --to copy").await;
    assert!(facts(&cluster.data(2, "copy").await) == expected);
    assert!(!cluster.succeeds("volume ls").await.contains("restore failed"));
    cluster.take("starts", "").await;

    cluster.succeeds("backup restore nightly data-0 --replace").await;
    until("the app's start", async || {
        let app = cluster.marathon.api.get("/v2/apps/db").await["app"].take();
        if app["tasksRunning"] == 1 {
            return Ok(());
        }
        let queue =
            cluster.marathon.api.get("/v2/queue?embed=blockers&embed=lastUnusedOffers").await;
        Err(json!([app["tasks"], app["lastTaskFailure"], queue]))
    })
    .await;
    cluster.take("starts", "found clean").await;
    let new = cluster.data(2, "data-0").await;
    assert!(facts(&new) == expected, "{:?} for {:?}", facts(&new).0, expected.0);
    assert!(new.join("hole").metadata().expect("it exists").blocks() < 64);
    assert_eq!(getxattr(new.join("file"), "user.note", &mut [0; 8]), Ok(4));

    // The volume now has another id, path and host.
    running(&cluster.marathon.api, "db", 1).await;
    cluster.succeeds("backup run nightly").await;
    let kept = cluster.snapshots().await;
    assert!(kept.len() == 2 && kept[0]["id"] == first[0]["id"], "{kept:?}");
    assert_eq!(kept[0]["note"], "kept: the last before it was restored");
    cluster.needs_attention("local", "is on the same file system as the data").await;
    cluster.stop().await;
}

#[tokio::test]
async fn each_failure_is_reported_and_leaves_no_task_quiesced() {
    let mut cluster = BackedUpApp::start(1).await;
    for (line, why) in [
        ("update nightly --cron often", "cron: "),
        ("update nightly --verify-cron often", "verifyCron: "),
        ("update nightly --time-zone Mars", "unknown time zone"),
        ("update nightly --to nowhere", "no backup-destination nowhere"),
        ("create all --cluster --to vault -v data", "has no volumes"),
        ("destination set vault /elsewhere", "needs a password"),
        (
            "destination set s3 s3:http://127.0.0.1:0/a --password-file password",
            "S3 needs an access key",
        ),
        ("destination rm vault", "uses the backup-destination"),
    ] {
        cluster.fails(&format!("backup {line}"), why).await;
    }
    assert!(!cluster.succeeds("backup destination ls --json").await.contains(PASSWORD));
    cluster.succeeds("backup create all --cluster --to vault").await;
    cluster.fails("backup run all --cluster", "needs a recovery key").await;
    cluster.succeeds("backup rm all --cluster").await;

    cluster.succeeds("backup update nightly --command-timeout 2s").await;
    for (more, why) in
        [("echo too busy; exit 7", "status 7: too busy"), ("sleep 600", "longer than 2s")]
    {
        cluster.roles.home.write("more", more);
        cluster.fails("backup run nightly", why).await;
        cluster.take("trace", "before data-0,after").await;
    }
    cluster.succeeds("backup update nightly --command-timeout 10m").await;
    cluster.roles.home.write("wrong", "wrong");
    cluster.set_vault("wrong").await;
    cluster.fails("backup run nightly", "wrong password").await;
    assert!(cluster.succeeds("status").await.contains("wrong password"));
    let master = cluster.roles.master.api.clone();
    assert!(master.send(Method::GET, "/ui", "").await.text.contains("wrong password"));
    let metrics = master.send(Method::GET, "/metrics", "").await.text;
    assert!(metrics.contains("meros_backups_failed{backup=\"default/nightly\"} 1"), "{metrics}");
    cluster.set_vault("password").await;

    // The next agent runs the command that a killed one owes.
    let mut command = cluster.begin("backup run nightly");
    cluster.take("trace", "before data-0").await;
    let port = cluster.roles.agents[0].api.address.port().to_string();
    kill(&mut cluster.roles.agents[0].process).await;
    check(&command.ended().await, 1, &["has failed"]);
    cluster.roles.agents[0] = cluster.roles.agent(1, &[FLAGS, &["--port", &port]].concat()).await;
    cluster.take("trace", "after").await;

    // The next leader repeats the run of a killed one, and the command waits for that.
    let mut command = cluster.begin("backup run nightly");
    cluster.take("trace", "before data-0").await;
    kill(&mut cluster.roles.master.process).await;
    cluster.take("trace", "after").await;
    let (home, port) = (&cluster.roles.home, master.address.port().to_string());
    home.write("more", "");
    let line = ["--work-dir", &home.join("master"), "--port", &port];
    cluster.roles.master = Role::start(home, "master", &line).await;
    cluster.take("trace", "before data-0,after").await;
    check(&command.ended().await, 0, &["data-0 is saved"]);
    assert_eq!(cluster.snapshots().await.len(), 1, "no failed run has left one");
    cluster.stop().await;
}

#[tokio::test]
async fn only_current_data_is_ok_and_only_old_snapshots_are_deleted() {
    let cluster = BackedUpApp::start(1).await;
    cluster.take("starts", "found").await;
    let data = cluster.data(1, "data-0").await;
    let rows = String::from_iter((0..20_000_u64).map(|it| format!("{}\n", it.pow(3))));
    fs::write(data.join("rows"), &rows).expect("it is ours");
    cluster.succeeds("backup update nightly --keep-daily 1").await;
    cluster.succeeds("backup run nightly").await;
    // Its schedule comes while the rest of this test runs.
    let old = schedule_backup_with_old_snapshots(&cluster).await;

    let typo = cluster.begin("backup update nightly -v data -v dtaa").ended().await;
    check(&typo, 0, &["warning: there is no volume dtaa"]);
    cluster.needs_attention("incomplete", "there is no volume dtaa").await;
    cluster.succeeds("backup update nightly -v data").await;

    let repair = cluster.damage("default/nightly");
    cluster.fails("backup verify nightly", "move it aside").await;
    cluster.needs_attention("unverified", "data-0: on 127.0.0.1: restic: ").await;
    repair();
    let verified = cluster.succeeds("backup verify nightly").await;
    let size = format!("{} KiB", (rows.len() + "clean\n".len()).div_ceil(1_024));
    assert!(verified.contains("data-0 can be restored") && verified.contains(&size), "{verified}");

    fs::remove_file(data.join("rows")).expect("it is ours");
    check(&cluster.begin("backup run nightly").ended().await, 0, &["warning: data-0: it shrank"]);
    cluster.needs_attention("shrunk", "is the last before that").await;
    let success = async || {
        let backup = cluster.roles.master.api.get("/objects/backups/nightly").await;
        backup["status"]["lastSuccess"].clone()
    };
    let last_success = success().await;
    cluster.succeeds("app suspend db").await;
    cluster.fails("backup run nightly", "the command before it was skipped").await;
    cluster.needs_attention("failed", "the command before it was skipped").await;
    fs::write(data.join("state"), "").expect("it is ours");
    cluster.succeeds("backup update nightly --before= --after=").await;
    check(&cluster.begin("backup run nightly").ended().await, 0, &["warning: data-0: it is empty"]);
    cluster.needs_attention("empty", "data-0: it is empty").await;
    assert_eq!(success().await, last_success);

    let all = cluster.snapshots().await;
    let kept = "kept: the last before it shrank to less than half";
    assert_eq!(
        json!(Vec::from_iter(all.iter().map(|it| [&it["bytes"], &it["note"]]))),
        json!([[rows.len() + 6, kept], [6, kept], [6, "--before was skipped"], [0, "empty"]])
    );
    let restore = "backup restore nightly data-0 --replace";
    cluster.fails(restore, "may lack your data").await;
    cluster.succeeds(&format!("{restore} --snapshot {}", text(&all[0]["id"]))).await;
    let restored = fs::read_to_string(cluster.data(1, "data-0").await.join("rows"));
    assert!(restored.expect("it is restored") == rows);

    until_within(Duration::from_secs(60) + 2 * PATIENCE, "a run and a verification", async || {
        let status = cluster.roles.master.api.get("/objects/backups/often").await["status"].take();
        let has_both =
            status["deleted"].is_object() && status["verification"]["lastSuccess"].is_string();
        if has_both { Ok(()) } else { Err(status) }
    })
    .await;
    cluster.succeeds("backup update often --cron @yearly --verify-cron=").await;
    let listed = cluster.begin("backup snapshots often").ended().await;
    check(&listed, 0, &[&format!("deleted snapshot {} of 2020-01-01", old[0]), &size]);
    assert!(!listed.stdout.contains(&old[0]) && listed.stdout.contains(&old[1]), "{listed:?}");
    cluster.stop().await;
}

/// Creates `often`, for a copy of the volume. Returns the ids of two snapshots such as release 0.3.0 made, of which
/// its rules keep the second.
async fn schedule_backup_with_old_snapshots(cluster: &BackedUpApp) -> Vec<String> {
    let (home, often) = (&cluster.roles.home, "default/often");
    cluster.succeeds("backup restore nightly data-0 --to copy").await;
    check(&cluster.restic(often, "init").ended().await, 0, &[]);
    let mut old = Vec::new();
    for day in ["2020-01-01", "2020-01-02"] {
        let mut restic = std::process::Command::new("restic");
        restic.args("--no-cache -r vault/default/often -p password -q --json".split(' '));
        restic.args(["backup", "--host=copy", &format!("--time={day} 12:00:00"), "password"]);
        let printed = restic.current_dir(home.path()).output().expect("it runs").stdout;
        let summary: Value = serde_json::from_slice(&printed).expect("a summary");
        old.push(text(&summary["snapshot_id"])[..8].to_owned());
    }
    cluster.succeeds("backup create often --to vault -v copy --cron @yearly --keep-daily 2").await;
    cluster.succeeds("backup run often").await;
    let status = cluster.roles.master.api.get("/objects/backups/often").await["status"].take();
    assert!(status["deleted"].is_null(), "a run by hand deletes nothing: {status}");

    // A killed restic leaves its lock, which keeps old snapshots from being removed.
    let huge = fs::File::create(home.join("huge")).and_then(|it| it.set_len(1 << 40));
    let mut stray = huge.map(|()| cluster.restic(often, "backup huge")).expect("it is ours");
    until("a lock", async || {
        let all = fs::read_dir(home.join("vault/default/often/locks")).expect("it exists");
        all.flatten().any(|it| it.file_name().len() == 64).then_some(()).ok_or("none")
    })
    .await;
    kill(&mut stray).await;
    let schedule = "*\t*\t*\t*\t*";
    cluster
        .succeeds(&format!("backup update often --cron {schedule} --verify-cron {schedule}"))
        .await;
    old
}

#[tokio::test]
async fn all_numbers_go_to_a_bucket_and_an_earlier_snapshot_comes_back() {
    let Ok(weed) = std::env::var("MEROS_TEST_SEAWEEDFS") else {
        return eprintln!("skipped: needs MEROS_TEST_SEAWEEDFS");
    };
    let storage = Home::new();
    let (_server, port) = start_s3(&storage, &weed);
    let cluster = BackedUpApp::start(2).await;
    until("S3", async || TcpStream::connect(("127.0.0.1", port))).await;
    let files = "--password-file password --access-key-file key";
    cluster.roles.home.write("key", format!("meros:{PASSWORD}"));
    let set = format!("backup destination set vault s3:http://127.0.0.1:{port}/bucket/a {files}");
    cluster.succeeds(&set).await;
    let file = cluster.data(1, "data-1").await.join("file");
    fs::write(&file, "first").expect("it is ours");
    cluster.succeeds("backup run nightly").await;
    cluster.take("trace", "before data-0,after,before data-1,after").await;
    fs::write(&file, "second").expect("it is ours");
    cluster.succeeds("backup update nightly -v data-1 -v typo --keep-last 2").await;
    cluster.fails("backup run nightly", "typo: there is no such volume").await;

    let all = json!(cluster.snapshots().await);
    assert_eq!(
        Vec::from_iter(list(&all).iter().map(|it| &it["volume"])),
        ["data-0", "data-1", "data-1"]
    );
    for (snapshot, expected) in [(&text(&all[1]["id"])[..8], "first"), ("latest", "second")] {
        cluster
            .succeeds(&format!(
                "backup restore nightly data-1 --to copy --replace --snapshot {snapshot}"
            ))
            .await;
        let found = fs::read_to_string(cluster.data(1, "copy").await.join("file"));
        assert_eq!(found.expect("it is restored"), expected);
    }
    cluster.fails("backup restore nightly data-1 --replace", "stop its tasks").await;
    cluster.roles.home.write("key", "meros:wrong");
    cluster.succeeds(&set).await;
    cluster.fails("backup snapshots nightly", "signature").await;
    cluster.stop().await;
}

/// SeaweedFS on loopback, and the port of its S3.
fn start_s3(home: &Home, weed: &str) -> (Process, u16) {
    let key = json!({"accessKey": "meros", "secretKey": PASSWORD});
    home.write(
        "s3.json",
        json!({"identities": [{"name": "a", "credentials": [key], "actions": ["Admin"]}]}),
    );
    let mut line = "server -dir=. -ip=127.0.0.1 -master.telemetry=false -master.raftHashicorp -volume.max=30 \
        -master.volumeSizeLimitMB=16 -volume.minFreeSpace=0 -s3 -s3.config=s3.json -s3.port.iceberg=0 \
        -s3.localSocket=s3.sock -filer.localSocket=filer.sock"
        .to_owned();
    let ports = [(); 8].map(|()| home.ports.next());
    for (part, ports) in ["s3", "master", "volume", "filer"].iter().zip(ports.chunks(2)) {
        line += &format!(" -{part}.port={} -{part}.port.grpc={}", ports[0], ports[1]);
    }
    (Process::start_program(home, Path::new(weed), &Vec::from_iter(line.split(' '))), ports[0])
}

#[tokio::test]
async fn a_move_lets_a_backup_finish() {
    let mut cluster = BackedUpApp::start(1).await;
    cluster.roles.agents.push(cluster.roles.agent(2, FLAGS).await);
    crate::cluster::registered(&cluster.roles.master.api, 2).await;
    cluster.take("starts", "found").await;
    let copy = cluster.roles.home.join("agent-2/cluster-volumes-v1/volumes/*/data/state");
    cluster.roles.home.write("more", format!("until [ -e {copy} ]; do sleep 0.1; done; sleep 1"));
    let mut backup = cluster.begin("backup run nightly");
    cluster.take("trace", "before data-0").await;
    cluster.succeeds("volume move data-0 --to 127.0.0.2").await;
    check(&backup.ended().await, 0, &["is saved"]);
    cluster.take("starts", "found dirty").await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_backup_holds_one_instant_or_says_so_and_a_restore_outlasts_client_and_leader() {
    if !rustix::process::geteuid().is_root() {
        return eprintln!("skipped: needs root for the freezer");
    }
    let mut cluster = BackedUpApp::start(0).await;
    // At each instant, each file has as many lines as the next one, or one more.
    let script = "while :; do echo >>left/a; echo >>left/b; echo >>right/c; sleep 0.01; done";
    let volumes = ["left", "right"].map(
        |name| json!({"containerPath": name, "mode": "RW", "external": {"name": name, "provider": "meros"}}),
    );
    let app = json!({
        "id": "/writer", "cmd": script, "cpus": 0.1, "mem": 32, "portDefinitions": [],
        "container": {"type": "MESOS", "volumes": volumes},
    });
    crate::marathon::deploy(&cluster.marathon.api, &app).await;
    let written = cluster.data(1, "right").await.join("c");
    until("a line", async || written.metadata()).await;
    let elsewhere = tempfile::tempdir_in("/dev/shm").expect("a temporary directory");
    let vault = elsewhere.path().display();
    cluster
        .succeeds(&format!("backup destination set vault {vault} --password-file password"))
        .await;
    cluster.succeeds("backup update nightly -v left -v right --before= --after=").await;
    let run = cluster.begin("backup run nightly").ended().await;
    check(&run, 0, &["its tasks were frozen for", "would be lost with its host", "--external"]);
    cluster.needs_attention("local", "is on a disk of that host").await;
    cluster.succeeds(&format!("backup destination set vault {vault} --external")).await;
    cluster.succeeds("backup run nightly").await;
    assert!(cluster.succeeds("backups").await.contains(" ok "));
    cluster.succeeds("volume export left left.tar").await;
    let lines = |file: &Path| file.metadata().expect("it exists").len();
    let before = lines(&written);
    until("further lines", async || (lines(&written) > before).then_some(()).ok_or("none")).await;
    cluster.succeeds("app suspend writer").await;

    cluster.succeeds("backup restore nightly left --to first").await;
    let mut command = cluster.begin("backup restore nightly right --to second");
    let master = cluster.roles.master.api.clone();
    until("the restore's start", async || {
        let answer = master.send(Method::GET, "/objects/volumes/second", "").await.text;
        if answer.contains("awaitsRestore") { Ok(()) } else { Err(answer) }
    })
    .await;
    kill(&mut command).await;
    kill(&mut cluster.roles.master.process).await;
    let (home, port) = (&cluster.roles.home, master.address.port().to_string());
    let line = ["--work-dir", &home.join("master"), "--port", &port];
    cluster.roles.master = Role::start(home, "master", &line).await;
    until("the restore's end", async || {
        let answer = master.send(Method::GET, "/objects/volumes/second", "").await.text;
        if answer.contains(r#""ended":true"#) { Ok(()) } else { Err(answer) }
    })
    .await;
    let (first, second) = (cluster.data(1, "first").await, cluster.data(1, "second").await);
    let [a, b, c] = [first.join("a"), first.join("b"), second.join("c")].map(|file| lines(&file));
    assert!(a >= b && b >= c && c + 1 >= a && c > 0, "{a} {b} {c}");

    // No task has this volume, so nothing can be frozen while the test changes it.
    let database = [&b"SQLite format 3\0"[..], &[0; 496]].concat();
    cluster.succeeds("backup update nightly -v first").await;
    let changing = async {
        loop {
            fs::write(first.join("a"), "changed").expect("it is ours");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let runs = async {
        check(&cluster.begin("backup run nightly").ended().await, 0, &["not of one instant"]);
        assert!(cluster.succeeds("backups").await.contains(" ok "));
        fs::write(first.join("store"), database).expect("it is ours");
        cluster.fails("backup run nightly", "its database may be damaged").await;
    };
    tokio::select! {
        () = runs => {}
        () = changing => {}
    }
    cluster.needs_attention("failed", "is not of one instant").await;
    cluster.fails("backup restore nightly first --replace", "Choose one with --snapshot").await;
    cluster.stop().await;
}
