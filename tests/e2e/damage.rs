//! A changed byte on disk is noticed, is never served or copied, and is repaired where there is another copy.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use meros_sdk::http::Method;
use meros_sdk::state::{Masters, Transaction};
use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::Value;

use crate::app_waiting::check;
use crate::cluster::{Role, Roles, subscribed};
use crate::home::Home;
use crate::http::{list, text};
use crate::marathon::{deploy, sleeper};
use crate::masters::{leader, three};
use crate::process::Process;
use crate::state::store;

const WRITTEN: &str = "sleep 9999";
const CHANGED: &str = "sleep 1999";
/// Enough megabytes to have a master truncate its log, so that only its database has them.
const LARGE_ROWS: usize = 17;

fn count(file: &str, text: &str) -> usize {
    let bytes = fs::read(file).expect("it is there");
    String::from_utf8_lossy(&bytes).matches(text).count()
}

/// Changes one byte of each copy of [`WRITTEN`], in place.
fn damage(file: &str) {
    let bytes = fs::read(file).expect("it is there");
    let writer = File::options().write(true).open(file).expect("it is there");
    for at in (0..bytes.len()).filter(|at| bytes[*at] == b's') {
        if bytes[at..].starts_with(WRITTEN.as_bytes()) {
            writer.write_all_at(CHANGED.as_bytes(), at as u64).expect("it is writable");
        }
    }
    assert_ne!(count(file, CHANGED), 0, "{file} doesn't have the row");
}

/// Writes more rows with [`WRITTEN`] than a master caches, so that a backup has to read some from the disk.
async fn exceed_cache(rows: &Masters) {
    for number in 0..LARGE_ROWS {
        let value = [WRITTEN.as_bytes(), &vec![0; 1_000_000]].concat();
        let large = Transaction::new().put(format!("large-{number}"), value);
        rows.commit(large).await.expect("it is written");
    }
}

async fn command(rows: &Masters) -> String {
    let (row, _) = rows.get("cmd").await.expect("a master answers");
    String::from_utf8_lossy(&row.expect("it was written").value).into_owned()
}

#[tokio::test]
async fn a_master_repairs_its_store_from_the_others() {
    let home = Home::new();
    let mut masters = three(&home).await.all;
    let addresses = Vec::from_iter(masters.iter().map(Role::address));
    let rows = Masters::new(&addresses, "test", None).expect("addresses");
    let work_dir = |index: usize| home.join(&format!("master-{}", index + 1));
    let database = |index| format!("{}/raft/store/rows.redb", work_dir(index));
    let restart = async |index: usize| {
        let (_, port) = addresses[index].rsplit_once(':').expect("it has a port");
        let line = ["master", "--ip", "127.0.0.1", "--port", port, "--work-dir", &work_dir(index)];
        let mut process = Process::start(&home, &line);
        process.logs("the master is up").await;
        Role::listening(process).await
    };
    rows.commit(Transaction::new().put("cmd", WRITTEN)).await.expect("it is written");

    // The leader has applied the row, and writes it to its file when it stops.
    let first = leader(&masters).await;
    masters[first].process.terminated().await;
    damage(&database(first));
    rows.commit(Transaction::new().put("missed", "yes")).await.expect("two are enough");
    masters[first] = restart(first).await;
    let log = masters[first].process.stderr();
    assert!(log.contains("the state store is damaged") && log.contains("is repaired"), "{log}");
    assert_eq!(count(&database(first), CHANGED), 0);
    assert_ne!(count(&format!("{}.damaged", database(first)), CHANGED), 0);

    // With its vote, and with what it was sent, two masters are a majority.
    let other = (first + 1) % 3;
    masters[other].process.terminated().await;
    rows.commit(Transaction::new().put("later", "yes")).await.expect("two are enough");
    assert_eq!(command(&rows).await, WRITTEN);
    fs::remove_file(database(other)).expect("it is there");
    masters[other] = restart(other).await;
    assert_ne!(count(&database(other), WRITTEN), 0);

    // Now while it runs and leads, with the port that it had.
    exceed_cache(&rows).await;
    let backup = home.join("backup");
    let line = ["master", "backup", &backup, "--master", &addresses.join(",")];
    let back_up = async || {
        until("a backup", async || {
            let ended = Process::run(&home, &line).await;
            if ended.code == Some(0) { Ok(()) } else { Err(ended.stderr) }
        })
        .await;
    };
    back_up().await;
    let running = leader(&masters).await;
    masters[running].process.logs("truncated the log").await;
    let logged = masters[running].process.stderr().len();
    damage(&database(running));
    back_up().await;
    assert_eq!((count(&backup, WRITTEN), count(&backup, CHANGED)), (1 + LARGE_ROWS, 0));
    until("the repair", async || {
        let log = masters[running].process.stderr().split_off(logged);
        if log.contains("is repaired") && log.contains("is up") { Ok(()) } else { Err(log) }
    })
    .await;
    leader(&masters).await;
    assert_eq!((count(&database(running), CHANGED), &*command(&rows).await), (0, WRITTEN));
    for master in &mut masters {
        assert_eq!(master.process.terminated().await.code, Some(0));
    }
}

/// The ids of the masters, once they are three with a vote.
async fn voters(masters: &[Role]) -> Vec<String> {
    until("three masters with a vote", async || {
        let shown = masters[leader(masters).await].api.send(Method::GET, "/masters", "").await;
        let shown = if shown.status == 200 { shown.json() } else { Value::Null };
        let all = list(&shown["masters"]);
        if all.len() != 3 || all.iter().any(|it| it["role"] == "observer") {
            return Err(shown);
        }
        Ok(all.iter().map(|it| text(&it["id"]).to_owned()).collect())
    })
    .await
}

#[tokio::test]
async fn a_master_with_a_damaged_log_joins_again_unless_it_was_removed() {
    let home = Home::new();
    let mut masters = three(&home).await.all;
    let addresses = Vec::from_iter(masters.iter().map(Role::address));
    let rows = Masters::new(&addresses, "test", None).expect("addresses");
    let file = |index: usize, name: &str| home.join(&format!("master-{}/{name}", index + 1));
    let start = |index: usize| {
        let (_, port) = addresses[index].rsplit_once(':').expect("it has a port");
        let line = ["master", "--ip", "127.0.0.1", "--port", port, "--work-dir", &file(index, "")];
        Process::start(&home, &line)
    };
    rows.commit(Transaction::new().put("cmd", WRITTEN)).await.expect("it is written");
    rows.commit(Transaction::new().put("later", "yes")).await.expect("it is written");
    let before = voters(&masters).await;
    let first = leader(&masters).await;
    let (second, third) = ((first + 1) % 3, (first + 2) % 3);

    // Without a leader it waits, and a crash at that point changes nothing.
    masters[first].process.terminated().await;
    masters[second].process.terminated().await;
    damage(&file(first, "raft/store/log"));
    let mut waiting = start(first);
    waiting.logs("a log is damaged").await;
    waiting.signal(Signal::KILL);
    waiting.ended().await;
    for index in [second, first] {
        masters[index] = Role::listening(start(index)).await;
    }
    voters(&masters).await;
    assert_ne!(count(&file(first, "raft.damaged/store/log"), CHANGED), 0);

    for name in ["registry/log", "registry/snapshot", "store/log", "store/snapshot"] {
        masters[second].process.terminated().await;
        fs::remove_file(file(second, &format!("raft/{name}"))).expect("it is there");
        masters[second] = Role::listening(start(second)).await;
        masters[second].process.logs("this master is replaced").await;
        voters(&masters).await;
    }

    // Only the leader can tell that a valid log is an older one. Its other follower is away, so it counts on this one.
    let (log, older) = (file(second, "raft/store/log"), home.join("older-log"));
    fs::copy(&log, &older).expect("it is there");
    let away = if leader(&masters).await == first { third } else { first };
    masters[away].process.terminated().await;
    rows.commit(Transaction::new().put("last", "yes")).await.expect("two are enough");
    masters[away] = Role::listening(start(away)).await;
    voters(&masters).await;
    masters[second].process.terminated().await;
    fs::rename(older, log).expect("it is there");
    masters[second] = Role::listening(start(second)).await;
    masters[second].process.logs("this master is replaced").await;
    let after = voters(&masters).await;
    assert_eq!(after.iter().filter(|id| before.contains(id)).count(), 1, "{before:?} {after:?}");

    // The two new members have all rows, and are a majority.
    masters.remove(third).process.terminated().await;
    assert_eq!(command(&rows).await, WRITTEN);
    let leading = masters[leader(&masters).await].address();
    let line = ["master", "remove", &addresses[third], "--master", &leading];
    check(&Process::run(&home, &line).await, 0, &[]);
    fs::remove_file(file(third, "raft/registry/log")).expect("it is there");
    check(&start(third).ended().await, 3, &["it is no member", "an empty work directory"]);
    for master in &mut masters {
        assert_eq!(master.process.terminated().await.code, Some(0));
    }
}

#[tokio::test]
async fn a_single_master_stops_and_names_the_remedy() {
    let home = Home::new();
    let (work_dir, backup) = (home.join("master"), home.join("backup"));
    let mut master = Role::start(&home, "master", &["--work-dir", &work_dir]).await;
    let rows = store(&master.address(), "test");
    rows.commit(Transaction::new().put("cmd", WRITTEN)).await.expect("it is written");
    master.stop().await;
    master = Role::start(&home, "master", &["--work-dir", &work_dir]).await;
    exceed_cache(&store(&master.address(), "test")).await;
    let line = ["master", "backup", &backup, "--master", &master.address()];
    assert_eq!(Process::run(&home, &line).await.code, Some(0));
    fs::remove_file(&backup).expect("it was written");

    damage(&format!("{work_dir}/raft/store/rows.redb"));
    let refused = Process::run(&home, &line).await;
    assert!(refused.code == Some(1) && !Path::new(&backup).exists(), "{refused:?}");
    let line = ["master", "--ip", "127.0.0.1", "--port", "0", "--work-dir", &work_dir];
    for (ended, code) in [(master.process.ended().await, 1), (Process::run(&home, &line).await, 3)]
    {
        let last = ended.stderr.lines().last().unwrap_or_default();
        let names_remedy =
            last.contains("rows.redb is damaged") && last.contains("restore a backup");
        assert!(ended.code == Some(code) && names_remedy, "{ended:?}");
    }
}

#[tokio::test]
async fn a_single_master_that_lacks_a_file_does_not_begin_anew() {
    let home = Home::new();
    let (work_dir, aside) = (home.join("master"), home.join("aside"));
    let file = |name: &str| format!("{work_dir}/raft/{name}");
    let start = async || Role::start(&home, "master", &["--work-dir", &work_dir]).await;

    // What a crash during the first start leaves is no damage.
    start().await.stop().await;
    fs::remove_dir_all(file("store")).expect("it is there");
    fs::remove_file(file("registry/has-store-v1")).expect("it is there");
    fs::rename(file("registry/log"), file("registry/first-log")).expect("it is there");
    let master = start().await;
    let rows = store(&master.address(), "test");
    rows.commit(Transaction::new().put("cmd", WRITTEN)).await.expect("it is written");
    master.stop().await;

    let line = ["master", "--ip", "127.0.0.1", "--port", "0", "--work-dir", &work_dir];
    let recover = ["master", "recover", "--others-are-lost", "--work-dir", &work_dir];
    for name in
        ["registry", "registry/log", "registry/snapshot", "store", "store/log", "store/snapshot"]
    {
        fs::rename(file(name), &aside).expect("it is there");
        let group = name.split('/').next().expect("it has a first part");
        check(&Process::run(&home, &line).await, 3, &[&file(group), "restore a backup"]);
        // The store's rows are in its database, so a recovery does without that snapshot.
        if name != "store/snapshot" {
            let recovery = Process::run(&home, &recover).await;
            assert_ne!(recovery.code, Some(0), "without {name}: {recovery:?}");
        }
        assert!(!Path::new(&work_dir).join("pause-at-start").exists(), "paused without {name}");
        assert!(!Path::new(&file(name)).exists(), "{name} was made anew");
        fs::rename(&aside, file(name)).expect("it is there");
    }
    let master = start().await;
    assert_eq!(command(&store(&master.address(), "test")).await, WRITTEN);
    master.stop().await;
}

#[tokio::test]
async fn marathon_refuses_a_damaged_file() {
    let roles = Roles::start(0).await;
    let mut marathon = roles.marathon().await;
    subscribed(&roles.master.api).await;
    let mut app = sleeper("app", 0);
    app["cmd"] = WRITTEN.into();
    deploy(&marathon.api, &app).await;
    marathon.process.signal(Signal::TERM);
    marathon.process.ended().await;

    let (work_dir, master) = (roles.home.join("marathon"), roles.master.address());
    damage(&format!("{work_dir}/state.redb"));
    let line = format!(
        "marathon --ip 127.0.0.1 --port 0 --state file --master {master} --work-dir {work_dir}"
    );
    let ended = Process::run(&roles.home, &Vec::from_iter(line.split(' '))).await;
    assert!(ended.code == Some(3) && ended.stderr.contains("state.redb is damaged"), "{ended:?}");
    roles.stop().await;
}
