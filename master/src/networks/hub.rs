//! The task that owns the networks' state while this master leads.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use meros_master_term::{Term, deposed};
use meros_networks::leader::{HostId, Leader};
use meros_objects::kinds::network_pool::NetworkPool;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::{Notify, broadcast, mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::{mirror, subnets};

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
    pub(super) term: Arc<Term>,
    /// Subnets are wanted, or pools or agents have changed.
    pub(super) review: Notify,
    pub(super) since: Instant,
}

impl Networks {
    /// `first_pool` is created if there is none.
    pub(crate) fn start(term: &Arc<Term>, first_pool: Option<NetworkPool>) -> Arc<Self> {
        let (orders, inbox) = mpsc::channel(ORDERS_MAX);
        let (review, since) = (Notify::new(), Instant::now());
        let networks = Arc::new(Self { orders, term: Arc::clone(term), review, since });
        let own = Arc::clone(&networks);
        term.spawn(async move {
            own.term.objects.until_founded().await;
            // Without the subnets of the last leader, running members would be refused.
            while own.term.objects.catch_up().await.is_err() {
                sleep(RETRY_PAUSE).await;
            }
            subnets::create_first_pool(&own.term.objects, first_pool).await;
            tokio::join!(own.run(inbox), subnets::run(&own));
        });
        networks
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

    async fn run(&self, mut inbox: mpsc::Receiver<Order>) {
        let mut state = State { leader: Leader::default(), wakers: HashMap::new() };
        let ((), mut events) =
            self.term.objects.subscribe(|it| mirror::load(&mut state.leader, &it.table));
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
        self.term.objects.read(|contents| {
            for event in first.map(Result::ok).into_iter().chain(waiting) {
                if mirror::apply(leader, &contents.table, event.as_ref()) {
                    self.review.notify_one();
                }
            }
        });
    }
}
