//! A term whose core the test supplies, and the test of a core that is overloaded.

use std::path::PathBuf;
use std::sync::{Arc, mpsc};

use http::StatusCode;
use meros_access::Guard;
use meros_master_backup::scheduled::Backups;
use meros_master_core::registry::{Op, VERSION};
use meros_master_core::{Effect, Input, PatternLimits, ReplyTo};
use meros_master_gateway::Gateways;
use meros_master_secrets::{Parts, Secrets};
use meros_master_services::{Hub, Reports};
use meros_master_store::Limits;
use meros_master_term::connections::Connections;
use meros_master_term::directory::Directory;
use meros_master_term::log::raft::{self, MasterAddress, MemberInfo};
use meros_master_term::metrics::Counters;
use meros_master_term::objects::Objects;
use meros_master_term::store::{self, ReservedRows};
use meros_master_term::{Lease, Term};
use meros_master_usage::Usage;
use meros_plugin_host::Host;
use meros_proto::ids::MasterId;
use meros_proto::machine::{Core, Outputs};
use meros_proto::time::{Mono, Now, Timestamp};
use meros_runtime::client::role::RoleClient;
use meros_runtime::durable::Durable;
use meros_runtime::inbox::Bounds;
use meros_runtime::runner::Runner;
use meros_runtime::work_dir::WorkDir;

use crate::api::Api;
use crate::api::subscriptions::Subscriptions;
use crate::api::views::{ViewSource, Views};
use crate::namespaces::NamespaceFeed;
use crate::networks::Networks;
use crate::{Config, Flags};

/// A core that blocks until the sender is dropped.
pub(crate) struct BlockedCore(pub(crate) mpsc::Receiver<()>);

impl Core for BlockedCore {
    type Input = Input;
    type Record = Op;
    type Effect = Effect;

    fn handle(&mut self, _: Now, _: Input, _: &mut Outputs<Op, Effect>) {
        // An error means that the test has ended.
        let _ = self.0.recv();
    }

    fn round(&mut self, _: Now, _: &mut Outputs<Op, Effect>) {}

    fn deadline(&self) -> Option<Mono> {
        None
    }
}

pub(crate) struct NoDisk;

impl Durable for NoDisk {
    type Record = Op;

    fn commit(&mut self, _: Vec<Op>) -> std::io::Result<()> {
        Ok(())
    }
}

pub(crate) async fn api(runner: &Runner<Input>) -> Api {
    let config = Config::try_from(Flags::default()).expect("the defaults are valid");
    let term = Arc::new(term(runner, &config).await);
    let secrets = secrets(&term);
    let gateways = Gateways::new(Arc::clone(&secrets), term.connections.changes.clone());
    let source = ViewSource::new(&term, Arc::clone(&gateways), runner.metrics());
    Api {
        blobs: meros_master_blobs::Blobs::new(meros_master_blobs::Parts {
            objects: term.objects.clone(),
            masters: term.masters.clone(),
            address: String::new(),
            guard: term.guard.clone(),
            work_dir: config.work_dir.clone(),
        }),
        subscriptions: Subscriptions::default(),
        views: Views::start(source).expect("a thread").0,
        pattern_limits: PatternLimits::default(),
        usage: Usage::new(config.usage_interval, &config.work_dir),
        endpoints: Hub::new().0,
        readiness: Reports::new(Hub::new().0).0,
        gateways,
        namespaces: NamespaceFeed::new(term.objects.clone(), runner.inbox()),
        networks: Networks::start(&term, None),
        backups: Backups::start(&term, Arc::clone(&secrets)),
        alerts: meros_master_alerts::Alerts::new(&term, Arc::clone(&secrets)),
        secrets,
        term,
    }
}

/// Its files are deleted immediately.
async fn term(runner: &Runner<Input>, config: &Config) -> Term {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let work_dir = WorkDir::take(folder.path()).expect("nobody has it");
    let info = MemberInfo {
        address: MasterAddress::new("127.0.0.1:1".to_owned(), ""),
        is_observer: false,
        registry_version: VERSION,
        identities: tokio::sync::watch::channel(None).1,
    };
    let (masters, _) = raft::open(&work_dir, info.clone(), false).expect("a new log");
    let opened = store::open(&work_dir, masters.clone(), info, Limits::default()).await;
    let (store, _) = opened.expect("a new store");
    let rows = ReservedRows::new(store.clone(), masters.identities());
    let (objects, _) = Objects::open(rows, masters.clone()).await.expect("it is empty");
    let id = MasterId::parse("master").expect("a valid id");
    let counters = Arc::new(Counters::default());
    Term {
        identity: Arc::new(config.identity(id, 5050, Timestamp::default())),
        inbox: runner.inbox(),
        connections: Arc::new(Connections::new(Arc::clone(&counters))),
        guard: Guard::default(),
        counters,
        roles: RoleClient::new(masters.identities()),
        masters,
        store,
        objects,
        directory: Directory::new(Guard::default(), true),
        lease: Lease::new(1),
    }
}

/// Without keys, and without a place for any.
fn secrets(term: &Term) -> Arc<Secrets> {
    let parts = Parts {
        objects: term.objects.clone(),
        rows: term.objects.store().clone(),
        registry: term.masters.clone(),
        identities: term.masters.identities(),
        address: String::new(),
        is_on_loopback: true,
        keys_file: PathBuf::new(),
        resolvers: Vec::new(),
        plugins: Host::default(),
    };
    Secrets::open(parts).expect("there is no file")
}

#[tokio::test]
async fn an_overloaded_core_rejects_calls_but_not_kills() {
    let (let_go, busy) = mpsc::channel();
    let bounds = Bounds { ordinary: 1, urgent: 1 };
    let runner = Runner::spawn("busy", BlockedCore(busy), bounds, NoDisk, |_| {}).expect("threads");
    let api = api(&runner).await;
    let view = |reply| Input::View { reply };
    // The core takes one input at a time of its choosing; the next one fills the queue.
    while api.inbox.try_send(view(ReplyTo(0))).is_ok() {
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    let rejection = api.ask(false, view).await.expect_err("the queue is full");
    assert_eq!(rejection.into_response().status(), StatusCode::SERVICE_UNAVAILABLE);
    assert!(api.inbox.send_urgent(view(ReplyTo(0))).is_ok(), "urgent inputs have room");
    let counted = api.counters.read().find(|(key, _)| key.ends_with("turned_away"));
    assert_eq!(counted, Some(("master/http_requests_turned_away", 1)));
    drop(let_go);
    runner.stop().await.expect("nothing failed");
    let rejection = api.ask(true, view).await.expect_err("the core has stopped");
    assert_eq!(rejection.into_response().status(), StatusCode::SERVICE_UNAVAILABLE);
}
