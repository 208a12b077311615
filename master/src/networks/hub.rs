//! The task that owns the networks' state while this master leads.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use meros_networks::leader::{HostId, Leader};
use meros_objects::kinds::network_pool::NetworkPool;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::{Mutex, Notify, broadcast, mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::{mirror, subnets};
use crate::log::raft::{Node, Registry};
use crate::objects::Objects;

const ORDERS_MAX: usize = 1_024;
/// How long a read waits, for example for a new leader to load the objects.
const READ_WAIT_MAX: Duration = Duration::from_secs(10);
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(500);

type Order = Box<dyn FnOnce(&mut State) + Send>;

pub(super) struct State {
    pub(super) leader: Leader,
    /// For each open stream.
    pub(super) wakers: HashMap<HostId, Arc<Notify>>,
}

pub(crate) struct Networks {
    orders: mpsc::Sender<Order>,
    pub(super) objects: Objects,
    pub(super) masters: Node<Registry>,
    /// Subnets are wanted, or pools or agents have changed.
    pub(super) review: Notify,
    pub(super) since: Instant,
    term: u64,
    /// Only one caller takes a thread to wait for the lease.
    lease_turn: Mutex<()>,
}

impl Networks {
    /// The future does the work, and never completes. `first_pool` is created if there is none.
    pub(crate) fn new(
        objects: Objects,
        masters: Node<Registry>,
        term: u64,
        mut first_pool: Option<NetworkPool>,
    ) -> (Arc<Self>, impl Future<Output = ()>) {
        let (orders, inbox) = mpsc::channel(ORDERS_MAX);
        let (review, lease_turn, since) = (Notify::new(), Mutex::new(()), Instant::now());
        let networks = Arc::new(Self { orders, objects, masters, review, since, term, lease_turn });
        let own = Arc::clone(&networks);
        (networks, async move {
            // While masters of earlier releases are members there are no objects, and nothing to wait for.
            if own.objects.check_cluster_version().await.is_ok() {
                // Without the subnets of the last leader, running members would be refused.
                while own.objects.catch_up().await.is_err() {
                    sleep(RETRY_PAUSE).await;
                }
                subnets::create_first_pool(&own.objects, first_pool.take()).await;
            }
            let after_upgrade = subnets::create_first_pool(&own.objects, first_pool);
            tokio::join!(own.run(inbox), subnets::run(&own), after_upgrade);
        })
    }

    /// Reads the state. It has all objects that this master had before the call.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Leader) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let answer = timeout(READ_WAIT_MAX, self.call(|state| read(&state.leader))).await;
        answer.map_err(|_| Status::unavailable("the leader hasn't loaded the networks yet"))?
    }

    pub(super) async fn call<T: Send + 'static>(
        &self,
        order: impl FnOnce(&mut State) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let (reply, answer) = oneshot::channel();
        let order: Order = Box::new(|state| drop(reply.send(order(state))));
        self.orders.send(order).await.map_err(|_| deposed())?;
        answer.await.map_err(|_| deposed())
    }

    /// Waits until no other master can have led so far.
    pub(crate) async fn confirm_leadership(&self) -> Result<(), Status> {
        if self.masters.holds_lease(self.term) {
            return Ok(());
        }
        let _turn = self.lease_turn.lock().await;
        let (masters, term) = (self.masters.clone(), self.term);
        let confirmed = tokio::task::spawn_blocking(move || masters.confirm_leadership(term)).await;
        confirmed.ok().and_then(Result::ok).ok_or_else(deposed)
    }

    /// Completes when this leadership has ended.
    pub(crate) async fn ended(&self) {
        self.orders.closed().await;
    }

    async fn run(&self, mut inbox: mpsc::Receiver<Order>) {
        let mut state = State { leader: Leader::default(), wakers: HashMap::new() };
        let ((), mut events) =
            self.objects.subscribe(|it| mirror::load(&mut state.leader, &it.table));
        let mut orders = Vec::new();
        loop {
            let first = tokio::select! {
                _ = inbox.recv_many(&mut orders, ORDERS_MAX) => None,
                event = events.recv() => Some(event),
            };
            self.follow_objects(&mut state.leader, first, &mut events);
            orders.drain(..).for_each(|order| order(&mut state));
            for host in state.leader.take_woken() {
                state.wakers.get(&host).inspect(|waker| waker.notify_one());
            }
        }
    }

    /// Applies `first` and all events that wait.
    fn follow_objects(
        &self,
        leader: &mut Leader,
        first: Option<Result<meros_objects::Event, RecvError>>,
        events: &mut broadcast::Receiver<meros_objects::Event>,
    ) {
        let waiting = std::iter::from_fn(|| match events.try_recv() {
            Err(TryRecvError::Empty | TryRecvError::Closed) => None,
            event => Some(event.ok()),
        });
        self.objects.read(|contents| {
            for event in first.map(Result::ok).into_iter().chain(waiting) {
                if mirror::apply(leader, &contents.table, event.as_ref()) {
                    self.review.notify_one();
                }
            }
        });
    }
}

pub(super) fn deposed() -> Status {
    Status::unavailable("this master leads no more")
}
