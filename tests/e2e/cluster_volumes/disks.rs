//! Masters that have lost changes, and the trash. `tests/sim/disks` has the combinations.

use std::fs;

use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::json;

use super::moves::{WritingApp, kill};
use super::{all_deleted, released, status};
use crate::app_waiting::check;
use crate::cluster::{Role, Roles, registered};
use crate::http::text;

impl WritingApp {
    async fn succeeds(&self, line: &str, parts: &[&str]) {
        check(&self.run(line).await, 0, parts);
    }

    /// Creates a volume with one file.
    async fn import(&self, name: &str, agent: usize, contents: &str) {
        let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
        header.set_size(contents.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        archive.append_data(&mut header, "file", contents.as_bytes()).expect("it is in memory");
        let file = self.roles.home.join("in.tar");
        fs::write(&file, archive.into_inner().expect("it is in memory")).expect("it is ours");
        self.succeeds(&format!("volume import {name} {file} --agent 127.0.0.{agent}"), &[]).await;
    }

    /// `which` has the arguments that select a volume or a copy.
    async fn exports(&self, which: &str, contents: &str) {
        let file = self.roles.home.join("out.tar");
        self.succeeds(&format!("volume export {which} {file}"), &[]).await;
        let archive = fs::read(file).expect("it was written");
        assert!(String::from_utf8_lossy(&archive).contains(contents), "{which} lacks {contents}");
    }

    /// Backs the masters up while `db` moves to the second agent, where its app then writes.
    async fn back_up_during_move(&self) {
        self.writes_on(1).await;
        let mut command = self.begin_held_move().await;
        self.succeeds(&format!("master backup {}", self.roles.home.join("backup")), &[]).await;
        self.let_task_end();
        check(&command.ended().await, 0, &["is moved to"]);
    }

    async fn restore_masters(&mut self) {
        let (backup, work_dir) = (self.roles.home.join("backup"), self.roles.home.join("restored"));
        self.succeeds(&format!("master restore {backup} --work-dir {work_dir}"), &[]).await;
        let Roles { master, home, .. } = &mut self.roles;
        let port = master.api.address.port().to_string();
        kill(&mut master.process).await;
        *master = Role::start(home, "master", &["--port", &port, "--work-dir", &work_dir]).await;
        registered(&master.api, 2).await;
    }
}

#[tokio::test]
async fn restored_masters_find_moved_and_later_volumes_and_leave_a_conflict_to_the_operator() {
    let mut cluster = WritingApp::start().await;
    cluster.import("again", 1, "the first").await;
    cluster.back_up_during_move().await;
    cluster.succeeds("volume rm again", &["volume reinstate"]).await;
    cluster.import("again", 2, "the second").await;
    cluster.import("later", 2, "the later one").await;
    let (task, master) = (cluster.writes_on(2).await, cluster.roles.master.api.clone());
    let moved = status(&master, "db").await;
    cluster.restore_masters().await;

    until("the moved copy", async || {
        let found = status(&master, "db").await;
        let is_same = ["id", "lineage", "move", "conflict"].iter().all(|it| found[it] == moved[it]);
        if is_same { Ok(()) } else { Err(found) }
    })
    .await;
    cluster.until_shown("volume ls", "later").await;
    cluster.until_shown("why again", "127.0.0.1 (removed or replaced)").await;
    cluster.until_shown("why again", "on 127.0.0.2 (").await;
    cluster.until_shown("status", "meros volume choose").await;
    cluster.succeeds("volume ls", &["blocked by a conflict"]).await;
    cluster.exports("again --copy 127.0.0.1", "the first").await;
    check(&cluster.run("volume choose again 127.0.0.3").await, 1, &["means 0 copies"]);
    released(&master, "again").await;
    cluster.succeeds("volume choose again 127.0.0.2", &["on 127.0.0.1 is in the trash"]).await;
    cluster.exports("again", "the second").await;
    cluster.exports("--removed again", "the first").await;
    cluster.exports("later", "the later one").await;
    assert_eq!(cluster.writes_on(2).await, task, "the app has run on");
    cluster.stop_after_crashes().await;
}

#[tokio::test]
async fn a_new_leader_gives_away_nothing_that_a_stopped_marathon_may_need() {
    let mut cluster = WritingApp::start().await;
    cluster.writes_on(1).await;
    cluster.succeeds("app remove writer", &[]).await;
    released(&cluster.roles.master.api, "db").await;
    cluster.marathon.process.terminated().await;
    // This one has its state with the masters, and no task by which an agent could tell of it.
    cluster.marathon = cluster.roles.marathon_with(&[]).await;
    cluster.succeeds("app run --name shop/idle --replicas 0 --volume db:/data busybox", &[]).await;
    kill(&mut cluster.marathon.process).await;
    let Roles { master, home, .. } = &mut cluster.roles;
    let (port, work_dir) = (master.api.address.port().to_string(), home.join("master"));
    kill(&mut master.process).await;
    *master = Role::start(home, "master", &["--port", &port, "--work-dir", &work_dir]).await;
    registered(&master.api, 2).await;

    let removal = master.api.delete("/objects/volumes/db").await.text;
    assert!(removal.contains("marathon, which doesn't answer, may have a definition"), "{removal}");
    let creation = master.api.put("/objects/namespaces/shop", &json!({})).await.text;
    assert!(creation.contains("marathon doesn't answer, and may have apps"), "{creation}");
    cluster.marathon = cluster.roles.marathon_with(&[]).await;
    until("the answer of Marathon", async || {
        let refusal = cluster.roles.master.api.delete("/objects/volumes/db").await.text;
        if refusal.contains("the app /shop/idle names") { Ok(()) } else { Err(refusal) }
    })
    .await;
    cluster.stop_after_crashes().await;
}

#[tokio::test]
async fn a_removed_volume_stays_in_the_trash_apart_from_the_next_of_its_name() {
    let cluster = WritingApp::start().await;
    let master = &cluster.roles.master.api;
    cluster.writes_on(1).await;
    let (old, first) = (status(master, "db").await, cluster.data(1).await);
    let id = text(&old["id"]);
    cluster.succeeds("app suspend writer", &[]).await;
    check(&cluster.run("volume rm db").await, 1, &["the app /writer names the volume db"]);
    cluster.marathon.process.signal(Signal::STOP);
    check(&cluster.run("volume rm db").await, 1, &["marathon, which doesn't answer, may have"]);
    cluster.marathon.process.signal(Signal::CONT);
    cluster.succeeds("volume rm db --force", &[&format!("volume reinstate {id}")]).await;
    until("the beginning of its day", async || {
        let entry = master.get(&format!("/objects/volume-deletions/{id}")).await;
        if entry["spec"]["after"].is_string() { Ok(()) } else { Err(entry) }
    })
    .await;
    cluster.import("db", 1, "the new one").await;
    cluster.exports(&format!("--removed {id}"), "1\n2\n3\n").await;

    // The export's claim outlasts it for a moment.
    cluster.exports("db", "the new one").await;
    let second = cluster.data(1).await;
    check(&cluster.run(&format!("volume reinstate {id}")).await, 1, &["--replace"]);
    let line = format!("volume reinstate {id:.8} --replace");
    cluster.succeeds(&line, &["is in the trash", "is reinstated"]).await;
    assert_eq!(status(master, "db").await["lineage"], id);
    cluster.succeeds("app scale writer=1", &[]).await;
    cluster.writes_on(1).await;
    assert_eq!(cluster.data(1).await, first);

    cluster.exports("--removed db", "the new one").await;
    let other = master.get("/objects/volume-deletions").await[0]["name"].take();
    cluster.succeeds(&format!("volume rm --purge {}", text(&other)), &["is being deleted"]).await;
    all_deleted(master).await;
    assert!(!second.exists() && first.exists());
    cluster.marathon.stop().await;
    cluster.roles.stop().await;
}
