//! Calls to the master with which the agent is registered, and the stream of its duties.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_runtime::sync::lock;
use meros_runtime::tls::connect::MasterConnector;
use meros_runtime::tls::identity::Identities;
use meros_volume_link::confirmation::Step;
use meros_volume_link::move_report::Progress;
use meros_volume_link::volumes_client::VolumesClient;
use meros_volume_link::{
    Agent, ClaimRequest, Claimed, Confirmation, Duties, KEEP_ALIVE, Move, MoveReport, Target,
    Ticket, Use, Volume,
};
use meros_volumes::Reference;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};
use tracing::warn;

use super::folder::Name;
use super::state::Volumes;
use crate::registration::Registration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a call is repeated while no master leads.
const CALL_WAIT_MAX: Duration = Duration::from_secs(120);
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);
const DUTIES_BYTES_MAX: usize = 64 << 20;

/// One stream to a leader.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) client: VolumesClient<Channel>,
    pub(super) agent: Agent,
}

#[derive(Debug, Default)]
pub(super) struct Leader {
    /// Open, and with its first duties.
    pub(super) session: watch::Sender<Option<Arc<Session>>>,
    pub(super) duties: watch::Sender<Duties>,
    /// Why the last attempt has failed.
    obstacle: Mutex<Option<String>>,
}

impl Leader {
    pub(super) async fn claim(&self, reference: &Reference) -> Result<Claimed, String> {
        self.call(|mut client, agent| {
            let request = request_for(agent, reference);
            async move { client.claim(request).await }
        })
        .await
    }

    /// Whether the volume exists, and this agent has no claim on it.
    pub(super) async fn is_unclaimed(&self, name: &Name) -> Result<bool, String> {
        let checked = self.call(|mut client, agent| {
            let (namespace, name) = name.clone();
            async move { client.check_use(Use { agent: Some(agent), namespace, name }).await }
        });
        checked.await.map(|it| it.is_unclaimed)
    }

    pub(super) async fn depart(&self, ticket: &Ticket) -> Result<Target, String> {
        self.call(|mut client, agent| {
            let request = Ticket { agent: Some(agent), ..ticket.clone() };
            async move { client.depart(request).await }
        })
        .await
    }

    pub(super) async fn attend(&self, ticket: &Ticket) -> Result<Move, String> {
        self.call(|mut client, agent| {
            let request = Ticket { agent: Some(agent), ..ticket.clone() };
            async move { client.attend(request).await }
        })
        .await
    }

    pub(super) async fn report(&self, copy: &Volume, progress: Progress) -> Result<(), String> {
        let reported = self.call(|mut client, agent| {
            let (copy, progress) = (Some(copy.clone()), Some(progress.clone()));
            async move { client.report(MoveReport { agent: Some(agent), copy, progress }).await }
        });
        reported.await.map(drop)
    }

    /// The volumes whose tasks a move stops.
    pub(super) fn stopped(&self) -> Vec<Name> {
        let duties = self.duties.borrow();
        duties
            .moves
            .iter()
            .filter(|it| it.is_stopped)
            .flat_map(|it| &it.volume)
            .map(name_of)
            .collect()
    }

    pub(super) fn is_moving(&self, name: &Name) -> bool {
        self.duties.borrow().moves.iter().flat_map(|it| &it.volume).any(|it| name_of(it) == *name)
    }

    pub(super) async fn confirm(&self, volume: &Volume, step: Step) -> Result<(), String> {
        let confirmed = self.call(|mut client, agent| {
            let request =
                Confirmation { agent: Some(agent), volume: Some(volume.clone()), step: Some(step) };
            async move { client.confirm(request).await }
        });
        confirmed.await.map(drop)
    }

    /// Repeats a call until a leader answers.
    pub(super) async fn call<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        send: impl Fn(VolumesClient<Channel>, Agent) -> F,
    ) -> Result<T, String> {
        let mut sessions = self.session.subscribe();
        let attempts = async {
            loop {
                let session = sessions.borrow_and_update().clone();
                let attempt = async {
                    let Some(session) = session else { return std::future::pending().await };
                    let answer = send(session.client.clone(), session.agent.clone()).await;
                    if let Some(status) = answer.as_ref().err().filter(|it| !is_refusal(it)) {
                        *lock(&self.obstacle) = Some(status.message().to_owned());
                        sleep(RETRY_MIN * 5).await;
                        return None;
                    }
                    Some(answer.map(Response::into_inner).map_err(|it| it.message().to_owned()))
                };
                tokio::select! {
                    answer = attempt => if let Some(answer) = answer { return answer },
                    _ = sessions.changed() => {}
                }
            }
        };
        timeout(CALL_WAIT_MAX, attempts).await.unwrap_or_else(|_| {
            let why = lock(&self.obstacle).clone();
            Err(format!("the masters don't answer: {}", why.as_deref().unwrap_or("none leads")))
        })
    }

    /// Keeps a stream open while the agent is registered. `agent` lacks its id.
    pub(super) async fn follow(
        &self,
        volumes: &Volumes,
        mut way: crate::networks::Leader,
        agent: Agent,
    ) {
        loop {
            let registration = way.registration.borrow_and_update().clone();
            let staying = async {
                let Some(Registration { master, agent: id, .. }) = registration else {
                    return std::future::pending().await;
                };
                let agent = Agent { id: id.to_string(), ..agent.clone() };
                self.stay(volumes, &master, &agent, &way.identities).await
            };
            let changed = tokio::select! {
                never = staying => match never {},
                changed = way.registration.changed() => changed,
            };
            self.session.send_replace(None);
            if changed.is_err() {
                return;
            }
        }
    }

    async fn stay(
        &self,
        volumes: &Volumes,
        master: &str,
        agent: &Agent,
        identities: &Identities,
    ) -> Infallible {
        let (mut pause, mut has_warned) = (RETRY_MIN, false);
        loop {
            let Err(status) = self.carry(volumes, master, agent, identities).await;
            self.session.send_replace(None);
            *lock(&self.obstacle) = Some(status.message().to_owned());
            // Not at once: an agent that was removed learns that from its link.
            if is_refusal(&status)
                && pause == RETRY_MAX
                && !std::mem::replace(&mut has_warned, true)
            {
                warn!(reason = status.message(), "the leader gives this agent no volumes");
            }
            sleep(rand::random_range(pause / 2..=pause)).await;
            pause = RETRY_MAX.min(pause * 2);
        }
    }

    async fn carry(
        &self,
        volumes: &Volumes,
        master: &str,
        agent: &Agent,
        identities: &Identities,
    ) -> Result<Infallible, Status> {
        let silent = |_| Status::unavailable(format!("the master {master} is silent"));
        let connector = MasterConnector::new(identities.borrow().clone());
        let channel = connector.connect(master, CONNECT_TIMEOUT).await;
        let mut client = VolumesClient::new(channel.map_err(Status::unavailable)?)
            .max_decoding_message_size(DUTIES_BYTES_MAX);
        let session = Session { client: client.clone(), agent: agent.clone() };
        volumes.report_in(&session, None).await?;
        let joined = timeout(KEEP_ALIVE, client.join(agent.clone())).await.map_err(silent)??;
        let (mut all, mut session) = (joined.into_inner(), Some(session));
        while let Some(duties) = timeout(2 * KEEP_ALIVE, all.message()).await.map_err(silent)?? {
            self.duties.send_replace(duties);
            if let Some(session) = session.take() {
                self.session.send_replace(Some(Arc::new(session)));
            }
        }
        Err(Status::unavailable("the master ended the stream"))
    }
}

pub(super) fn name_of(volume: &Volume) -> Name {
    (volume.namespace.clone(), volume.name.clone())
}

fn request_for(agent: Agent, reference: &Reference) -> ClaimRequest {
    let options = reference.options().into_iter().collect();
    ClaimRequest { agent: Some(agent), name: reference.name.clone(), options }
}

fn is_refusal(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::FailedPrecondition | Code::InvalidArgument | Code::PermissionDenied
    )
}
