//! The context that all HTTP handlers share, and how they call the core.

use std::sync::Arc;

use http::StatusCode;
use meros_access::Guard;
use meros_master_core::{Answer, Input, PatternLimits, ReplyTo};
use meros_runtime::client::role::RoleClient;
use meros_runtime::inbox::{Inbox, Refused};
use tokio_util::task::TaskTracker;

use crate::api::subscriptions::Subscriptions;
use crate::api::views::Views;
use crate::backup::scheduled::Turns;
use crate::connections::Connections;
use crate::front::Directory;
use crate::gateway::Gateways;
use crate::identity::Identity;
use crate::log::raft::{Node, Registry};
use crate::metrics::{Counter, Counters};
use crate::namespaces::NamespaceFeed;
use crate::networks::Networks;
use crate::respond::Rejection;
use crate::secrets::Secrets;
use crate::services::{Hub, Reports};
use crate::store::StoreHandle;
use crate::usage::Usage;

pub(crate) struct Api {
    pub(crate) identity: Arc<Identity>,
    pub(crate) inbox: Inbox<Input>,
    pub(crate) connections: Arc<Connections>,
    pub(crate) guard: Guard,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) counters: Arc<Counters>,
    pub(crate) views: Views,
    /// Limits for the patterns of offer constraints.
    pub(crate) pattern_limits: PatternLimits,
    /// This master's node in the registry's Raft group.
    pub(crate) masters: Node<Registry>,
    pub(crate) store: StoreHandle,
    pub(crate) usage: Arc<Usage>,
    /// Calls agents and frameworks.
    pub(crate) roles: RoleClient,
    pub(crate) directory: Directory,
    pub(crate) endpoints: Hub,
    pub(crate) readiness: Reports,
    pub(crate) gateways: Arc<Gateways>,
    pub(crate) secrets: Arc<Secrets>,
    pub(crate) namespaces: Arc<NamespaceFeed>,
    pub(crate) networks: Arc<Networks>,
    /// For users' restores and lists of snapshots.
    pub(crate) backup_turns: Turns,
    /// Tasks of event streams and agent links. The role waits for them when it stops.
    pub(crate) tasks: TaskTracker,
}

impl Api {
    pub(crate) fn objects(&self) -> &crate::objects::Objects {
        &self.secrets.objects
    }

    /// Sends an input to the core and waits for its answer.
    ///
    /// # Errors
    /// 503 when the core's queue is full, or the role stops.
    pub(crate) async fn ask(
        &self,
        urgent: bool,
        input: impl FnOnce(ReplyTo) -> Input,
    ) -> Result<Answer, Rejection> {
        self.queue(urgent, input)?.await.map_err(|_| self.unavailable(Refused::Stopped))
    }

    /// The same without waiting.
    pub(crate) fn queue(
        &self,
        urgent: bool,
        input: impl FnOnce(ReplyTo) -> Input,
    ) -> Result<tokio::sync::oneshot::Receiver<Answer>, Rejection> {
        let (to, answer) = self.connections.register_call();
        let input = input(to);
        let sent = if urgent { self.inbox.send_urgent(input) } else { self.inbox.try_send(input) };
        if let Err(refused) = sent {
            self.connections.remove_call(to);
            return Err(self.unavailable(refused));
        }
        Ok(answer)
    }

    /// 503: the core is overloaded or stopped.
    pub(crate) fn unavailable(&self, refused: Refused) -> Rejection {
        self.counters.add(Counter::CallsTurnedAway);
        Rejection::new(StatusCode::SERVICE_UNAVAILABLE, refused.to_string())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use std::sync::atomic::AtomicUsize;
    use std::sync::mpsc;

    use meros_master_core::Effect;
    use meros_master_core::registry::Op;
    use meros_proto::ids::MasterId;
    use meros_proto::machine::{Core, Outputs};
    use meros_proto::time::{Mono, Now, Timestamp};
    use meros_runtime::durable::Durable;
    use meros_runtime::inbox::Bounds;
    use meros_runtime::runner::Runner;

    use crate::api::views::ViewSource;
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
        let id = MasterId::parse("master").expect("a valid id");
        let identity = Arc::new(config.identity(id, 5050, Timestamp::default()));
        let counters = Arc::new(Counters::new());
        let connections = Arc::new(Connections::new(Arc::clone(&counters)));
        let guard = Guard::default();
        let masters = crate::log::raft::tests::single_member();
        let store = crate::store::tests::single_member();
        let secrets = Secrets::for_tests(&store, &masters).await;
        let gateways = Gateways::new(Arc::clone(&secrets), connections.changes.clone());
        let (views, _) = Views::start(ViewSource {
            masters: masters.clone(),
            store_usage: store.usage(),
            gateways: Arc::clone(&gateways),
            objects: secrets.objects().clone(),
            inbox: runner.inbox(),
            connections: Arc::clone(&connections),
            identity: Arc::clone(&identity),
            guard: guard.clone(),
            counters: Arc::clone(&counters),
            metrics: runner.metrics(),
            state_bytes: AtomicUsize::new(0),
        })
        .expect("a thread");
        let (inbox, tasks) = (runner.inbox(), TaskTracker::new());
        let pattern_limits = PatternLimits::default();
        Api {
            namespaces: NamespaceFeed::new(secrets.objects().clone(), runner.inbox()),
            networks: Networks::new(secrets.objects().clone(), masters.clone(), 1, None).0,
            directory: Directory::new(guard.clone(), true),
            secrets,
            identity,
            inbox,
            connections,
            guard,
            subscriptions: Subscriptions::default(),
            counters,
            views,
            gateways,
            pattern_limits,
            usage: Usage::new(&config),
            backup_turns: Turns::default(),
            roles: RoleClient::new(masters.identities()),
            masters,
            store,
            readiness: Reports::new(Hub::new().0).0,
            endpoints: Hub::new().0,
            tasks,
        }
    }

    #[tokio::test]
    async fn an_overloaded_core_rejects_calls_but_not_kills() {
        let (let_go, busy) = mpsc::channel();
        let bounds = Bounds { ordinary: 1, urgent: 1 };
        let runner =
            Runner::spawn("busy", BlockedCore(busy), bounds, NoDisk, |_| {}).expect("threads");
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
}
