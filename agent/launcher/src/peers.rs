//! The launcher's connections: one agent, and for a moment clients that have not sent their
//! greeting yet.
//!
//! There is one agent at a time. Another is accepted only once the first has closed its stream,
//! which the kernel does for a process that ended; until then the new one's stream is closed, which
//! it reports. A client that sends nothing, or nothing valid, doesn't block others.

use std::{
    io,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::net::UnixListener,
    },
    time::{Duration, Instant},
};

use rustix::event::epoll::{self, EventData, EventFlags};

use super::{
    connection::{Connection, Received},
    wire::{Hello, Notice, Order},
};

/// The least token of a connection in the epoll set.
pub(crate) const FIRST_TOKEN: u64 = 1 << 40;
/// How many clients may be connected that have not sent their greeting yet.
const GUESTS_MAX: usize = 8;
/// How long they may take to send it.
const GUEST_PATIENCE: Duration = Duration::from_secs(10);

/// The agent, the clients that may become one, and the socket that they connect to.
#[derive(Debug)]
pub(crate) struct Peers {
    listener: UnixListener,
    agent: Option<Peer>,
    /// The oldest first.
    guests: Vec<(Instant, Peer)>,
    next_token: u64,
}

#[derive(Debug)]
struct Peer {
    token: u64,
    connection: Connection,
    /// The epoll set reports when it can be written to.
    awaits_room: bool,
}

/// What was received from a client.
#[derive(Debug, Default)]
pub(crate) struct Heard {
    /// It is the agent from now on; only our greeting has been sent to it yet.
    pub(crate) attached: bool,
    /// In order, including those that a previous agent sent before it ended.
    pub(crate) orders: Vec<Order>,
    /// The agent has disconnected.
    pub(crate) lost: bool,
}

impl Peers {
    pub(crate) fn new(listener: UnixListener) -> Self {
        Self { listener, agent: None, guests: Vec::new(), next_token: FIRST_TOKEN }
    }

    pub(crate) fn listener(&self) -> BorrowedFd<'_> {
        self.listener.as_fd()
    }

    /// The agent's stream.
    pub(crate) fn agent(&self) -> Option<&Connection> {
        self.agent.as_ref().map(|peer| &peer.connection)
    }

    /// Restores the agent of the previous launcher program.
    pub(crate) fn resume(&mut self, epoll: &OwnedFd, connection: Connection) -> io::Result<()> {
        self.agent = Some(self.add(epoll, connection)?);
        Ok(())
    }

    fn add(&mut self, epoll: &OwnedFd, connection: Connection) -> io::Result<Peer> {
        let token = self.next_token;
        self.next_token += 1;
        epoll::add(epoll, &connection, EventData::new_u64(token), EventFlags::IN)?;
        Ok(Peer { token, connection, awaits_room: false })
    }

    /// Accepts all waiting connections.
    pub(crate) fn accept(&mut self, epoll: &OwnedFd, now: Instant) {
        loop {
            let stream = match self.listener.accept() {
                Ok((stream, _)) => stream,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) => {
                    // The client disconnected, or no descriptors are left: the next event tries
                    // again.
                    eprintln!("could not accept an agent: {error}");
                    return;
                }
            };
            let own = rustix::process::geteuid();
            let peer = rustix::net::sockopt::socket_peercred(&stream);
            if !peer.is_ok_and(|peer| peer.uid == own || peer.uid.is_root()) {
                eprintln!("somebody else's process connected: closed");
                continue;
            }
            match Connection::new(stream).and_then(|connection| self.add(epoll, connection)) {
                Ok(guest) => self.guests.push((now + GUEST_PATIENCE, guest)),
                Err(error) => eprintln!("could not listen to an agent: {error}"),
            }
            if self.guests.len() > GUESTS_MAX {
                self.guests.remove(0);
            }
        }
    }

    /// Reads what a client has sent.
    pub(crate) fn hear(&mut self, token: u64, ours: &Hello) -> Heard {
        if let Some(agent) = self.agent.as_mut().filter(|agent| agent.token == token) {
            let Received { orders, open } = agent.connection.receive();
            if !open {
                // Closing the stream removes it from the epoll set.
                self.agent = None;
            }
            return Heard { attached: false, orders, lost: !open };
        }
        let Some(place) = self.guests.iter().position(|(_, guest)| guest.token == token) else {
            return Heard::default();
        };
        let (until, mut guest) = self.guests.remove(place);
        let Received { orders, open } = guest.connection.receive();
        let mut orders = orders.into_iter();
        match orders.next() {
            Some(Order::Hello(hello)) => {
                let last_words = self.last_words();
                if self.attach(guest, hello, ours) {
                    let orders = last_words.into_iter().chain(orders).collect();
                    return Heard { attached: true, orders, lost: false };
                }
                return Heard { orders: last_words, ..Heard::default() };
            }
            Some(_) => eprintln!("an order came before the greeting"),
            // The rest of its greeting may follow.
            None if open => self.guests.insert(place, (until, guest)),
            None => {}
        }
        Heard::default()
    }

    /// Makes a client the agent, if the protocol versions match and there is no other agent.
    fn attach(&mut self, mut guest: Peer, hello: Hello, ours: &Hello) -> bool {
        if hello.agreed().is_none() || hello.instance != ours.instance {
            eprintln!(
                "the agent {} of {} speaks protocols {} to {}: not for us",
                hello.version, hello.instance, hello.protocol_min, hello.protocol_max
            );
            // So that it can report the reason.
            guest.connection.send(&Notice::Hello(ours.clone()));
            let _ = guest.connection.flush();
            return false;
        }
        if self.agent.as_ref().is_some_and(|agent| !agent.connection.is_closed()) {
            eprintln!("another agent (pid {}) connected: refused", hello.pid);
            return false;
        }
        guest.connection.greeted(hello);
        guest.connection.send(&Notice::Hello(ours.clone()));
        self.agent = Some(guest);
        true
    }

    /// The last orders of the agent, if it has closed its stream: it is about to be replaced.
    fn last_words(&mut self) -> Vec<Order> {
        match &mut self.agent {
            Some(agent) if agent.connection.is_closed() => agent.connection.receive().orders,
            _ => Vec::new(),
        }
    }

    /// Queues a notice to the agent, if there is one.
    pub(crate) fn send(&mut self, notice: &Notice) {
        if let Some(agent) = &mut self.agent {
            agent.connection.send(notice);
        }
    }

    /// Sends what can be sent. False if the agent has disconnected.
    pub(crate) fn flush(&mut self, epoll: &OwnedFd) -> bool {
        let Some(agent) = &mut self.agent else { return true };
        if agent.connection.flush().is_err() {
            self.agent = None;
            return false;
        }
        let awaits_room = agent.connection.wants_to_write();
        if awaits_room != agent.awaits_room {
            let mut flags = EventFlags::IN;
            flags.set(EventFlags::OUT, awaits_room);
            let data = EventData::new_u64(agent.token);
            match epoll::modify(epoll, &agent.connection, data, flags) {
                Ok(()) => agent.awaits_room = awaits_room,
                Err(error) => eprintln!("could not wait for the agent to read: {error}"),
            }
        }
        true
    }

    /// Whether everything was sent to the agent, if there is one.
    pub(crate) fn is_flushed(&self) -> bool {
        self.agent().is_none_or(|agent| !agent.wants_to_write())
    }

    /// When [`expire`](Self::expire) has something to do.
    pub(crate) fn next_expiry(&self) -> Option<Instant> {
        self.guests.first().map(|(until, _)| *until)
    }

    /// Disconnects clients that took too long to send their greeting.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.guests.retain(|(until, _)| *until > now);
    }
}
