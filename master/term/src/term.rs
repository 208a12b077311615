//! What every feature gets from the leading master, for as long as it leads.

use std::sync::Arc;

use http::StatusCode;
use meros_access::Guard;
use meros_master_core::{Answer, Input, ReplyTo};
use meros_runtime::client::role::RoleClient;
use meros_runtime::inbox::{Inbox, Refused};
use meros_runtime::server::Connection;
use meros_runtime::spawn::{spawn, spawn_blocking};
use tokio::sync::Mutex;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::{Extensions, Status};

use crate::callers::admits_agent;
use crate::connections::Connections;
use crate::directory::Directory;
use crate::identity::Identity;
use crate::log::raft::{Node, Registry};
use crate::metrics::{Counter, Counters};
use crate::objects::Objects;
use crate::respond::Rejection;
use crate::store::StoreHandle;

/// One leadership of this master. It holds no feature, so each feature may hold it.
pub struct Term {
    pub identity: Arc<Identity>,
    pub inbox: Inbox<Input>,
    pub connections: Arc<Connections>,
    pub guard: Guard,
    pub counters: Arc<Counters>,
    /// This master's node in the registry's Raft group.
    pub masters: Node<Registry>,
    pub store: StoreHandle,
    pub objects: Objects,
    /// Calls agents and frameworks.
    pub roles: RoleClient,
    pub directory: Directory,
    pub lease: Lease,
}

/// The right to act as the leader in one term of Raft.
pub struct Lease {
    term: u64,
    /// Only one caller takes a thread to wait for it.
    turn: Mutex<()>,
}

impl Lease {
    pub fn new(term: u64) -> Self {
        Self { term, turn: Mutex::new(()) }
    }
}

impl Term {
    /// Runs `work` until it completes, or until the term ends.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        spawn(self.connections.closed.clone().run_until_cancelled_owned(work));
    }

    /// Closes all connections, and stops all that was spawned.
    pub fn end(&self) {
        self.connections.close_all();
    }

    /// Completes when the term has ended. Each stream has to end with it.
    pub fn ended(&self) -> WaitForCancellationFutureOwned {
        self.connections.closed.clone().cancelled_owned()
    }

    /// Waits until no other master can have led so far.
    pub async fn confirm_leadership(&self) -> Result<(), Status> {
        if self.masters.holds_lease(self.lease.term) {
            return Ok(());
        }
        let _turn = self.lease.turn.lock().await;
        let (masters, term) = (self.masters.clone(), self.lease.term);
        let confirmed = spawn_blocking(move || masters.confirm_leadership(term)).await;
        confirmed.ok().and_then(Result::ok).ok_or_else(deposed)
    }

    /// The connection of a call that may come from an agent. [`crate::known_agents::authenticate`] checks from which.
    pub fn admit_agent<'a>(&self, call: &'a Extensions) -> Result<&'a Connection, Status> {
        // The port checks that too, but only for the services that it knows.
        let is_open = self.masters.identities().borrow().is_none();
        let is_member =
            |it: &&Connection| is_open || it.party.is_some_and(|it| it.may_act_as_agent());
        let connection = call.get().filter(is_member).filter(|it| admits_agent(&self.guard, it));
        connection.ok_or_else(|| Status::permission_denied("not permitted to act as an agent"))
    }

    /// Sends an input to the core and waits for its answer.
    ///
    /// # Errors
    /// 503 when the core's queue is full, or the role stops.
    pub async fn ask(
        &self,
        urgent: bool,
        input: impl FnOnce(ReplyTo) -> Input,
    ) -> Result<Answer, Rejection> {
        self.queue(urgent, input)?.await.map_err(|_| self.unavailable(Refused::Stopped))
    }

    /// The same without waiting.
    pub fn queue(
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
    pub fn unavailable(&self, refused: Refused) -> Rejection {
        self.counters.add(Counter::CallsTurnedAway);
        Rejection::new(StatusCode::SERVICE_UNAVAILABLE, refused.to_string())
    }
}

pub fn deposed() -> Status {
    Status::unavailable("this master leads no more")
}
