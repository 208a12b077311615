//! Calls to the master with which the agent is registered.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_link::volumes::confirmation::Step;
use meros_link::volumes::move_report::Progress;
use meros_link::volumes::volumes_client::VolumesClient;
use meros_link::volumes::{
    Agent, ClaimRequest, Claimed, Confirmation, Duties, Move, MoveReport, Target, Ticket, Use,
    Volume,
};
use meros_runtime::sync::lock;
use meros_volumes::Reference;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::folder::Name;

/// How long a call is repeated while no master leads.
const CALL_WAIT_MAX: Duration = Duration::from_secs(120);
const RETRY: Duration = Duration::from_millis(500);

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
    pub(super) obstacle: Mutex<Option<String>>,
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
                        sleep(RETRY).await;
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
}

pub(super) fn name_of(volume: &Volume) -> Name {
    (volume.namespace.clone(), volume.name.clone())
}

fn request_for(agent: Agent, reference: &Reference) -> ClaimRequest {
    let options = reference.options().into_iter().collect();
    ClaimRequest { agent: Some(agent), name: reference.name.clone(), options }
}

pub(super) fn is_refusal(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::FailedPrecondition | Code::InvalidArgument | Code::PermissionDenied
    )
}
