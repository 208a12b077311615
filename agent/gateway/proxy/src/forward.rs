//! Gets a request to an instance: chooses one, waits for one, and tries another where that is safe.
//!
//! A connection gets 2 seconds, and a host that acknowledges nothing for 9 seconds counts as
//! failed. A GET moves as soon as the leader suspects the host. Requests also wait while all
//! instances refuse connections and one of them is new, because without a health check an instance
//! is ready before it listens.

use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Poll, ready};
use std::time::Duration;

use http::Response;
use hyper::body::Incoming;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::exchange::Exchange;
use crate::refusal::Refusal;
use crate::routing::{Backend, Lease, Rule, Waiting, Wish};
use crate::upstream::{Connection, Failure, Outgoing, Upload};
use crate::worker::Worker;

/// The instances that one request tries.
const ATTEMPTS_MAX: usize = 5;
/// Those of them that may get it, in case it is what makes them crash.
const DELIVERIES_MAX: u32 = 3;
/// The pause before an instance that doesn't listen yet is tried again.
const START_PAUSE: Duration = Duration::from_millis(4);
/// How often a request without an answer looks at its limits and at its instance.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// UNKNOWN, INTERNAL, UNAVAILABLE and DATA_LOSS.
const GRPC_SERVER_ERRORS: [&str; 4] = ["2", "13", "14", "15"];

pub(crate) struct Forward {
    pub(crate) rule: Arc<Rule>,
    /// The name of the cookie, if the rule is sticky.
    pub(crate) cookie: Option<String>,
    /// From the cookie.
    pub(crate) instance: Option<u64>,
    pub(crate) is_websocket: bool,
    pub(crate) outgoing: Outgoing,
}

struct Attempts<'a> {
    worker: &'a Worker,
    request: &'a Forward,
    is_grpc: bool,
    /// When the current attempt began.
    now: Instant,
    tried: Vec<u64>,
    /// Those of `tried` that may not listen yet.
    starting: Vec<u64>,
    deliveries: u32,
    last_refusal: Option<Refusal>,
    waiting: Option<Waiting>,
}

/// Leaves the connection, from which the body comes, in `exchange`.
pub(crate) async fn forward(
    exchange: &mut Exchange,
    request: &Forward,
) -> Result<Response<Incoming>, Refusal> {
    let worker = Rc::clone(&exchange.client.worker);
    let mut attempts = Attempts {
        worker: &worker,
        request,
        is_grpc: exchange.is_grpc,
        now: exchange.began,
        tried: Vec::new(),
        starting: Vec::new(),
        deliveries: 0,
        last_refusal: None,
        waiting: None,
    };
    loop {
        let (backend, lease) = attempts.choose(exchange)?;
        exchange.assign(&backend.app, lease.as_ref());
        match lease {
            Some(lease) => match attempts.attempt(&backend, &lease).await {
                Ok((response, connection)) => {
                    attempts.note_answer(&backend, &lease, &response);
                    exchange.upstream = Some((lease, Some(connection)));
                    return Ok(response);
                }
                Err(failure) => attempts.note_failure(&backend, &lease, failure)?,
            },
            None => Box::pin(attempts.wait(&backend, exchange.began)).await?,
        }
        attempts.now = Instant::now();
    }
}

impl Attempts<'_> {
    fn wish(&self) -> Wish<'_> {
        Wish {
            rule: &self.request.rule,
            instance: self.request.instance,
            tried: &self.tried,
            now: self.now,
        }
    }

    fn choose(&self, exchange: &mut Exchange) -> Result<(Arc<Backend>, Option<Lease>), Refusal> {
        let _between_updates = self.worker.shared.routing.table();
        let chosen = self.request.rule.route.choose(&self.wish(), exchange.app());
        if let Some((_, Some(_))) = chosen {
            exchange.retries = self.tried.len() - self.starting.len();
        }
        chosen.ok_or(Refusal::NoInstance)
    }

    async fn attempt(
        &mut self,
        backend: &Backend,
        lease: &Lease,
    ) -> Result<(Response<Incoming>, Connection), Failure> {
        let (pool, target, outgoing) = (&self.worker.pool, &lease.target, &self.request.outgoing);
        let mut pooled = pool.take(target, outgoing, self.now);
        loop {
            let is_reused = pooled.is_some();
            let mut connection = match pooled.take() {
                Some(connection) => connection,
                None => Box::pin(Connection::open(target.address, outgoing.kind))
                    .await
                    .inspect(|it| pool.share(target, it))?,
            };
            self.waiting = None;
            let answer = {
                let (mut answer, mut timer) =
                    (pin!(connection.send(outgoing)), pin!(sleep_until(self.now + CHECK_INTERVAL)));
                poll_fn(|cx| {
                    if let Poll::Ready(answer) = answer.as_mut().poll(cx) {
                        return Poll::Ready(answer);
                    }
                    loop {
                        ready!(timer.as_mut().poll(cx));
                        self.check(backend, lease)?;
                        timer.as_mut().reset(Instant::now() + CHECK_INTERVAL);
                    }
                })
                .await
            };
            let failure = match answer {
                Ok(response) => return Ok((response, connection)),
                Err(failure) => {
                    outgoing.body.as_ref().and_then(Upload::refusal).map_or(failure, Failure::Final)
                }
            };
            if !matches!(failure, Failure::Final(_)) {
                pool.retire(target, &connection);
            }
            // An instance may close an idle connection at any time, which isn't held against it.
            if !(is_reused && failure != Failure::Lost && self.may_repeat(failure)) {
                return Err(failure);
            }
        }
    }

    /// Whether to go on waiting for the answer.
    fn check(&self, backend: &Backend, lease: &Lease) -> Result<(), Failure> {
        let (settings, now) = (&self.worker.shared.settings, Instant::now());
        let body = self.request.outgoing.body.as_ref();
        // A gRPC stream may be silent for long, in both directions, and has its own deadline.
        if !self.is_grpc && body.is_some_and(|it| it.is_too_slow(now, settings.client_timeout)) {
            return Err(Failure::Final(Refusal::SlowBody));
        }
        let limit = match self.request.rule.spec.timeout_seconds {
            0 if self.is_grpc => Duration::MAX,
            0 => settings.answer_timeout,
            seconds => Duration::from_secs(seconds.into()),
        };
        if now - body.map_or(self.now, |it| it.instances_turn_since(now).max(self.now)) >= limit {
            return Err(Failure::Final(Refusal::AnswerTimeout));
        }
        // The instance may well be at work, so only a request that changes nothing moves.
        let may_move = self.tried.is_empty()
            && self.request.outgoing.method.is_safe()
            && self.may_repeat(Failure::Lost);
        if may_move
            && lease.target.is_suspect.load(Relaxed)
            && backend.app.has_alternative(&self.wish())
        {
            return Err(Failure::Lost);
        }
        Ok(())
    }

    fn may_repeat(&self, failure: Failure) -> bool {
        let Outgoing { method, body, .. } = &self.request.outgoing;
        body.as_ref().is_none_or(Upload::is_repeatable)
            && match failure {
                Failure::Refused | Failure::Unreachable | Failure::Unsent => true,
                Failure::Broken | Failure::Lost => method.is_idempotent(),
                Failure::Final(_) => false,
            }
    }

    fn note_answer(&self, backend: &Backend, lease: &Lease, response: &Response<Incoming>) {
        let (status, mut has_failed) =
            (response.status().as_u16(), response.status().is_server_error());
        if self.is_grpc {
            lease.target.has_answered_grpc.store(true, Relaxed);
            let code = response.headers().get("grpc-status");
            has_failed |= code.is_some_and(|code| GRPC_SERVER_ERRORS.iter().any(|it| code == it));
        }
        self.count_canary(backend, lease, has_failed);
        // An instance that fails quickly is always the least busy. A canary keeps its share, to be judged by it.
        match status {
            502..=504 if !lease.is_canary => lease.target.note_failure(),
            _ => lease.target.note_success(),
        }
    }

    /// Fails if the request isn't tried again.
    fn note_failure(
        &mut self,
        backend: &Backend,
        lease: &Lease,
        failure: Failure,
    ) -> Result<(), Refusal> {
        let refusal = match failure {
            Failure::Final(refusal) if refusal.status() < 500 => return Err(refusal),
            Failure::Final(refusal) => refusal,
            Failure::Refused | Failure::Unreachable => Refusal::Unreachable,
            Failure::Unsent | Failure::Broken | Failure::Lost => Refusal::BadAnswer,
        };
        let (target, may_repeat) = (&lease.target, self.may_repeat(failure));
        // Any client can send gRPC to an app without HTTP/2, which must not roll its update back.
        let may_lack_grpc = self.is_grpc && !target.has_answered_grpc.load(Relaxed);
        let is_excused = may_lack_grpc && matches!(failure, Failure::Unsent | Failure::Broken);

        self.tried.push(target.id);
        if failure == Failure::Refused {
            target.note_refusal();
            self.worker.shared.routing.activity.note_refusal(&backend.app);
        }
        // Docker's proxy for a port accepts a connection before it finds that the program doesn't listen.
        let is_starting = (backend.app.starts_on_demand() || failure == Failure::Refused)
            && target.may_be_starting(self.worker.shared.settings.start_timeout);
        // Neither a silent host nor the time to start says anything about a revision.
        let is_revisions_fault = match failure {
            Failure::Unreachable | Failure::Lost => false,
            Failure::Refused => !is_starting,
            _ => !is_excused,
        };
        if self.waiting.is_none() && is_revisions_fault {
            self.count_canary(backend, lease, true);
        }
        if is_starting && may_repeat {
            self.starting.push(target.id);
        } else {
            self.last_refusal = Some(refusal);
            self.deliveries += u32::from(matches!(failure, Failure::Broken | Failure::Lost));
        }
        match failure {
            Failure::Unreachable | Failure::Lost => target.skip(),
            _ if lease.is_canary || is_starting || is_excused => {}
            Failure::Refused => target.skip(),
            _ => target.note_failure(),
        }
        let has_attempts = self.tried.len() - self.starting.len() < ATTEMPTS_MAX
            && self.deliveries < DELIVERIES_MAX;
        if may_repeat && has_attempts { Ok(()) } else { Err(refusal) }
    }

    fn count_canary(&self, backend: &Backend, lease: &Lease, has_failed: bool) {
        if lease.is_canary {
            self.worker
                .shared
                .routing
                .activity
                .of(&backend.app)
                .count_canary(&backend.spec.canary_revision, has_failed);
        }
    }

    /// Returns when another choice is worth it, after one that found no instance.
    async fn wait(&mut self, backend: &Backend, began: Instant) -> Result<(), Refusal> {
        let (shared, app) = (&self.worker.shared, &backend.app);
        let changed = app.changed.notified();
        // An update may have come since the choice.
        match app.could_serve(&self.wish()) {
            Ok(()) => return Ok(()),
            Err(why) => {
                // An instance that refuses connections may just have been scaled away.
                let is_hopeless =
                    self.deliveries > 0 || (why == Refusal::NoPort && self.tried.is_empty());
                if (!backend.app.starts_on_demand() || is_hopeless) && self.starting.is_empty() {
                    return Err(self.last_refusal.unwrap_or(why));
                }
            }
        }
        let (now, deadline) = (Instant::now(), began + shared.settings.start_timeout);
        if now >= deadline {
            return Err(self.last_refusal.unwrap_or(Refusal::StartTimeout));
        }
        let waiting = self
            .waiting
            .take()
            .or_else(|| shared.routing.activity.wait(app, shared.settings.waiting_max));
        let waiting = self.waiting.insert(waiting.ok_or(Refusal::QueueFull)?);
        let pause = match self.starting.is_empty() {
            true => CHECK_INTERVAL,
            // Many requests, or a slow start, must not keep a CPU busy.
            false => START_PAUSE * (1 + waiting.count() / 10) + (now - began) / 200,
        };
        let _ = timeout_at(deadline.min(now + pause), changed).await;
        self.tried.clear();
        self.starting.clear();
        Ok(())
    }
}
