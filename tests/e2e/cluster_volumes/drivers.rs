//! Volumes of Docker volume plugins and of NFS.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};

use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{all_deleted, kill, released, status, task};
use crate::app_waiting::check;
use crate::cluster::{AWAY, Role, Roles, registered};
use crate::process::Process;
use crate::scheduler::Scheduler;
use crate::secret_tasks::{framework, has_mounts, launch, meros, prints, run};

/// A plugin whose volumes are folders. It doesn't answer the mount of `slow` until that is allowed.
#[derive(Clone)]
struct Plugin {
    folder: PathBuf,
    scope: &'static str,
    /// Those that change something, as in `Mount db`.
    calls: Arc<Mutex<Vec<String>>>,
    slow: Arc<std::sync::OnceLock<()>>,
}

impl Plugin {
    fn start(folder: &Path, scope: &'static str) -> Self {
        let listener =
            UnixListener::bind(folder.join(format!("{scope}-disk.sock"))).expect("a socket");
        let plugin =
            Self { folder: folder.to_owned(), scope, calls: Arc::default(), slow: Arc::default() };
        let own = plugin.clone();
        std::thread::spawn(move || {
            for (stream, own) in listener.incoming().flatten().zip(std::iter::repeat(own)) {
                std::thread::spawn(move || own.serve(&stream));
            }
        });
        plugin
    }

    fn serve(&self, mut stream: &UnixStream) {
        let mut reader = BufReader::new(stream);
        let head = Vec::from_iter(
            (&mut reader).lines().map_while(Result::ok).take_while(|it| !it.is_empty()),
        );
        let length = head.iter().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
        let request =
            serde_json::from_reader(reader.take(length.unwrap_or(0))).expect("it is JSON");
        let answer = self.answer(head[0].split([' ', '.']).nth(2).expect("a method"), &request);
        let _ = write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{answer}");
    }

    fn answer(&self, method: &str, request: &Value) -> Value {
        let name = request["Name"].as_str().unwrap_or_default();
        let path = self.folder.join(name);
        let done = match method {
            "Activate" => return json!({"Implements": ["VolumeDriver"]}),
            "Capabilities" => return json!({"Capabilities": {"Scope": self.scope}}),
            "Get" => return json!({"Err": if path.exists() { "" } else { "no such volume" }}),
            "Create" if request["Opts"]["color"] == "red" => return json!({"Err": "only blue"}),
            "Create" => fs::create_dir(&path),
            "Remove" => fs::remove_dir_all(&path),
            _ => Ok(()),
        };
        self.calls.lock().expect("no panic").push(format!("{method} {name}"));
        if (method, name) == ("Mount", "slow") {
            self.slow.wait();
        }
        json!({"Mountpoint": path, "Err": done.err().map(|it| it.to_string())})
    }

    fn calls(&self, name: &str) -> String {
        let calls = self.calls.lock().expect("no panic");
        calls.iter().filter_map(|it| it.strip_suffix(name)).collect::<String>().trim().to_owned()
    }
}

#[tokio::test]
async fn a_plugin_mounts_once_for_all_tasks_and_delays_only_its_own() {
    let mut roles = Roles::start(0).await;
    let (home, master) = (&roles.home, &roles.master.api);
    let [local, global] = ["local", "global"].map(|it| Plugin::start(home.path(), it));
    let flags = ["--volume-plugins-dir", home.path().to_str().expect("it is text")];
    let mut agent = roles.agent(1, &flags).await;
    let mut scheduler = Scheduler::subscribe(master.address, framework("*")).await;
    launch(&mut scheduler, "waiting", task("true", "slow driver=local-disk"), false).await;
    until("the mount", async || (local.calls("slow") == "Create Mount").then_some(()).ok_or(""))
        .await;
    let writer = task("echo one >data/file; echo ready; sleep 600", "db driver=local-disk");
    launch(&mut scheduler, "writer", writer, false).await;
    scheduler.status_of("TASK_RUNNING").await;
    prints(home, "writer", "ready").await;
    scheduler.accepted(kill("waiting")).await;
    scheduler.status_of("TASK_KILLED").await;
    local.slow.set(()).expect("it is the first time");
    released(master, "slow").await;
    assert_eq!(local.calls("slow"), "Create Mount Unmount");

    agent.process.signal(Signal::KILL);
    agent.process.ended().await;
    let away = scheduler.disconnect();
    registered(master, 0).await;
    roles.agents.push(roles.agent(1, &flags).await);
    let mut scheduler = away.resubscribe(master.address, &framework("*")).await;
    run(&mut scheduler, "reader", task("grep one data/file", "db"), "TASK_FINISHED").await;
    assert_eq!(local.calls("db"), "Create Mount");
    scheduler.accepted(kill("writer")).await;
    scheduler.status_of("TASK_KILLED").await;
    check(&meros(home, master, "volume rm db").await, 0, &[]);
    run(
        &mut scheduler,
        "next",
        task("[ ! -e data/file ]", "db driver=local-disk"),
        "TASK_FINISHED",
    )
    .await;
    all_deleted(master).await;
    released(master, "db").await;
    assert_eq!(local.calls("db"), "Create Mount Unmount Remove Create Mount Unmount");

    // As when the plugin restarts, the task's mount leads nowhere.
    launch(&mut scheduler, "stale", task("sleep 600", "db"), false).await;
    scheduler.status_of("TASK_RUNNING").await;
    fs::rename(home.join("db"), home.join("dead")).expect("it is ours");
    scheduler.status_of("TASK_KILLED").await;
    fs::rename(home.join("dead"), home.join("db")).expect("it is ours");
    run(&mut scheduler, "healed", task("true", "db"), "TASK_FINISHED").await;
    released(master, "db").await;
    assert!(local.calls("db").ends_with("Create Mount Unmount Mount Unmount Mount Unmount"));

    fs::remove_dir(home.join("db")).expect("it is empty");
    for (named, why) in [
        ("db", "its data is missing"),
        ("red driver=local-disk opt.color=red", "reports: only blue"),
        ("none driver=absent", "the plugin 'absent' is not installed"),
    ] {
        let refusal = run(&mut scheduler, &named[..2], task("true", named), "TASK_FAILED").await;
        assert!(refusal.contains(why), "{refusal}");
    }
    run(&mut scheduler, "moving", task("true", "moving driver=global-disk"), "TASK_FINISHED").await;
    released(master, "moving").await;
    assert_eq!(global.calls("moving"), "Create Mount Unmount");
    assert!(status(master, "moving").await["agent"].is_null(), "any agent may have it next");
    roles.agents.remove(0).stop_allowing(&[AWAY, &["mount is dead"]].concat()).await;
    roles.stop_allowing(AWAY).await;
}

#[tokio::test]
async fn rclone_serves_a_shared_volume() {
    let Ok(rclone) = std::env::var("MEROS_TEST_RCLONE") else {
        return eprintln!("skipped: needs MEROS_TEST_RCLONE");
    };
    let has_fuse = fs::File::open("/dev/fuse").is_ok()
        && Command::new("fusermount3").arg("-V").output().is_ok();
    if !has_fuse || !has_mounts() || !rustix::process::geteuid().is_root() {
        return eprintln!("skipped: needs root, /dev/fuse and fusermount3");
    }
    let mut roles = Roles::start(0).await;
    let (home, master) = (&roles.home, &roles.master.api);
    let (socket, base, remote) = (home.join("rclone.sock"), home.join("base"), home.join("remote"));
    fs::create_dir(&remote).expect("it is ours");
    let line = [
        "serve",
        "docker",
        "--socket-addr",
        &socket,
        "--base-dir",
        &base,
        "--cache-dir",
        &base,
        "--no-spec",
    ];
    let mut plugin = Process::start_program(home, Path::new(&rclone), &line);
    until("its socket", async || UnixStream::connect(&socket)).await;
    roles.agents.push(roles.agent(1, &["--volume-plugins-dir", &home.join("")]).await);
    let line = format!("volume create media -d rclone --shared --opt remote={remote}");
    check(&meros(home, master, &line).await, 0, &[]);
    let mut scheduler = Scheduler::subscribe(master.address, framework("*")).await;
    for (id, script) in [("writer", "echo one >data/file"), ("reader", "grep one data/file")] {
        run(&mut scheduler, id, task(script, "media"), "TASK_FINISHED").await;
        released(master, "media").await;
    }
    check(&meros(home, master, "volume rm media").await, 0, &[]);
    assert_eq!(fs::read_to_string(home.join("remote/file")).expect("it stays"), "one\n");
    plugin.terminated().await;
    roles.stop().await;
}

/// Test hosts have no NFS client. A stand-in for `mount` binds a folder instead, and fails for others.
#[tokio::test]
async fn an_export_is_mounted_while_tasks_have_it_and_its_files_stay() {
    if !has_mounts() || !rustix::process::geteuid().is_root() {
        return eprintln!("skipped: needs root");
    }
    let mut roles = Roles::start(0).await;
    let (home, master) = (&roles.home, &roles.master.api);
    let (export, path) = (home.join("export"), std::env::var("PATH").expect("it is set"));
    fs::create_dir(&export).expect("it is ours");
    let script = format!(
        "#!/bin/sh\necho \"$@\" >>{export}/calls\nPATH='{path}' exec mount --bind \"${{7#:}}\" \"$8\"\n"
    );
    fs::set_permissions(home.write("mount", script), fs::Permissions::from_mode(0o755))
        .expect("it is ours");
    let (at, work_dir) = (roles.master.address(), home.join("agent-1"));
    let line =
        ["agent", "--ip", "127.0.0.1", "--port", "0", "--master", &at, "--work-dir", &work_dir];
    let path = format!("{}:{path}", home.path().display());
    roles.agents.push(Role::listening(Process::start_with(home, &line, &[("PATH", &path)])).await);
    let mut scheduler = Scheduler::subscribe(master.address, framework("*")).await;
    let named = |name: &str| {
        format!(
            "{name} opt.type=nfs opt.o=addr=localhost,nfsvers=4 opt.device=:{}",
            home.join(name)
        )
    };
    let script = "grep -e '-t nfs -o nfsvers=4,addr=127.0.0.1,nosuid,nodev :/' data/calls && touch data/file";
    run(&mut scheduler, "writer", task(script, &named("export")), "TASK_FINISHED").await;
    assert_eq!(status(master, "export").await["shared"], true);
    let refusal = run(&mut scheduler, "none", task("true", &named("none")), "TASK_FAILED").await;
    assert!(refusal.contains("volume 'none': mount :/"), "{refusal}");
    check(&meros(home, master, "volume rm export none").await, 0, &[]);
    assert!(Path::new(&export).join("file").exists());
    roles.stop().await;
}
