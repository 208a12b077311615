//! Runs the driver's state machine: reads the clock, opens streams and delivers events.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use meros_proto::machine::{Core, Outputs};
use meros_proto::subscription;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::Instrument;

use super::address::{Address, AddressError};
use super::call_sender::CallSender;
use super::calls::{Calls, Link, Shared};
use super::discovery::DiscoveredMasters;
use super::event::Event;
use super::machine::{Effect, Input, Machine};
use super::options::Options;
use super::subscription::{Attempt, subscribe};
use crate::authorization::Authorization;
use crate::clock::Clock;
use crate::context::Context;
use crate::http::HttpClient;

/// The maximum number of inputs that wait for the state machine. Streams and call queues block when
/// it is reached.
const INPUTS_MAX: usize = 256;
/// The maximum number of inputs that are handled before timers are checked.
const BATCH_MAX: usize = 64;
/// How long queued calls may take to be sent after a stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps a framework subscribed. See the [module](super).
#[derive(Debug)]
pub struct Driver;

impl Driver {
    /// Starts to search for the leader, in a task of the current Tokio runtime.
    ///
    /// The driver ends after a terminal event, after [`Calls::stop`], after a TEARDOWN that the
    /// master accepted, and when [`Events`] is dropped.
    ///
    /// # Errors
    /// `options` contain no master or an invalid address.
    ///
    /// # Panics
    /// There is no Tokio runtime.
    pub fn start(options: Options) -> Result<(Calls, Events), AddressError> {
        Self::start_with(options, DiscoveredMasters::default())
    }

    /// The same, but also tries the masters that others discover, such as
    /// [`Masters::discovered`](crate::state::Masters::discovered).
    ///
    /// # Errors
    /// As [`Driver::start`].
    pub fn start_with(
        options: Options,
        discovered: DiscoveredMasters,
    ) -> Result<(Calls, Events), AddressError> {
        Self::start_as(Authorization::None, options, discovered)
    }

    /// The same with the token of `context`, unless the options have a credential.
    ///
    /// # Errors
    /// As [`Driver::start`].
    pub fn start_in(context: &Context, options: Options) -> Result<(Calls, Events), AddressError> {
        Self::start_as(context.authorization.clone(), options, DiscoveredMasters::default())
    }

    pub(crate) fn start_as(
        authorization: Authorization,
        options: Options,
        discovered: DiscoveredMasters,
    ) -> Result<(Calls, Events), AddressError> {
        let clock = Clock::start();
        let seed = options.seed.unwrap_or_else(|| uuid::Uuid::new_v4().as_u64_pair().1);
        let machine = Machine::new(options.clone(), clock.now(), seed)?;

        let (ordered, ordered_queue) = mpsc::channel(options.call_queue.max(1));
        let (acknowledgements, acknowledgement_queue) = mpsc::channel(options.call_queue.max(1));
        let (link, link_reader) = watch::channel(None);
        let (events, event_queue) = mpsc::channel(options.event_queue.max(1));
        let (inbox, inputs) = mpsc::channel(INPUTS_MAX);
        let stop = CancellationToken::new();
        let unanswered = Arc::new(AtomicUsize::new(0));

        let authorization = match &options.credential {
            Some(credential) => Authorization::of(Some(credential)),
            None => authorization,
        };
        let mut call_senders = JoinSet::new();
        for (number, queue) in (1..).zip([ordered_queue, acknowledgement_queue]) {
            let call_sender = CallSender {
                client: HttpClient::new(),
                unbatched_epoch: None,
                encoding: options.encoding,
                authorization: authorization.clone(),
                link: link_reader.clone(),
                unanswered: Arc::clone(&unanswered),
                inbox: inbox.clone(),
                rng: StdRng::seed_from_u64(seed.wrapping_add(number)),
            };
            call_senders.spawn(call_sender.run(queue, stop.clone()).in_current_span());
        }
        let runtime = Runtime {
            scheduler: uuid::Uuid::new_v4().as_u64_pair().1,
            machine,
            clock,
            configured: options.addresses()?,
            options,
            discovered,
            authorization,
            inbox,
            events,
            link,
            unanswered: Arc::clone(&unanswered),
            stop: stop.clone(),
            streams: JoinSet::new(),
            open: BTreeMap::new(),
        };
        let span = tracing::info_span!("driver");
        tokio::spawn(runtime.run(inputs, call_senders).instrument(span));

        let shared =
            Shared { ordered, acknowledgements, link: link_reader, unanswered, stop: stop.clone() };
        let events = Events { queue: event_queue, _stop: stop.drop_guard() };
        Ok((Calls { shared: Arc::new(shared) }, events))
    }
}

/// Receives events in order. Dropping it ends the driver.
#[derive(Debug)]
pub struct Events {
    queue: mpsc::Receiver<Event>,
    _stop: DropGuard,
}

impl Events {
    /// The next event, or `None` when the driver has ended. Cancel-safe.
    pub async fn next(&mut self) -> Option<Event> {
        self.queue.recv().await
    }

    /// The next event if one is waiting.
    pub fn next_now(&mut self) -> Option<Event> {
        self.queue.try_recv().ok()
    }
}

struct Runtime {
    /// Identifies this driver to the masters.
    scheduler: u64,
    machine: Machine,
    clock: Clock,
    options: Options,
    configured: Vec<Address>,
    discovered: DiscoveredMasters,
    authorization: Authorization,
    inbox: mpsc::Sender<Input>,
    events: mpsc::Sender<Event>,
    link: watch::Sender<Option<Link>>,
    unanswered: Arc<AtomicUsize>,
    stop: CancellationToken,
    /// Tasks of all attempts and streams. Those in `open` can be closed.
    streams: JoinSet<()>,
    open: BTreeMap<u64, AbortHandle>,
}

impl Runtime {
    async fn run(mut self, mut inputs: mpsc::Receiver<Input>, mut call_senders: JoinSet<()>) {
        let mut batch = Vec::with_capacity(BATCH_MAX);
        let mut discovered = self.discovered.subscribe();
        discovered.mark_changed();
        loop {
            if discovered.has_changed().unwrap_or(false) {
                self.machine.set_discovered(discovered.borrow_and_update().clone());
            }
            self.step(&mut batch).await;
            if self.machine.is_ended() || self.stop.is_cancelled() {
                break;
            }
            let deadline = self.machine.deadline();
            tokio::select! {
                biased;
                _ = inputs.recv_many(&mut batch, BATCH_MAX) => {}
                () = self.clock.sleep_until(deadline) => {}
                () = self.stop.cancelled() => {}
            }
            while self.streams.try_join_next().is_some() {}
        }
        // Send queued calls before closing the stream, if there is a subscription.
        if self.link.borrow().is_some() {
            let drained = async { while call_senders.join_next().await.is_some() {} };
            let swallowed = async { while inputs.recv().await.is_some() {} };
            tokio::select! {
                () = drained => {}
                () = swallowed => {}
                () = tokio::time::sleep(STOP_TIMEOUT) => {}
            }
        }
        batch.push(Input::Stop);
        self.step(&mut batch).await;
        self.link.send_replace(None);
        call_senders.shutdown().await;
        self.streams.shutdown().await;
    }

    /// Handles a batch of inputs and the timers, and performs the outputs.
    async fn step(&mut self, batch: &mut Vec<Input>) {
        let now = self.clock.now();
        let mut out = Outputs::default();
        for input in batch.drain(..) {
            self.machine.handle(now, input, &mut out);
        }
        self.machine.round(now, &mut out);
        for effect in out.effects {
            self.perform(effect).await;
        }
    }

    async fn perform(&mut self, effect: Effect) {
        match effect {
            Effect::Subscribe { attempt, master, call, within } => {
                let task = subscribe(
                    Attempt {
                        which: subscription::Attempt { scheduler: self.scheduler, number: attempt },
                        master,
                        call,
                        within,
                        encoding: self.options.encoding,
                        authorization: self.authorization.clone(),
                        configured: self.configured.clone(),
                        discovered: self.discovered.clone(),
                    },
                    self.inbox.clone(),
                );
                self.open.insert(attempt, self.streams.spawn(task.in_current_span()));
            }
            Effect::Close { attempt } => {
                if let Some(task) = self.open.remove(&attempt) {
                    task.abort();
                }
            }
            Effect::Link(link) => {
                self.link.send_replace(link);
            }
            Effect::Disconnected { why, renewing } => {
                let unanswered_calls = self.unanswered.load(Ordering::Relaxed);
                self.send_event(Event::Disconnected { why, renewing, unanswered_calls }).await;
            }
            Effect::Tell(event) => self.send_event(*event).await,
        }
    }

    /// Waits if the framework is slow. Then the stream isn't read, which the master notices.
    async fn send_event(&mut self, event: Event) {
        tokio::select! {
            biased;
            // Fails if the framework has dropped the receiver, which also stops the driver.
            _ = self.events.send(event) => {}
            () = self.stop.cancelled() => {}
        }
    }
}
