//! What a connection's task, its socket and its requests share, and the deadline that follows from it.

use std::cell::{Cell, RefCell};
use std::ops::Deref;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use super::framing::Framing;
use crate::exchange::Tunnel;
use crate::headers::Peer;
use crate::worker::Worker;

/// The first line and headers of a request or an answer.
pub(crate) const HEAD_BYTES_MAX: usize = 64 << 10;
/// For a handshake, and for the head of a request from its first byte.
const HEAD_SECONDS_MAX: u64 = 15;
const TUNNEL_IDLE_SECONDS_MAX: u64 = 3_600;

pub(crate) struct Client {
    pub(crate) worker: Rc<Worker>,
    pub(crate) peer: Peer,
    /// Answers that wait for the client to read.
    pub(crate) blocked: Cell<u32>,
    /// When a request has last ended, or an answer has advanced.
    pub(crate) progress: Cell<Instant>,
    /// Requests that the client has given up before their answer.
    pub(crate) resets: Cell<u32>,
    /// Takes the connection once hyper has sent the 101.
    pub(crate) tunnel: Cell<Option<Box<Tunnel>>>,
    pub(super) protocol: Cell<Protocol>,
    pub(super) is_flushed: Cell<bool>,
    /// The last write or flush had to wait.
    pub(super) is_congested: Cell<bool>,
    pub(super) framing: RefCell<Framing>,
    /// Since when a request is arriving that hyper hasn't passed on yet.
    pub(super) arriving_since: Cell<Option<Instant>>,
    requests: Cell<u64>,
    /// The number of [`Busy`].
    busy: Cell<u32>,
    task: tokio::task::Id,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Protocol {
    Http1,
    Http2,
    Tunnel,
}

/// Keeps a connection from being idle, for an exchange or for the body of its request.
pub(crate) struct Busy(Rc<Client>);

/// The one timer of a connection. It isn't moved for each request, but looks at the deadline again when it fires.
pub(super) struct Alarm(Pin<Box<Sleep>>);

impl Client {
    pub(super) fn new(worker: Rc<Worker>, peer: Peer, waker: Waker) -> Rc<Self> {
        let task = tokio::task::id();
        worker.connections.borrow_mut().insert(task, waker);
        Rc::new(Self {
            worker,
            peer,
            blocked: Cell::new(0),
            progress: Cell::new(Instant::now()),
            resets: Cell::new(0),
            tunnel: Cell::new(None),
            protocol: Cell::new(Protocol::Http1),
            is_flushed: Cell::new(true),
            is_congested: Cell::new(false),
            framing: RefCell::default(),
            arriving_since: Cell::new(None),
            requests: Cell::new(0),
            busy: Cell::new(0),
            task,
        })
    }

    pub(crate) fn occupy(self: &Rc<Self>) -> Busy {
        self.busy.update(|it| it + 1);
        Busy(Rc::clone(self))
    }

    /// Counts a request. Returns whether its length is unambiguous.
    pub(crate) fn begin_request(&self) -> bool {
        self.requests.update(|it| it + 1);
        self.arriving_since.set(None);
        !self.is_http1() || self.requests.get() <= self.framing.borrow().heads
    }

    pub(crate) fn is_http1(&self) -> bool {
        self.protocol.get() == Protocol::Http1
    }

    /// Whether the body of an HTTP/1 request is incomplete.
    pub(crate) fn is_sending_body(&self) -> bool {
        let framing = self.framing.borrow();
        framing.is_in_body() && framing.heads == self.requests.get()
    }

    pub(super) fn is_busy(&self) -> bool {
        self.busy.get() > 0
    }

    /// Whether all that was read by HTTP/1 is answered, and those answers are with the kernel.
    pub(super) fn is_settled(&self) -> bool {
        let framing = self.framing.borrow();
        !self.is_busy()
            && self.is_flushed.get()
            && framing.is_between()
            && framing.heads == self.requests.get()
    }

    /// `None` while it is the turn of instances.
    fn deadline(&self) -> Option<Instant> {
        let (usual, draining) =
            (self.worker.shared.settings.client_timeout, self.worker.draining.get());
        let patience = match (self.protocol.get(), self.arriving_since.get()) {
            (Protocol::Tunnel, _) => Duration::from_secs(TUNNEL_IDLE_SECONDS_MAX),
            _ if self.blocked.get() > 0 => usual,
            _ if self.is_busy() => return None,
            // HTTP/2 may still have the end of an answer, and closes by itself after GOAWAY.
            (Protocol::Http2, _) => usual,
            _ if !self.is_flushed.get() => usual,
            (_, Some(since)) if !self.is_settled() => {
                return Some(since + head_timeout(&self.worker));
            }
            _ => draining.map_or(usual, |it| it.min(usual)),
        };
        Some(self.progress.get() + patience)
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.worker.connections.borrow_mut().remove(&self.task);
    }
}

impl Deref for Busy {
    type Target = Rc<Client>;

    fn deref(&self) -> &Rc<Client> {
        &self.0
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.busy.update(|it| it - 1);
        // hyper may have the end of the answer in its buffer.
        self.is_flushed.set(false);
    }
}

impl Alarm {
    pub(super) fn new() -> Self {
        Self(Box::pin(sleep(Duration::from_secs(1))))
    }

    /// Ready once the client has missed its deadline.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, client: &Client) -> Poll<()> {
        let deadline = client.deadline();
        if let Some(earlier) = deadline.filter(|it| *it < self.0.deadline()) {
            self.0.as_mut().reset(earlier);
        }
        loop {
            ready!(self.0.as_mut().poll(cx));
            let now = Instant::now();
            match deadline.unwrap_or(now + client.worker.shared.settings.client_timeout) {
                missed if missed <= now => return Poll::Ready(()),
                next => self.0.as_mut().reset(next),
            }
        }
    }
}

pub(super) fn head_timeout(worker: &Worker) -> Duration {
    worker.shared.settings.client_timeout.min(Duration::from_secs(HEAD_SECONDS_MAX))
}
