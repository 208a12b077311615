//! The store on several masters, with real connections and files.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_master_raft::{MemberId, PersistedState};
use meros_master_store::{LeaseId, LeaseMode, Limits, Write};
use meros_proto::raft::change::Kind;
use meros_proto::raft::raft_link_server::RaftLinkServer;
use meros_proto::raft::{Change, Member};
use meros_runtime::server;
use meros_runtime::tls::accept::Security;
use meros_test_kit::until_true;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use super::{apply, put, rows, stop};
use crate::log::raft::tests::member_info;
use crate::log::raft::{self, MemberInfo, RaftService, RaftStatus, STORE};
use crate::store::handle::{StoreHandle, StoreUnavailable};
use crate::store::open::{Ended, begin, start};
use crate::trust;

/// A master without everything but the store.
struct Host {
    id: MemberId,
    address: String,
    dir: tempfile::TempDir,
    /// `None`: it is stopped.
    running: Option<(StoreHandle, Ended)>,
    serving: Serving,
}

struct Serving {
    stopping: CancellationToken,
    task: JoinHandle<()>,
}

impl Host {
    /// Starts a single master, or one that waits to join.
    async fn new(id: MemberId, is_alone: bool) -> Self {
        let dir = tempfile::tempdir().expect("a folder");
        let bound = server::listen(([127, 0, 0, 1], 0).into()).await.expect("a free port");
        let address = bound.1.address.to_string();
        drop(bound);
        let member = Member { id, address: address.clone() };
        match is_alone {
            true => begin(dir.path(), member, &PersistedState::default(), Limits::default()),
            false => {
                raft::create(dir.path(), STORE, &PersistedState::joining(id)).map_err(Into::into)
            }
        }
        .expect("room on the disk");
        let running = run(dir.path(), &address);
        let serving = serve(&running.0, &address).await;
        Self { id, address, dir, running: Some(running), serving }
    }

    fn handle(&self) -> &StoreHandle {
        &self.running.as_ref().expect("it runs").0
    }

    /// Blocks connections to this host, but not from it.
    async fn cut_off(&mut self) {
        self.serving.stopping.cancel();
        (&mut self.serving.task).await.expect("no panic");
    }

    async fn reconnect(&mut self) {
        self.serving = serve(self.handle(), &self.address).await;
    }

    async fn stop(&mut self) {
        stop(self.running.take().expect("it runs")).await;
        self.cut_off().await;
    }

    async fn restart(&mut self) {
        self.running = Some(run(self.dir.path(), &self.address));
        self.reconnect().await;
    }

    /// Reads the files of a stopped host.
    fn saved(&self) -> PersistedState {
        assert!(self.running.is_none(), "what is open is not to be opened twice");
        raft::saved(self.dir.path(), STORE).expect("it reads").expect("it is there")
    }

    fn leads(&self) -> bool {
        matches!(*self.handle().node().status().borrow(), RaftStatus::Leading { .. })
    }

    /// The content of its database.
    fn all(&self) -> (Vec<Write>, u64) {
        let mut all = Vec::new();
        let read = self.handle().shared.database().for_each_write(&mut |write| {
            all.push(write);
            Ok(())
        });
        let (_, revision) = read.expect("it reads");
        (all, revision)
    }
}

fn run(dir: &Path, address: &str) -> (StoreHandle, Ended) {
    let info = MemberInfo { identities: trust::tests::master(), ..member_info(address) };
    start(dir, info, Limits::default()).expect("it starts")
}

/// Serves Raft connections of the other masters.
async fn serve(handle: &StoreHandle, address: &str) -> Serving {
    let stopping = CancellationToken::new();
    let service = RaftService::new(raft::tests::single_member(), handle.node(), stopping.clone());
    let service = Arc::new(service);
    let (security, accepted) = Security::new(trust::tests::master(), true).with_framed();
    let receiving = Arc::clone(&service).receive(accepted);
    let service = RaftLinkServer::from_arc(service).max_decoding_message_size(16 << 20);
    let routes = Routes::new(service).prepare();
    let address = address.parse().expect("it was an address before");
    let (listener, _) = server::listen(address).await.expect("the port is free again");
    let serving =
        server::serve(listener, routes, Default::default(), Some(security), stopping.clone());
    let task = tokio::spawn(async { tokio::join!(serving, receiving).0 });
    Serving { stopping, task }
}

/// Three hosts. The first leads; the others join after it has written some rows.
async fn three() -> [Host; 3] {
    let first = Host::new(1, true).await;
    apply(first.handle(), put("before", vec![1; 1 << 10], LeaseMode::Nothing))
        .await
        .expect("it fits");
    let hosts = [first, Host::new(2, false).await, Host::new(3, false).await];
    let node = hosts[0].handle().node();
    for host in &hosts[1..] {
        let member = Some(Member { id: host.id, address: host.address.clone() });
        let change = Change { kind: Kind::Learner.into(), member };
        node.change(change).await.expect("one after the other");
        until_true("a vote", async || {
            let all = node.members().expect("it runs").all;
            all.iter().any(|it| it.member.id == host.id && it.is_voter)
        })
        .await;
    }
    hosts
}

async fn stop_all(hosts: &mut [Host]) {
    for host in hosts {
        host.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_leader_answers_nothing_and_becomes_a_follower() {
    let mut hosts = three().await;
    let handle = hosts[0].handle().clone();
    apply(&handle, put("k", vec![1], LeaseMode::Nothing)).await.expect("it fits");
    let mut watching = handle.shared.notifier.subscribe("test").expect("it leads");

    hosts[0].cut_off().await;
    let (read, written) =
        tokio::join!(handle.catch_up(), handle.apply(put("k", vec![2], LeaseMode::Nothing), 100));
    assert!(matches!(read, Err(StoreUnavailable::NotLeader)), "{read:?}");
    assert!(matches!(written, Err(StoreUnavailable::NotLeader)), "{written:?}");
    watching.wait_for(|_| false).await.expect_err("the watcher has to ask another master");

    until_true("another leader", async || hosts[1..].iter().any(Host::leads)).await;
    let next = hosts.iter().rposition(Host::leads).expect("it was there just now");
    apply(hosts[next].handle(), put("k", vec![3], LeaseMode::Nothing))
        .await
        .expect("most are there");
    hosts[next].handle().catch_up().await.expect("it leads");
    let value = |host: &Host| rows(host.handle()).into_iter().find(|row| row.0 == "k");
    let newest = Some(("k".to_owned(), Bytes::from_static(&[3])));
    assert_eq!(value(&hosts[next]), newest);

    hosts[0].reconnect().await;
    until_true("the same rows everywhere", async || hosts.iter().all(|host| value(host) == newest))
        .await;
    assert_eq!(hosts[0].all(), hosts[next].all());
    stop_all(&mut hosts).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_restarts_under_a_new_leader() {
    let mut hosts = three().await;
    let ttl = Duration::from_secs(6);
    let begin = put("held", vec![1], LeaseMode::Begin { ttl });
    let lease = LeaseId(apply(hosts[0].handle(), begin).await.expect("it begins"));
    sleep(ttl / 2).await;
    hosts[0].handle().node().transfer(2);
    until_true("the new leader", async || hosts[1].leads()).await;
    let began = Instant::now();
    let refused = hosts[0].handle().keep_alive(Arc::from("test"), None, lease).await;
    assert!(matches!(refused, Err(StoreUnavailable::NotLeader)), "{refused:?}");
    let is_held = |host: &Host| rows(host.handle()).iter().any(|row| row.0 == "held");
    until_true("the end of the lease", async || !is_held(&hosts[1])).await;
    // The lease began slightly before the test measured it.
    assert!(began.elapsed() > ttl * 3 / 4, "{:?}", began.elapsed());
    until_true("its end everywhere", async || !hosts.iter().any(is_held)).await;
    stop_all(&mut hosts).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lacks_too_much_of_the_log_receives_the_database() {
    let mut hosts = three().await;
    hosts[2].stop().await;
    let old = hosts[2].saved().entries.last().expect("it had some").index;
    let leader = hosts[0].handle().clone();
    let is_heard_of = || {
        let all = leader.node().members().expect("it runs").all;
        all.iter().any(|it| it.member.id == 3 && it.is_active)
    };
    until_true("that the third isn't waited for", async || !is_heard_of()).await;

    let ttl = Duration::from_secs(600);
    apply(&leader, put("held", vec![1], LeaseMode::Begin { ttl })).await.expect("it begins");
    for number in 0..60_u8 {
        let row = put(&format!("{}", number % 7), vec![number; 900_000], LeaseMode::Nothing);
        apply(&leader, row).await.expect("it fits");
    }
    let log = hosts[0].dir.path().join("log");
    let length = || std::fs::metadata(&log).expect("it is there").len();
    until_true("a log that was cut", async || length() < 45 << 20).await;

    hosts[2].restart().await;
    until_true("the same revision", async || hosts[2].all().1 == hosts[0].all().1).await;
    assert!(hosts[2].all() == hosts[0].all(), "it has other rows");
    // The received database is complete enough to lead with.
    leader.node().transfer(3);
    until_true("the third leads", async || hosts[2].leads()).await;
    apply(hosts[2].handle(), put("last", vec![1], LeaseMode::Nothing))
        .await
        .expect("most are there");
    until_true("the same everywhere", async || {
        hosts.iter().all(|host| host.all() == hosts[2].all())
    })
    .await;
    drop(leader);
    stop_all(&mut hosts).await;
    assert!(hosts[2].saved().snapshot.index > old, "it came in a snapshot");
    let names = std::fs::read_dir(hosts[2].dir.path()).expect("it is there").count();
    assert_eq!(names, 3, "nothing is left beside the database");
}
