//! The store on disk: answered operations survive a crash, and the log doesn't grow without bound.

mod several;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_master_raft::PersistedState;
use meros_master_store::{Change, Commit, LeaseId, LeaseMode, Limits, Op, Precondition, Refused};
use meros_proto::raft::Member;
use meros_proto::state::ListRequest;

use super::handle::StoreHandle;
use super::open::{Ended, begin, start};
use super::view::View;
use crate::log::raft::tests::member_info;

const FILES: [&str; 3] = ["log", "snapshot", "rows.redb"];

/// Starts the store of a single master in `dir`.
fn open(dir: &Path, limits: &Limits) -> (StoreHandle, Ended) {
    let address = "127.0.0.1:1".to_owned();
    if !dir.join("log").exists() {
        let member = Member { id: 7, address: address.clone() };
        begin(dir, member, &PersistedState::default(), limits.clone()).expect("room on the disk");
    }
    start(dir, member_info(&address), limits.clone()).expect("it starts")
}

async fn stop((handle, ended): (StoreHandle, Ended)) {
    handle.stop().await;
    ended.await.expect("no panic").expect("it stops in order");
}

fn put(key: &str, value: Vec<u8>, lease_mode: LeaseMode) -> Op {
    let (precondition, leased) = (Precondition::Any, lease_mode != LeaseMode::Nothing);
    let change = Change::Put { key: key.into(), value: Bytes::from(value), precondition, leased };
    let namespace = Arc::from("test");
    Op::Commit(Commit { namespace, principal: None, id: 0, lease_mode, changes: vec![change] })
}

async fn apply(handle: &StoreHandle, op: Op) -> Result<u64, Refused> {
    handle.apply(op, 100).await.expect("it isn't busy")
}

fn rows(handle: &StoreHandle) -> Vec<(String, Bytes)> {
    let view = View::open(handle.shared.database().read().expect("it reads"), "test", None, 0)
        .expect("known");
    let page = view.page(&ListRequest::default()).expect("it reads");
    page.rows.into_iter().map(|row| (row.key, row.value)).collect()
}

#[tokio::test]
async fn answered_operations_survive_a_crash() {
    let (dir, limits) = (tempfile::tempdir().expect("a folder"), Limits::default());
    let mut running = open(dir.path(), &limits);
    for life in 0..4_u8 {
        let mut tasks = tokio::task::JoinSet::new();
        for number in 0..50_u8 {
            let handle = running.0.clone();
            let op = put(&format!("{number}"), vec![life; 1_000], LeaseMode::Nothing);
            tasks.spawn(async move { apply(&handle, op).await.expect("it fits") });
        }
        tasks.join_all().await;
        running.0.catch_up().await.expect("it leads");
        let before = rows(&running.0);
        assert!(before.len() == 50 && before.iter().all(|(_, value)| value[0] == life));
        // The state after a crash: the log, and the synced part of the database.
        let crashed = tempfile::tempdir().expect("a folder");
        for name in FILES {
            fs::copy(dir.path().join(name), crashed.path().join(name)).expect("it is there");
        }
        let after = open(crashed.path(), &limits);
        assert_eq!(rows(&after.0), before);
        stop(after).await;
        // An orderly stop writes everything to the database.
        stop(running).await;
        running = open(dir.path(), &limits);
        assert_eq!(rows(&running.0), before);
    }
    stop(running).await;
}

#[tokio::test]
async fn repeated_writes_of_a_row_use_a_bounded_amount_of_disk() {
    let dir = tempfile::tempdir().expect("a folder");
    let limits = Limits { history: 100, ..Limits::default() };
    let running = open(dir.path(), &limits);
    let size = || fs::metadata(dir.path().join("rows.redb")).expect("it is there").len();
    let mut sizes = Vec::new();
    for _ in 0..4 {
        for _ in 0..500 {
            apply(&running.0, put("k", vec![7; 1_000], LeaseMode::Nothing)).await.expect("it fits");
        }
        sizes.push(size());
    }
    assert!(sizes[3] < 64 << 20, "{sizes:?}");
    assert_eq!(rows(&running.0).len(), 1);
    stop(running).await;
}

#[tokio::test]
async fn a_lease_also_expires_after_a_restart() {
    let (dir, limits) = (tempfile::tempdir().expect("a folder"), Limits::default());
    let running = open(dir.path(), &limits);
    let ttl = Duration::from_millis(600);
    let begin = put("held", vec![1], LeaseMode::Begin { ttl });
    let lease = LeaseId(apply(&running.0, begin).await.expect("it begins"));
    for _ in 0..4 {
        tokio::time::sleep(ttl / 2).await;
        let kept = running.0.keep_alive(Arc::from("test"), None, lease).await;
        assert_eq!(kept.expect("it isn't busy"), Ok(ttl));
    }
    stop(running).await;
    let running = open(dir.path(), &limits);
    assert_eq!(rows(&running.0).len(), 1, "it has its full length again");
    let mut revisions = running.0.shared.notifier.subscribe("test").expect("it runs");
    let gone = tokio::time::timeout(Duration::from_secs(20), revisions.changed());
    gone.await.expect("it ends").expect("the store goes on");
    assert_eq!(rows(&running.0).len(), 0);
    let late = apply(&running.0, put("k", vec![2], LeaseMode::Under(lease))).await;
    assert_eq!(late, Err(Refused::LeaseEnded(lease)));
    stop(running).await;
}

#[tokio::test]
async fn a_restored_store_has_the_rows_but_no_leases_and_repeats_no_revision() {
    let (dir, limits) = (tempfile::tempdir().expect("a folder"), Limits::default());
    let lost = open(dir.path(), &limits);
    apply(&lost.0, put("kept", vec![1], LeaseMode::Nothing)).await.expect("it fits");
    let begin = put("leader", vec![2], LeaseMode::Begin { ttl: Duration::from_hours(1) });
    let lease = LeaseId(apply(&lost.0, begin).await.expect("it begins"));
    let chunks = lost.0.export().await.expect("it leads");
    let mut last = apply(&lost.0, put("late", vec![3], LeaseMode::Nothing)).await.expect("it fits");
    stop(lost).await;

    for attempt in ["first", "second"] {
        let work_dir =
            meros_runtime::work_dir::WorkDir::take(&dir.path().join(attempt)).expect("new");
        super::restore(&work_dir, &chunks.iter().map(|it| &it[..]).collect::<Vec<_>>(), |_| false)
            .expect("valid");
        let restored = open(&work_dir.file("raft/store"), &limits);
        assert_eq!(rows(&restored.0), [("kept".to_owned(), Bytes::from(vec![1]))]);
        let fenced = apply(&restored.0, put("k", vec![4], LeaseMode::Under(lease))).await;
        assert_eq!(fenced, Err(Refused::LeaseEnded(lease)));
        let view =
            View::open(restored.0.shared.database().read().expect("it reads"), "test", None, 0);
        assert!(view.expect("known").changes("", last).is_err(), "a watcher must list again");
        let next =
            apply(&restored.0, put("k", vec![4], LeaseMode::Nothing)).await.expect("it fits");
        assert!(next > std::mem::replace(&mut last, next));
        stop(restored).await;
    }
}

#[test]
fn a_recovery_does_not_take_a_lost_database_for_an_empty_one() {
    let dir = tempfile::tempdir().expect("a folder");
    // The log was just truncated, so no entry shows the gap.
    let mut former = PersistedState::default();
    former.snapshot.index = 40;
    let member = Member { id: 7, address: String::new() };
    let begun = begin(dir.path(), member, &former, Limits::default());
    assert!(matches!(begun, Err(super::StoreError::Gap { found: 41, applied: 0 })), "{begun:?}");
    assert!(!dir.path().join("log").exists());
}
