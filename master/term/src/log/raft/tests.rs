//! Members with real files and connections.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use meros_master_core::registry::ops::{AgentAdmitted, AgentRemoved, ClusterCreated};
use meros_master_core::registry::{Op, State, VERSION};
use meros_master_raft::Committed;
use meros_proto::ids::{AgentId, ClusterId};
use meros_proto::raft::{Member, Snapshot};
use meros_proto::time::Timestamp;
use meros_runtime::durable::Durable;
use meros_runtime::log_file::{LogFile, faults};
use meros_test_kit::until_true;

use super::record::LogRecord;
use super::state_machine::StateMachine;
use super::storage::MemberStorage;
use super::{
    LeaderLog, MasterAddress, MemberInfo, Node, PersistedState, REGISTRY, RaftStatus, Registry,
    STORE,
};

fn created() -> Op {
    let id = ClusterId::parse("c").expect("a valid id");
    ClusterCreated { id, version: VERSION, created: Timestamp::from_millis(1) }.into()
}

fn admitted(number: usize, bytes: usize) -> Op {
    let agent = AgentId::parse(&format!("c-S{number}")).expect("a valid id");
    AgentAdmitted { agent, info: Bytes::from(vec![7; bytes]) }.into()
}

fn removed(number: usize) -> Op {
    let agent = AgentId::parse(&format!("c-S{number}")).expect("a valid id");
    AgentRemoved { agent }.into()
}

fn create_files(folder: &Path) {
    let member = Member { id: 7, address: "127.0.0.1:1".to_owned() };
    let saved = PersistedState::founding(member, Registry::encode(&State::default()));
    MemberStorage::create(folder, REGISTRY, &saved).expect("room on the disk");
}

/// A single member for tests that need one but don't use it. Its files are deleted immediately.
pub(crate) fn single_member() -> Node<Registry> {
    let dir = tempfile::tempdir().expect("a temporary folder");
    create_files(dir.path());
    start(dir.path()).0
}

fn open(snapshot: &Snapshot) -> Result<Registry, String> {
    Registry::open(snapshot, VERSION)
}

/// A master at `address` without a certificate.
pub(crate) fn member_info(address: &str) -> MemberInfo {
    let identities = tokio::sync::watch::channel(None).1;
    MemberInfo {
        address: MasterAddress::new(address.to_owned(), ""),
        is_observer: false,
        registry_version: VERSION,
        identities,
    }
}

/// Starts a single member. Also returns its term.
fn start(folder: &Path) -> (Node<Registry>, u64, std::thread::JoinHandle<()>) {
    let started = Node::start(folder, REGISTRY, member_info("127.0.0.1:1"), open);
    let (node, thread) = started.expect("a valid folder");
    let RaftStatus::Leading { term } = *node.status().borrow() else {
        panic!("a single member leads immediately")
    };
    (node, term, thread)
}

async fn stop((node, thread): (Node<Registry>, std::thread::JoinHandle<()>)) {
    node.stop().await;
    thread.join().expect("it doesn't panic");
}

fn state(node: &Node<Registry>) -> State {
    node.read_state(|registry| registry.state().clone()).expect("it runs")
}

#[tokio::test]
async fn commits_survive_a_restart() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    create_files(dir.path());
    let ops = [created(), admitted(1, 10), admitted(2, 10), removed(1)];
    let (node, term, thread) = start(dir.path());
    let mut log = LeaderLog::new(node.clone(), term);
    log.commit(ops[..2].to_vec()).expect("room on the disk");
    log.commit(ops[2..].to_vec()).expect("room on the disk");
    assert_eq!(Ok(state(&node)), State::fold(&ops));
    stop((node, thread)).await;
    let (node, later, thread) = start(dir.path());
    assert_eq!(Ok(state(&node)), State::fold(&ops));
    assert!(later > term, "each start begins a term");
    let mut log = LeaderLog::new(node.clone(), term);
    log.commit(vec![removed(2)]).expect_err("the former leader has stepped down");
    assert_eq!(Ok(state(&node)), State::fold(&ops));
    stop((node, thread)).await;
}

#[tokio::test]
async fn a_long_log_is_cut_after_a_snapshot() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    create_files(dir.path());
    let (node, term, thread) = start(dir.path());
    let mut log = LeaderLog::new(node.clone(), term);
    let mut ops = vec![created()];
    ops.extend((0..3_000).flat_map(|_| [admitted(1, 4_000), removed(1)]));
    ops.push(admitted(2, 5));
    for batch in ops.chunks(200) {
        log.commit(batch.to_vec()).expect("room on the disk");
    }
    let deadline = tokio::time::Instant::now() + Duration::from_secs(20);
    loop {
        let written = std::fs::metadata(dir.path().join("log")).expect("it is there").len();
        if written < 11 << 20 {
            break;
        }
        assert!(tokio::time::Instant::now() < deadline, "the log has {written} bytes");
        // Entries that arrive during a slow snapshot stay in the log, so write some for the next
        // one.
        let more: Vec<Op> = (0..20).flat_map(|_| [admitted(1, 4_000), removed(1)]).collect();
        log.commit(more.clone()).expect("room on the disk");
        ops.extend(more);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    stop((node, thread)).await;
    let (_, records) = LogFile::<LogRecord>::open(&dir.path().join("log"), "registry raft log")
        .expect("a valid log");
    assert!(records.len() < 60, "{} records", records.len());
    let (node, _, thread) = start(dir.path());
    assert_eq!(Ok(state(&node)), State::fold(&ops));
    stop((node, thread)).await;
}

#[tokio::test]
async fn a_log_that_has_grown_over_several_restarts_is_cut_too() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    create_files(dir.path());
    let (mut ops, mut committed) = (vec![created()], 0);
    // Each run writes 5 MB.
    for _ in 0..4 {
        let (node, term, thread) = start(dir.path());
        ops.extend((0..50).flat_map(|_| [admitted(1, 100_000), removed(1)]));
        let mut log = LeaderLog::new(node.clone(), term);
        log.commit(ops[committed..].to_vec()).expect("room on the disk");
        committed = ops.len();
        stop((node, thread)).await;
    }
    let (node, _, thread) = start(dir.path());
    let length = || std::fs::metadata(dir.path().join("log")).expect("it is there").len();
    until_true("a short log", async || length() <= 16 << 20).await;
    assert_eq!(Ok(state(&node)), State::fold(&ops));
    stop((node, thread)).await;
}

#[test]
fn an_invalid_entry_or_snapshot_stops_the_member() {
    let mut registry = open(&Snapshot::default()).expect("it is empty");
    let data = Some(Bytes::from_static(&[9, 0, 0, 0, 1]));
    let cut_off = Committed { index: 2, term: 1, data };
    let error = registry.apply(vec![cut_off]).expect_err("it is cut off");
    assert_eq!(error, "entry 2 ends too early");
    let error = registry.restore(&Snapshot::default()).expect_err("it is empty");
    assert_eq!(error, "the registry's snapshot is empty");
}

#[test]
fn a_folder_of_another_group_is_rejected() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    create_files(dir.path());
    let error =
        MemberStorage::open(dir.path(), "store").err().expect("it is the registry's").to_string();
    assert!(error.contains("registry raft log"), "{error}");
}

#[tokio::test]
async fn commits_survive_a_failure_of_any_write() {
    for after in 0.. {
        let dir = tempfile::tempdir().expect("a temporary folder");
        create_files(dir.path());
        faults::fail_once(dir.path(), after);
        let started = Node::start(dir.path(), REGISTRY, member_info("127.0.0.1:1"), open);
        let mut committed = Vec::new();
        if let Ok((node, thread)) = started {
            let status = node.status().borrow().clone();
            if let RaftStatus::Leading { term } = status {
                let mut log = LeaderLog::new(node.clone(), term);
                for op in [created(), admitted(1, 10), admitted(2, 10), removed(1)] {
                    if log.commit(vec![op.clone()]).is_err() {
                        break;
                    }
                    committed.push(op);
                }
            }
            stop((node, thread)).await;
        }
        let is_over = !faults::heal(dir.path());
        let (node, _, thread) = start(dir.path());
        let state = state(&node);
        // The failed write may have been durable, but nothing else.
        let ops = [created(), admitted(1, 10), admitted(2, 10), removed(1)];
        let known = State::fold(&committed);
        let next = State::fold(&ops[..ops.len().min(committed.len() + 1)]);
        assert!(known == Ok(state.clone()) || next == Ok(state), "fault {after}");
        stop((node, thread)).await;
        if is_over {
            assert!(after > 3, "there are more than {after} writes");
            return;
        }
    }
}

#[test]
fn the_sample_of_the_mark_makes_a_missing_store_damage() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/formats");
    let store_of = |release: &str| super::saved(&samples.join(release).join(STORE), STORE);
    assert!(matches!(store_of("0.3.0"), Ok(None)));
    assert!(store_of("0.4.0").is_err_and(|it| it.to_string().contains("0.4.0/store")));
}
