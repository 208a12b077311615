//! One stream to one master, from Hello to its end.

use std::sync::Arc;
use std::time::Duration;

use meros_agent_base::host::Host;
use meros_agent_base::mailbox::Mailbox;
use meros_agent_base::registration::Registration;
use meros_agent_core::Input;
use meros_agent_core::effect::ToMaster;
use meros_agent_core::input::FromMaster;
use meros_proto::link::agent_link_client::AgentLinkClient;
use meros_proto::link::{self, from_agent, from_master};
use meros_proto::{succession, versions};
use meros_runtime::tls::certificate::agent_name;
use meros_runtime::tls::membership::Membership;
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;

use super::{Dialling, Masters, Order, translate};
use crate::fetch_ahead::FetchAhead;
use crate::prepare::secrets::SecretClient;

/// A master that takes longer is tried again later; looking its name up counts.
const CONNECT_WITHIN: Duration = Duration::from_secs(5);
/// From the open connection to the master's Hello.
const HELLO_WITHIN: Duration = Duration::from_secs(5);
/// How long the master has to take the last messages of an agent that leaves.
const FAREWELL: Duration = Duration::from_secs(1);
/// Messages that may wait for HTTP/2's flow control.
const WINDOW: usize = 256;
/// No message of the master's comes near.
const MESSAGE_MAX: usize = 64 << 20;

/// Why a stream is over.
#[derive(Debug)]
pub(super) enum Ended {
    /// This side is done.
    Asked,
    /// Another master leads, and is known.
    Referred,
    /// The master is there and won't have this agent now, with the reason.
    Refused(String),
    /// It broke, or was given up.
    Lost {
        /// Whether the agent had been taken in over it.
        registered: bool,
        /// For the log.
        why: String,
    },
}

/// Why there is no stream.
#[derive(Debug)]
pub(super) struct NotOpened {
    /// For the log.
    pub(super) why: String,
    /// Who leads, if the master is another one and knows.
    pub(super) leader: Option<String>,
}

impl From<String> for NotOpened {
    fn from(why: String) -> Self {
        Self { why, leader: None }
    }
}

impl From<tonic::Status> for NotOpened {
    fn from(status: tonic::Status) -> Self {
        let leader = status.metadata().get(versions::LEADER_HEADER);
        let leader = leader.and_then(|leader| leader.to_str().ok()).map(str::to_owned);
        Self { why: status.message().to_owned(), leader }
    }
}

/// An open stream over which both sides have said Hello.
#[derive(Debug)]
pub(super) struct Session {
    number: u64,
    /// The term in which the master leads.
    pub(super) term: Option<u64>,
    channel: tonic::transport::Channel,
    to_master: mpsc::Sender<link::FromAgent>,
    from_master: Streaming<link::FromMaster>,
    registered: bool,
    pub(super) allows_root: bool,
    /// Goodbye was said: the master ends the stream, which is no loss then.
    leaving: bool,
    /// Why the master won't have this agent now.
    refusal: Option<String>,
    /// The master's address.
    master: String,
    /// The master puts the agent's id into its certificate.
    membership: Option<Membership>,
    fetch_ahead: Option<Arc<FetchAhead>>,
    pub(super) secrets: Option<Arc<SecretClient>>,
}

impl Session {
    /// Connects and exchanges Hello. `lost` led until a moment ago.
    pub(super) async fn open(
        master: &str,
        number: u64,
        dialling: &Dialling,
        lost: Option<&str>,
        fetch_ahead: Option<Arc<FetchAhead>>,
        features: &[String],
    ) -> Result<Self, NotOpened> {
        let channel = dialling.connect(master, CONNECT_WITHIN).await?;
        match timeout(HELLO_WITHIN, Self::greet(channel, number, lost, fetch_ahead, features)).await
        {
            Ok(greeted) => {
                let (master, membership) = (master.to_owned(), dialling.membership.clone());
                Ok(Self { master, membership, ..greeted? })
            }
            Err(_) => Err(format!("no greeting within {HELLO_WITHIN:?}").into()),
        }
    }

    async fn greet(
        channel: tonic::transport::Channel,
        number: u64,
        lost: Option<&str>,
        fetch_ahead: Option<Arc<FetchAhead>>,
        features: &[String],
    ) -> Result<Self, NotOpened> {
        let (to_master, queued) = mpsc::channel(WINDOW);
        let hello = translate::hello([features, &[versions::ROUTED_TASKS.to_owned()]].concat());
        to_master.try_send(hello).expect("the queue was made for more than one message");
        let mut request = tonic::Request::new(ReceiverStream::new(queued));
        if let Some(lost) = lost.and_then(|lost| lost.parse().ok()) {
            request.metadata_mut().insert(versions::LOST_HEADER, lost);
        }
        let answer = AgentLinkClient::new(channel.clone())
            .max_decoding_message_size(MESSAGE_MAX)
            .connect(request)
            .await?;
        let term = answer.metadata().get(succession::TERM_HEADER);
        let term = term.and_then(|term| term.to_str().ok()?.parse().ok());
        let mut from_master = answer.into_inner();
        let first = from_master.message().await?;
        match first.and_then(|first| first.message) {
            Some(from_master::Message::Hello(hello)) => {
                versions::greeted(Some(&hello))?;
                Ok(Self {
                    number,
                    term,
                    channel,
                    to_master,
                    from_master,
                    registered: false,
                    allows_root: hello.features.iter().any(|it| it == versions::ALLOWS_ROOT),
                    leaving: false,
                    refusal: None,
                    master: String::new(),
                    membership: None,
                    fetch_ahead,
                    secrets: None,
                })
            }
            Some(from_master::Message::Refused(refused)) => Err(refused.reason.into()),
            _ => Err("it did not begin with Hello".to_owned().into()),
        }
    }

    /// Carries messages both ways until the stream ends.
    pub(super) async fn carry(
        &mut self,
        host: &Host,
        inbox: &Mailbox,
        orders: &mut mpsc::Receiver<Order>,
        overflow: &Notify,
        masters: &mut Masters,
        done: &CancellationToken,
    ) -> Ended {
        // Taken and not yet sent. Reading goes on meanwhile: were both ends to wait for each other's
        // reader, neither would ever move.
        let mut unsent: Option<link::FromAgent> = None;
        let to_master = self.to_master.clone();
        loop {
            tokio::select! {
                order = orders.recv(), if unsent.is_none() => match order {
                    Some(Order::Say(number, message)) if number == self.number => {
                        self.leaving |= matches!(message, ToMaster::Unregister { .. });
                        unsent = Some(translate::to_master(host, message));
                    }
                    Some(Order::Disconnect(number, why)) if number == self.number => {
                        return self.lost(why);
                    }
                    Some(Order::Fetched(fetched)) if self.registered => {
                        unsent = Some(link::FromAgent { message: Some(from_agent::Message::Fetched(fetched)) });
                    }
                    Some(Order::Secret(request)) if self.registered => {
                        unsent = Some(link::FromAgent { message: Some(from_agent::Message::SecretRequest(request)) });
                    }
                    // For a stream that is gone.
                    Some(_) => {}
                    None => return Ended::Asked,
                },
                permit = to_master.reserve(), if unsent.is_some() => match permit {
                    Ok(permit) => {
                        if let Some(message) = unsent.take() {
                            permit.send(message);
                        }
                    }
                    Err(_) => return self.lost("the connection broke".to_owned()),
                },
                message = self.from_master.message() => match message {
                    Ok(Some(link::FromMaster { message: Some(from_master::Message::Masters(all)) })) => {
                        masters.say(all.addresses);
                        masters.say_authority(all.authority, &all.token);
                    }
                    Ok(Some(link::FromMaster { message: Some(from_master::Message::Fetch(request)) })) => {
                        if let Some(fetch_ahead) = &self.fetch_ahead {
                            fetch_ahead.start(request);
                        }
                    }
                    Ok(Some(link::FromMaster { message: Some(from_master::Message::SecretAnswer(answer)) })) => {
                        if let Some(secrets) = &self.secrets {
                            secrets.take_answer(answer);
                        }
                    }
                    Ok(Some(message)) => {
                        if let Err(ended) = self.hear(inbox, masters, message).await {
                            return ended;
                        }
                    }
                    Ok(None) => return self.lost("the master closed the stream".to_owned()),
                    Err(status) => return self.lost(status.message().to_owned()),
                },
                () = overflow.notified() => {
                    return self.lost("too many messages wait for the master".to_owned());
                }
                () = done.cancelled() => break,
            }
        }
        drop(to_master);
        // Whether it was heard in time or not: this side is done.
        let _ = timeout(FAREWELL, self.say_the_rest(host, orders, unsent)).await;
        Ended::Asked
    }

    async fn hear(
        &mut self,
        inbox: &Mailbox,
        masters: &Masters,
        message: link::FromMaster,
    ) -> Result<(), Ended> {
        let message = match translate::from_master(message) {
            Ok(Some(message)) => message,
            Ok(None) => return Ok(()),
            Err(why) => {
                return Err(self.lost(format!("what the master sent makes no sense: {why}")));
            }
        };
        match &message {
            FromMaster::Registered { agent, .. } => {
                self.registered = true;
                self.secrets.iter().for_each(|it| it.repeat_requests());
                // Before any task starts, so that clients can verify the agent of each task.
                let master = self.master.clone();
                if let Some((membership, name)) =
                    self.membership.clone().zip(agent_name(agent.as_str()))
                {
                    membership.name_agent(name, &master).await;
                }
                let (agent, channel) = (agent.clone(), self.channel.clone());
                masters.set_registration(Some(Registration { master, agent, channel }));
            }
            // The master ends the stream at once, which says less than this.
            FromMaster::Refused { reason, .. } => self.refusal = Some(reason.clone()),
            _ => {}
        }
        let input = Input::FromMaster { session: self.number, message };
        inbox.send(input).await.map_err(|_| Ended::Asked)
    }

    /// The last words; then waits for the master to close the stream, which says that it has them.
    async fn say_the_rest(
        &mut self,
        host: &Host,
        orders: &mut mpsc::Receiver<Order>,
        unsent: Option<link::FromAgent>,
    ) {
        let mut rest: Vec<link::FromAgent> = unsent.into_iter().collect();
        while let Ok(order) = orders.try_recv() {
            if let Order::Say(number, message) = order
                && number == self.number
            {
                rest.push(translate::to_master(host, message));
            }
        }
        for message in rest {
            if self.to_master.send(message).await.is_err() {
                return;
            }
        }
        // Ends this side's half: the only sender goes.
        self.to_master = mpsc::channel(1).0;
        while let Ok(Some(_)) = self.from_master.message().await {}
    }

    pub(super) fn lost(&self, why: String) -> Ended {
        if self.leaving {
            return Ended::Asked;
        }
        match &self.refusal {
            Some(reason) => Ended::Refused(reason.clone()),
            None => Ended::Lost { registered: self.registered, why },
        }
    }
}
