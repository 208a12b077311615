//! A thread's open connections to instances.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, sleep};

use super::connection::{Connection, Http1, Http2, Kind, Outgoing, STREAMS_MAX};
use crate::routing::Target;

/// For each target and thread.
const IDLE_CONNECTIONS_MAX: usize = 512;
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// A request that can't be repeated takes no connection that has been idle for longer. Servers close theirs after
/// as little as 2 seconds, and might do so while the request is under way.
const FRESH_FOR: Duration = Duration::from_millis(900);
/// An older connection gets no further request. The kernel keeps the path on which it began, which is in clear if the
/// host had no tunnel to the instance then.
const AGE_MAX: Duration = Duration::from_secs(60);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Pool {
    targets: RefCell<HashMap<u64, Connections>>,
    filled: Notify,
}

/// Each with the time of its last use.
struct Connections {
    target: Arc<Target>,
    idle: Vec<(Box<Http1>, Instant)>,
    /// Each stream has a reference.
    shared: Vec<(Rc<Http2>, Instant)>,
}

impl Pool {
    pub(crate) fn take(
        &self,
        target: &Target,
        request: &Outgoing,
        now: Instant,
    ) -> Option<Connection> {
        let mut targets = self.targets.borrow_mut();
        let Connections { idle, shared, .. } = targets.get_mut(&target.id)?;
        if request.kind == Kind::Http2 {
            let (connection, used) = shared.iter_mut().find(|(it, _)| {
                !it.sender.is_closed() && Rc::strong_count(it) <= STREAMS_MAX as usize
            })?;
            *used = now;
            return Some(Connection::Http2(Rc::clone(connection)));
        }
        let is_repeatable = request.method.is_idempotent() && request.kind == Kind::Http1;
        loop {
            let at = idle.iter().rposition(|it| it.0.kind == request.kind)?;
            if !is_repeatable && now - idle[at].1 > FRESH_FOR {
                return None;
            }
            let (mut connection, _) = idle.remove(at);
            if connection.is_reusable() {
                return Some(Connection::Http1(connection));
            }
        }
    }

    /// Lets other requests use a new connection at the same time, if its protocol can.
    pub(crate) fn share(&self, target: &Arc<Target>, connection: &Connection) {
        if let Connection::Http2(connection) = connection {
            self.change(target, |it| it.shared.push((Rc::clone(connection), Instant::now())));
        }
    }

    /// Gives no more requests to a connection that has failed one.
    pub(crate) fn retire(&self, target: &Arc<Target>, connection: &Connection) {
        if let Connection::Http2(connection) = connection {
            self.change(target, |it| it.shared.retain(|it| !Rc::ptr_eq(&it.0, connection)));
        }
    }

    /// Takes a connection back after a complete answer.
    pub(crate) fn put(&self, target: &Arc<Target>, connection: Connection, used: Instant) {
        if let Connection::Http1(mut connection) = connection
            && target.is_ready.load(Relaxed)
            && used - connection.opened < AGE_MAX
            && connection.is_reusable()
        {
            self.change(target, |it| {
                if it.idle.len() < IDLE_CONNECTIONS_MAX {
                    it.idle.push((connection, used));
                }
            });
        }
    }

    /// Closes unused connections, and those that would keep a stopping instance waiting.
    pub(crate) async fn keep_tidy(&self) {
        loop {
            if self.targets.borrow().is_empty() {
                self.filled.notified().await;
            }
            sleep(SWEEP_INTERVAL).await;
            unconstrained(async { self.sweep(Instant::now()) }).await;
        }
    }

    fn sweep(&self, now: Instant) {
        self.targets.borrow_mut().retain(|_, Connections { target, idle, shared }| {
            let is_kept = |opened, used| now - used < IDLE_TIMEOUT && now - opened < AGE_MAX;
            idle.retain_mut(|(it, used)| is_kept(it.opened, *used) && it.is_reusable());
            shared.retain(|(it, used)| is_kept(it.opened, *used) && !it.sender.is_closed());
            target.is_ready.load(Relaxed) && idle.len() + shared.len() > 0
        });
    }

    fn change(&self, target: &Arc<Target>, change: impl FnOnce(&mut Connections)) {
        change(self.targets.borrow_mut().entry(target.id).or_insert_with(|| {
            self.filled.notify_one();
            Connections { target: Arc::clone(target), idle: Vec::new(), shared: Vec::new() }
        }));
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio::task::LocalSet;

    use super::*;

    #[tokio::test]
    async fn a_connection_in_constant_use_is_replaced_after_a_minute() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let target = Arc::new(Target::new(1, listener.local_addr().expect("it is bound")));
        for kind in [Kind::Http1, Kind::Http2] {
            let (method, uri, headers) = Default::default();
            let request = Outgoing { method, uri, headers, body: None, kind };
            let (pool, tasks) = (Pool::default(), LocalSet::new());
            let opened = tasks.run_until(Connection::open(target.address, kind)).await;
            let (connection, began) = (opened.expect("it listens"), Instant::now());
            pool.share(&target, &connection);
            pool.put(&target, connection, began);
            let is_reused = [20, 40, 60].map(|seconds| {
                let now = began + Duration::from_secs(seconds);
                pool.sweep(now);
                pool.take(&target, &request, now).map(|it| pool.put(&target, it, now)).is_some()
            });
            assert_eq!(is_reused, [true, true, false]);
        }
    }
}
