//! Nothing is open, and no data is deleted, unless somebody said so.

use std::fs;
use std::process::Command;

use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::json;

use crate::cluster::{AWAY, Dev, Role, registered, subscribed};
use crate::home::Home;
use crate::http::{list, text};
use crate::marathon::{deploy, sleeper};
use crate::process::Process;

const VERBS: [&str; 3] = ["master", "agent", "marathon"];

/// Gives the test a network of its own, in which roles may listen on all addresses.
fn has_own_network() -> bool {
    let is_own = nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).is_ok();
    if !is_own {
        eprintln!("skipped: needs root");
    }
    is_own && Command::new("ip").args(["link", "set", "lo", "up"]).status().expect("ip").success()
}

/// Starts a role on its default address and port. Returns that address too.
async fn start(home: &Home, verb: &str, more: &[&str]) -> (Role, String) {
    let mut line = vec![verb, "--work-dir", verb, "--hostname", "127.0.0.1"];
    if verb != "master" {
        line.extend(["--master", "127.0.0.1"]);
    }
    if verb == "agent" {
        line.extend(["--no-dns", "--load-balancer", "none", "--containerizers", "mesos"]);
    }
    let role = Role::listening(Process::start(home, &[&line, more].concat())).await;
    let ip = role.api.address.ip().to_string();
    (role, ip)
}

#[tokio::test]
async fn new_roles_stay_on_loopback_and_old_open_ones_hold_up_finalizing() {
    if !has_own_network() {
        return;
    }
    let home = Home::new();
    for verb in ["agent", "marathon", "batch"] {
        let refused =
            Process::run(&home, &[verb, "--master", "192.0.2.1", "--work-dir", verb]).await;
        assert_eq!(refused.code, Some(3), "{refused:?}");
        assert!(refused.stderr.contains("--allow-anonymous"), "{refused:?}");
    }
    let mut roles = Vec::new();
    for (verb, more) in VERBS.into_iter().zip([&["--registry-version", "6"][..], &[], &[]]) {
        let (role, ip) = start(&home, verb, more).await;
        assert_eq!(ip, "127.0.0.1", "{verb}");
        roles.push(role);
    }
    registered(&roles[0].api, 1).await;
    subscribed(&roles[0].api).await;

    // Without their notes, the work directories are those of the previous release.
    for (index, kind) in ["master", "agent", "framework"].into_iter().enumerate().rev() {
        roles[index].process.terminated().await;
        fs::remove_file(home.join(&format!("{}/reach-v1.{kind}", VERBS[index]))).expect("its note");
    }
    for (role, verb) in roles.iter_mut().zip(VERBS) {
        let (started, ip) = start(&home, verb, &[]).await;
        assert_eq!(ip, "0.0.0.0", "{verb}");
        *role = started;
    }
    let finalize = ["upgrade", "--finalize", "--force", "--master", "127.0.0.1"];
    let stages = [&["agent", "framework", "master"][..], &["agent", "master"], &["master"]];
    for (index, open) in (0..VERBS.len()).rev().zip(stages) {
        until("the list of open roles", async || {
            let upgrade = roles[0].api.get("/masters/upgrade").await;
            let all = list(&upgrade["pending"]).iter();
            let all = all.filter(|it| text(&it["reason"]).contains("--allow-anonymous"));
            let mut found = Vec::from_iter(all.map(|it| text(&it["role"])));
            found.sort_unstable();
            if found == open { Ok(()) } else { Err(upgrade.to_string()) }
        })
        .await;
        let refused = Process::run(&home, &finalize).await;
        assert!(refused.code == Some(1) && refused.stderr.contains("is open"), "{refused:?}");
        roles[index].process.terminated().await;
        roles[index] = start(&home, VERBS[index], &["--allow-anonymous"]).await.0;
    }
    registered(&roles[0].api, 1).await;
    let finalized = Process::run(&home, &finalize).await;
    assert_eq!(finalized.code, Some(0), "{finalized:?}");
    assert_eq!(roles[0].api.get("/masters/upgrade").await["finalized"], true);
    let expected =
        ["can run commands on the agents", "disconnected from the master", "no master takes"];
    for role in roles.into_iter().rev() {
        role.stop_allowing(&[AWAY, &expected].concat()).await;
    }
}

#[tokio::test]
async fn dev_serves_only_its_users_and_its_tasks() {
    if !rustix::process::geteuid().is_root() {
        return eprintln!("skipped: needs root");
    }
    let home = Home::new();
    let line = "dev --no-networks --agents 1 --master-port 0 --marathon-port 0 --allow-user 60002";
    let line = Vec::from_iter(line.split(' '));
    let mut process = Process::start_with(&home, &line, &[("SUDO_UID", "60001")]);
    let mut urls = Vec::new();
    for role in ["master    ", "marathon  ", "agent 1   ", "batch     "] {
        urls.push(process.says(role).await);
    }
    let curl = "curl -s --noproxy 127.0.0.1 -o /dev/null -w %{http_code}";
    for url in &urls {
        for (user, status) in [(0, "200"), (60001, "200"), (60002, "200"), (65534, "403")] {
            let line = format!("--reuid {user} --regid {user} --clear-groups {curl} {url}/metrics");
            let asked = Command::new("setpriv").args(line.split(' ')).output().expect("setpriv");
            assert_eq!(
                String::from_utf8_lossy(&asked.stdout),
                status,
                "{user} at {url}: {asked:?}"
            );
        }
    }
    let (master, command) = (&urls[0], format!("id -u; {curl} {}/metrics", urls[0]));
    let job = ["job", "run", "--user", "nobody", "--master", master, "--batch", &urls[3]];
    let ran = Process::run(&home, &[&job[..], &["--", "sh", "-c", &command]].concat()).await;
    assert_eq!(ran.stdout.trim(), "65534\n200", "{ran:?}");
    process.signal(Signal::INT);
    assert_eq!(process.ended().await.code, Some(0));
    home.assert_nothing_left(Vec::new());
}

#[tokio::test]
async fn dev_keeps_its_temporary_folder_if_that_has_volumes() {
    let mut dev = Dev::start(&["--agents", "1"]).await;
    let mut app = sleeper("/writer", 1);
    let external = json!({"name": "notes", "provider": "meros"});
    let volume = json!({"containerPath": "data", "mode": "RW", "external": external});
    app["container"] = json!({"type": "MESOS", "volumes": [volume]});
    app["cmd"] = "echo start >>data/starts; exec sleep 1000".into();
    let has_starts = async |dev: &Dev, starts: &str| {
        until("the volume's file", async || {
            let (master, marathon) = (dev.master.address, dev.marathon.address);
            let line =
                format!("exec --master {master} --marathon {marathon} writer -- cat data/starts");
            let read = Process::run(&dev.home, &Vec::from_iter(line.split(' '))).await;
            if read.stdout == starts { Ok(()) } else { Err(format!("{read:?}")) }
        })
        .await;
    };
    deploy(&dev.marathon, &app).await;
    has_starts(&dev, "start\n").await;
    dev.process.signal(Signal::INT);
    let arguments = dev.process.says("  to go on:       meros dev ").await;
    assert_eq!(dev.process.ended().await.code, Some(0));

    let mut dev = Dev::start_in(dev.home, &Vec::from_iter(arguments.split(' '))).await;
    has_starts(&dev, "start\nstart\n").await;
    dev.process.signal(Signal::INT);
    assert_eq!(dev.process.ended().await.code, Some(0));
}

#[tokio::test]
async fn an_image_of_a_file_gets_its_own_network_unless_it_runs_on_that_of_the_host() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let app = |id| json!({"id": id, "instances": 0, "container": {"docker": {"image": "redis"}}});
    dev.marathon.post("/v2/apps", &app("old")).await.expect(201);
    let before = dev.marathon.get("/v2/apps/old").await["app"]["version"].take();
    let files = dev.home.write("apps.json", json!([app("old"), app("new")]));
    let deployed = dev.home.write("deployed.json", app("deployed"));
    for line in [["apply", "-f", &files], ["app", "deploy", &deployed], ["diff", "-f", &files]] {
        let ended = dev.verb(&line).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }
    for (id, mode) in
        [("old", "host"), ("new", "container/bridge"), ("deployed", "container/bridge")]
    {
        let shown = dev.marathon.get(&format!("/v2/apps/{id}")).await;
        assert_eq!(shown["app"]["networks"], json!([{"mode": mode}]), "{id}");
    }
    assert_eq!(dev.marathon.get("/v2/apps/old").await["app"]["version"], before);
    // Another cluster must get the same app from it.
    let exported = dev.verb(&["export", "apps"]).await;
    assert!(exported.stdout.contains("mode: host"), "{exported:?}");
    dev.stop().await;
}
