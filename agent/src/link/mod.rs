//! The agent's stream to the leading master.
//!
//! One task that connects, says Hello, and from then on carries messages between the stream and the
//! core until the stream breaks; then it begins again. What to say is the core's; here is only how,
//! to whom, and when to try again.
//!
//! Start at [`Link`]. One stream is a [`session`], and the [`search`] opens the next. The words are in
//! [`translate`], the waits in [`backoff`], where it comes from in [`dial`], where to go in [`masters`]. [`succession`] ends a
//! stream to a leader that was replaced.

mod backoff;
mod dial;
mod masters;
mod search;
mod session;
mod succession;
pub mod translate;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use meros_agent_base::host::Host;
use meros_agent_base::mailbox::Mailbox;
use meros_agent_base::registration::Registration;
use meros_agent_core::Input;
use meros_agent_core::effect::ToMaster;
use meros_proto::link;
use meros_proto::versions::FETCH_AHEAD;
use meros_runtime::follow::keep_open;
use tokio::sync::{Notify, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tracing::info;

use crate::fetch_ahead::FetchAhead;
use crate::prepare::secrets::SecretClient;
use search::Search;
use session::{Ended, NotOpened, Session};

pub use backoff::Backoff;
pub(crate) use dial::Dialling;
pub use masters::Masters;

/// Messages that may wait for the stream: one in flight a task, and pongs. When there are more the
/// stream is stuck, and is given up.
const QUEUE: usize = 65_536;

/// What the link is asked to do.
#[derive(Debug)]
pub(crate) enum Order {
    /// Say this, over this stream or not at all.
    Say(u64, ToMaster),
    /// Give this stream up.
    Disconnect(u64, String),
    /// Answer a request to fetch ahead, over any stream.
    Fetched(link::Fetched),
    /// Ask for a secret, over any stream.
    Secret(link::SecretRequest),
}

/// The way to the link. Never blocks.
#[derive(Debug, Clone)]
pub(crate) struct LinkHandle {
    orders: mpsc::Sender<Order>,
    overflow: Arc<Notify>,
}

impl LinkHandle {
    /// Queues an order. When the queue is full the stream is given up: what it was to carry is said
    /// again over the next one.
    pub(crate) fn order(&self, order: Order) {
        if self.orders.try_send(order).is_err() {
            self.overflow.notify_one();
        }
    }
}

/// Keeps a stream to a master.
#[derive(Debug)]
pub(crate) struct Link {
    masters: Masters,
    host: Arc<Host>,
    orders: mpsc::Receiver<Order>,
    overflow: Arc<Notify>,
    dialling: Dialling,
    sessions: u64,
    fetch_ahead: Option<Arc<FetchAhead>>,
    secrets: Option<Arc<SecretClient>>,
    /// Those of its Hello.
    features: Vec<String>,
    master_allows_root: Arc<AtomicBool>,
}

impl Link {
    /// A link that isn't running yet, and the way to it.
    pub(crate) fn new(masters: Masters, host: Arc<Host>) -> (Self, LinkHandle) {
        let (sender, orders) = mpsc::channel(QUEUE);
        let overflow = Arc::new(Notify::new());
        let handle = LinkHandle { orders: sender, overflow: Arc::clone(&overflow) };
        let dialling = Dialling::default();
        let link = Self {
            masters,
            host,
            orders,
            overflow,
            dialling,
            sessions: 0,
            fetch_ahead: None,
            secrets: None,
            features: vec![meros_secrets::AGENT_FEATURE.to_owned()],
            master_allows_root: Arc::default(),
        };
        (link, handle)
    }

    /// The same link, which connects as `dialling` says.
    pub(crate) fn dialling(self, dialling: Dialling) -> Self {
        Self { dialling, ..self }
    }

    /// The same link for an agent that fetches ahead.
    pub(crate) fn fetching(self, fetch_ahead: Arc<FetchAhead>) -> Self {
        Self { fetch_ahead: Some(fetch_ahead), ..self.announcing(vec![FETCH_AHEAD.to_owned()]) }
    }

    /// The same link for an agent that asks for secrets. A simulated one pretends to have them.
    pub(crate) fn asking(self, secrets: Arc<SecretClient>) -> Self {
        Self { secrets: Some(secrets), ..self }
    }

    /// The same link, which notes there whether its master allows tasks of root.
    pub(crate) fn noting(self, master_allows_root: Arc<AtomicBool>) -> Self {
        Self { master_allows_root, ..self }
    }

    /// The same link, with further features in its Hello.
    pub(crate) fn announcing(mut self, features: Vec<String>) -> Self {
        self.features.extend(features);
        self
    }

    /// With whom the agent is registered, now and from now on.
    pub(crate) fn registration(&self) -> watch::Receiver<Option<Registration>> {
        self.masters.registration()
    }

    /// Runs until `done` is cancelled; what is queued by then is still sent. What comes goes to
    /// `inbox`.
    pub(crate) async fn run(mut self, inbox: impl Into<Mailbox>, done: CancellationToken) {
        let ended = CancellationToken::new();
        let identities = self.dialling.identities.clone();
        let mut search =
            Search { link: &mut self, done, ended: ended.clone(), identities, has_warned: false };
        ended.run_until_cancelled(keep_open(&inbox.into(), &mut search)).await;
    }

    async fn open(&self, master: &str) -> Result<Session, NotOpened> {
        let (lost, fetch_ahead) = (self.masters.lost(), self.fetch_ahead.clone());
        Session::open(master, self.sessions + 1, &self.dialling, lost, fetch_ahead, &self.features)
            .await
    }

    async fn talk_to(&mut self, master: &str, inbox: &Mailbox, done: &CancellationToken) -> Ended {
        let opened = tokio::select! {
            biased;
            () = done.cancelled() => return Ended::Asked,
            opened = self.open(master) => opened,
        };
        let mut session = match opened {
            Ok(session) => session,
            Err(NotOpened { why, leader }) => {
                return match self.masters.refer(leader) {
                    true => Ended::Referred,
                    false => Ended::Lost { registered: false, why },
                };
            }
        };
        session.secrets.clone_from(&self.secrets);
        self.master_allows_root.store(session.allows_root, Ordering::Relaxed);
        self.sessions += 1;
        let number = self.sessions;
        info!(master, session = number, "connected to the master");
        if inbox.send(Input::LinkUp { session: number }).await.is_err() {
            return Ended::Asked;
        }
        let Self { host, orders, overflow, masters, dialling, .. } = self;
        let (term, members) = (session.term, masters.members());
        let replaced = async {
            succession::replaced(master, term?, members, dialling).await;
            Some(())
        };
        let ended = tokio::select! {
            ended = session.carry(host, inbox, orders, overflow, masters, done) => ended,
            Some(()) = replaced => {
                masters.report_replaced(master);
                session.lost("another master leads".to_owned())
            }
        };
        masters.set_registration(None);
        if inbox.send(Input::LinkDown { session: number }).await.is_err() {
            return Ended::Asked;
        }
        // They were for the stream that is gone; left here they would crowd out the next one's.
        while self.orders.try_recv().is_ok() {}
        ended
    }
}
