//! The gRPC service for agents, with one stream for each agent.
//!
//! Both sides send Hello first. After that, [`incoming`] converts the agent's messages to inputs of
//! the core, and [`outgoing`] converts the core's messages to the agent. An invalid message ends
//! the stream with a warning in the log; the agent reconnects and reports its whole state again.
//!
//! Agents that return with their tasks wait outside the core's queue, a few thousand tasks at a time, so that
//! frameworks' calls pass them.

pub(crate) mod incoming;
pub(crate) mod outgoing;

use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use meros_master_core::registry::Trust;
use meros_master_core::{AgentMessage, AgentRegister, Input, LinkRef};
use meros_master_gateway::RoutedTasksFeed;
use meros_master_secrets::{Delivery, LinkGrants};
use meros_master_term::connections::OutgoingQueue;
use meros_master_term::log::raft::Membership;
use meros_master_term::metrics::Counter;
use meros_proto::caller::Caller;
use meros_proto::link::agent_link_server::AgentLink;
use meros_proto::link::{FromAgent, FromMaster, Hello, from_agent, from_master};
use meros_proto::phrase::CERTIFICATE_REVOKED;
use meros_proto::versions;
use meros_runtime::inbox::{BulkTurn, Refused};
use meros_runtime::server::Connection;
use meros_runtime::spawn::spawn;
use meros_runtime::tls::accept::TlsMode;
use tokio::sync::watch;
use tokio_stream::wrappers::{ReceiverStream, WatchStream};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};
use tracing::{Instrument, debug, info, info_span, warn};

use crate::agents::incoming::{AgentInput, InvalidMessage};
use crate::api::Api;

/// Timeout for the agent's Hello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(30);
/// What an agent says of its runtimes goes to every framework, so the rest is cut off.
const RUNTIME_FEATURES_MAX: usize = 32;

/// How long the stream of an agent that the ACLs refuse stays open.
const REFUSAL_DELIVERY: Duration = Duration::from_secs(1);

/// Timeout for a slow agent to notice that its link is closed.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The service `meros.agent.v1.AgentLink`.
pub(crate) struct AgentLinkService {
    api: Arc<Api>,
    /// Neither a flag nor ACLs can forbid tasks of root.
    allows_root: bool,
}

impl AgentLinkService {
    pub(crate) fn new(api: Arc<Api>, allows_root: bool) -> Self {
        Self { api, allows_root }
    }
}

#[tonic::async_trait]
impl AgentLink for AgentLinkService {
    type ConnectStream = Pin<Box<dyn Stream<Item = Result<FromMaster, Status>> + Send>>;

    async fn connect(
        &self,
        request: Request<Streaming<FromAgent>>,
    ) -> Result<Response<Self::ConnectStream>, Status> {
        let connection = request.extensions().get::<Connection>().cloned();
        let connection = connection.ok_or_else(|| Status::internal("unknown connection"))?;
        let (link, outgoing) = self.api.connections.open_link();
        let grants = LinkGrants::new(Arc::clone(&self.api.secrets));
        let (delivery, values) = Delivery::new(Arc::clone(&grants), &connection);
        let routed_tasks = RoutedTasksFeed::new(Arc::clone(&self.api.gateways));
        let span = info_span!("link", link = link.0, peer = %connection.peer);
        let session = Session {
            api: Arc::clone(&self.api),
            link,
            caller: Caller::anonymous(Some(connection.peer)),
            connection,
            overflown: outgoing.overflown.clone(),
            ended: CancellationToken::new(),
        };
        let trust = self.api.masters.read_state(|registry| registry.trust());
        let trust = trust.map_err(|error| Status::unavailable(error.to_string()))?;
        let is_registered = Arc::new(AtomicBool::new(false));
        let cluster_updates =
            cluster_updates(self.api.masters.membership(), trust, Arc::clone(&is_registered));
        let beside_core =
            stream::select(cluster_updates, ReceiverStream::new(values).map(|it| *it));
        let beside_core = stream::select(beside_core, routed_tasks.messages());
        let outgoing_messages = outgoing_messages(
            outgoing,
            grants,
            routed_tasks,
            is_registered,
            beside_core,
            session.ended.clone(),
        );
        spawn(session.run(request.into_inner(), delivery).instrument(span));
        let hello = stream::iter([Ok(hello(self.allows_root))]);
        Ok(Response::new(Box::pin(hello.chain(outgoing_messages))))
    }
}

/// Current and future information about all masters: their addresses and their certificate
/// authority. An agent that isn't registered when that changes gets no token.
fn cluster_updates(
    membership: watch::Receiver<Membership>,
    trust: watch::Receiver<Option<Arc<Trust>>>,
    is_registered: Arc<AtomicBool>,
) -> impl Stream<Item = FromMaster> + Send + 'static {
    let trust = WatchStream::new(trust).filter_map(ready);
    let authority =
        trust.map(move |trust| outgoing::authority(&trust, is_registered.load(Relaxed)));
    stream::select(WatchStream::new(membership).map(outgoing::masters), authority)
}

/// The stream to the agent after Hello: its queued messages and those that the core doesn't know of,
/// until `ended` or an overflow.
fn outgoing_messages(
    outgoing: OutgoingQueue<Box<AgentMessage>>,
    grants: Arc<LinkGrants>,
    routed_tasks: Arc<RoutedTasksFeed>,
    is_registered: Arc<AtomicBool>,
    beside_core: impl Stream<Item = FromMaster> + Send + 'static,
    ended: CancellationToken,
) -> Pin<Box<dyn Stream<Item = Result<FromMaster, Status>> + Send>> {
    let overflown = outgoing.overflown;
    let messages = ReceiverStream::new(outgoing.queue).map(move |message| {
        if let AgentMessage::Registered { agent, .. } = &*message {
            routed_tasks.register(agent);
            is_registered.store(true, Relaxed);
        }
        outgoing::with_grants(*message, &grants)
    });
    // `beside_core` never ends, so the stream ends with the queue.
    let messages =
        stream::select(messages.map(Some).chain(stream::iter([None])), beside_core.map(Some));
    let messages = messages.take_while(|it| ready(it.is_some())).filter_map(ready).map(Ok);
    let last = stream::once(async move {
        // Also ends the agent's side of the stream.
        ended.cancel();
        overflown.is_cancelled().then(|| Status::resource_exhausted("too many messages waited"))
    });
    let last = last.filter_map(|status| async move { status.map(Err) });
    Box::pin(messages.chain(last))
}

fn hello(allows_root: bool) -> FromMaster {
    let features =
        [versions::ROUTED_TASKS].into_iter().chain(allows_root.then_some(versions::ALLOWS_ROOT));
    let hello = Hello { features: features.map(str::to_owned).collect(), ..versions::hello() };
    FromMaster { message: Some(from_master::Message::Hello(hello)) }
}

/// The task that reads one agent's stream.
struct Session {
    api: Arc<Api>,
    link: LinkRef,
    caller: Caller,
    connection: Connection,
    overflown: CancellationToken,
    /// Cancelled when the stream to the agent has ended.
    ended: CancellationToken,
}

/// Why the master ended a session.
#[derive(Debug, thiserror::Error)]
enum SessionError {
    #[error("it did not say hello within {} seconds", HELLO_TIMEOUT.as_secs())]
    Silent,
    #[error("its first message was not a hello")]
    NoHello,
    #[error("{0}")]
    Incompatible(String),
    #[error("the master's ACLs refuse agents: `register_agents` must permit the principals ANY")]
    NotAuthorized,
    #[error("{CERTIFICATE_REVOKED}")]
    Revoked,
    #[error(transparent)]
    InvalidMessage(#[from] InvalidMessage),
    #[error("the stream broke: {0}")]
    Stream(Box<Status>),
    #[error("its requests for secrets are too many or too long")]
    TooManySecrets,
    #[error("the master is stopping")]
    Stopping,
}

impl Session {
    async fn run(self, mut messages: Streaming<FromAgent>, delivery: Delivery) {
        let end = tokio::select! {
            end = self.read_messages(&mut messages, delivery) => end,
            () = self.ended.cancelled() => Ok(()),
            () = self.overflown.cancelled() => {
                // If the agent doesn't read, it won't see the end of the stream either.
                if tokio::time::timeout(DRAIN_TIMEOUT, self.ended.cancelled()).await.is_err() {
                    self.connection.cut.cancel();
                }
                Ok(())
            }
        };
        match end {
            Ok(()) | Err(SessionError::Stopping) => debug!("link ended"),
            Err(SessionError::Stream(error)) => info!(%error, "lost an agent's link"),
            Err(
                error @ (SessionError::Incompatible(_)
                | SessionError::NotAuthorized
                | SessionError::Revoked),
            ) => {
                self.reject(&error);
                // The agent is still sending. If that failed now, it would log it instead of the reason.
                let rest = async { while let Ok(Some(_)) = messages.message().await {} };
                let _ = tokio::time::timeout(REFUSAL_DELIVERY, rest).await;
            }
            Err(error) => self.reject(&error),
        }
        self.api.connections.remove_link(self.link);
        // Fails only while the role stops.
        let _ = self.api.inbox.send(Input::AgentLinkClosed { link: self.link }).await;
    }

    fn reject(&self, error: &SessionError) {
        self.api.counters.add(Counter::LinksCutOff);
        match error {
            // An agent with a token joins again by itself.
            SessionError::Revoked => info!("refused an agent: {error}"),
            _ => warn!("cut an agent off: {error}"),
        }
        // Not fatal: after an upgrade of either side the agent's messages may be valid, so it
        // should retry.
        let message = AgentMessage::Refused { reason: error.to_string(), fatal: false };
        self.api.connections.push_to_agent(self.link, message);
    }

    /// Reads messages until the agent ends the stream.
    async fn read_messages(
        &self,
        messages: &mut Streaming<FromAgent>,
        mut delivery: Delivery,
    ) -> Result<(), SessionError> {
        let first = tokio::time::timeout(HELLO_TIMEOUT, next(messages)).await;
        let Hello { features, version, .. } = match first.map_err(|_| SessionError::Silent)?? {
            None => return Ok(()),
            Some(from_agent::Message::Hello(hello)) => {
                versions::greeted(Some(&hello)).map_err(SessionError::Incompatible)?;
                hello
            }
            Some(_) => return Err(SessionError::NoHello),
        };
        if !meros_master_term::callers::admits_agent(&self.api.guard, &self.connection) {
            return Err(SessionError::NotAuthorized);
        }
        while let Some(message) = next(messages).await? {
            if let from_agent::Message::SecretRequest(request) = message {
                delivery.take(request).then_some(()).ok_or(SessionError::TooManySecrets)?;
                continue;
            }
            // All agents return to a new leader at once. Frameworks must not wait for their tasks to be read.
            let turn = match &message {
                from_agent::Message::Register(it) if !it.tasks.is_empty() => {
                    let turn = self.api.inbox.bulk_turn(it.tasks.len()).await;
                    Some(turn.map_err(|_| SessionError::Stopping)?)
                }
                _ => None,
            };
            let mut input = incoming::parse(message, self.link, &self.caller)?;
            if let Input::AgentRegister(registration) = &mut input.input {
                self.check_certificate(registration, &features)?;
                registration.spec.release = Some(format!("{version:.32}").into());
                registration.spec.fetches_ahead =
                    features.iter().any(|it| it == versions::FETCH_AHEAD);
                let runtimes =
                    features.iter().filter_map(|it| it.strip_prefix(versions::RUNTIME_PREFIX));
                let cut = |it: &str| it.chars().take(versions::RUNTIME_FEATURE_CHARS_MAX).collect();
                registration.spec.runtimes = runtimes.take(RUNTIME_FEATURES_MAX).map(cut).collect();
            }
            self.forward(input, turn).await.map_err(|_| SessionError::Stopping)?;
        }
        Ok(())
    }

    /// Refuses a revoked certificate, and adds what the core needs to know of a valid one.
    fn check_certificate(
        &self,
        registration: &mut AgentRegister,
        features: &[String],
    ) -> Result<(), SessionError> {
        let Some(holder) = self.connection.certificate.as_ref().map(|it| it.holder()) else {
            return Ok(());
        };
        let is_revoked = self.api.masters.read_state(|registry| {
            let state = registry.state();
            // The core tells a gone agent to end its tasks.
            let is_gone = registration.agent_id.as_ref().is_some_and(|id| state.is_gone(id));
            state.holders().revoked().contains_key(holder) && !is_gone
        });
        if is_revoked.map_err(|_| SessionError::Stopping)? {
            return Err(SessionError::Revoked);
        }
        registration.spec.holder = Some(holder.to_owned());
        registration.spec.tls = TlsMode::among(features).map(TlsMode::as_str);
        Ok(())
    }

    /// Sends an input to the core. Waits while its queue is full, and so slows the agent down.
    async fn forward(
        &self,
        input: AgentInput,
        turn: Option<BulkTurn<'_, Input>>,
    ) -> Result<(), Refused> {
        self.api.counters.add(input.counter);
        if let Some(turn) = turn {
            return turn.send(input.input);
        }
        // Messages must not be lost or reordered. If the urgent allowance is exhausted, even a
        // terminal update waits for an ordinary place.
        if input.urgent && self.api.inbox.send_urgent(input.input.clone()).is_ok() {
            return Ok(());
        }
        self.api.inbox.send(input.input).await
    }
}

async fn next(
    messages: &mut Streaming<FromAgent>,
) -> Result<Option<from_agent::Message>, SessionError> {
    match messages.message().await {
        Ok(Some(FromAgent { message: Some(message) })) => Ok(Some(message)),
        Ok(Some(FromAgent { message: None })) => {
            Err(SessionError::InvalidMessage(InvalidMessage::Unknown))
        }
        Ok(None) => Ok(None),
        // Decoding failed here, or the connection broke.
        Err(status) if status.code() == tonic::Code::Internal => {
            Err(SessionError::InvalidMessage(InvalidMessage::Message(status.message().to_owned())))
        }
        Err(status) => Err(SessionError::Stream(Box::new(status))),
    }
}
