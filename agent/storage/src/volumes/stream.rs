//! The stream of an agent's duties.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use meros_agent_base::registration::Registration;
use meros_link::volumes::volumes_client::VolumesClient;
use meros_link::volumes::{Agent, KEEP_ALIVE};
use meros_runtime::backoff::Backoff;
use meros_runtime::follow::MasterStream;
use meros_runtime::sync::lock;
use tokio::time::timeout;
use tonic::Status;
use tracing::warn;

use super::leader::{Session, is_refusal};
use super::state::Volumes;

const DUTIES_BYTES_MAX: usize = 64 << 20;
/// So many refusals in a row take about 5 s. An agent that was removed learns that from its link by then.
const REFUSALS_BEFORE_WARNING: u64 = 7;

pub(super) struct DutyStream<'a> {
    volumes: &'a Volumes,
    /// It lacks its id.
    agent: Agent,
    refusals: u64,
}

impl<'a> DutyStream<'a> {
    pub(super) fn new(volumes: &'a Volumes, agent: Agent) -> Self {
        Self { volumes, agent, refusals: 0 }
    }
}

impl MasterStream<Registration> for DutyStream<'_> {
    const PAUSES: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

    async fn carry(
        &mut self,
        to: &Registration,
        pauses: &mut Backoff,
    ) -> Result<Infallible, Status> {
        let (master, leader) = (&to.master, &self.volumes.leader);
        let agent = Agent { id: to.agent.to_string(), ..self.agent.clone() };
        let silent = |_| Status::unavailable(format!("the master {master} is silent"));
        let mut client =
            VolumesClient::new(to.channel.clone()).max_decoding_message_size(DUTIES_BYTES_MAX);
        let session = Session { client: client.clone(), agent: agent.clone() };
        self.volumes.report_in(&session, None).await?;
        let joined = timeout(KEEP_ALIVE, client.join(agent.clone())).await.map_err(silent)??;
        let (mut all, mut session) = (joined.into_inner(), Some(session));
        while let Some(duties) = timeout(2 * KEEP_ALIVE, all.message()).await.map_err(silent)?? {
            leader.duties.send_replace(duties);
            if let Some(session) = session.take() {
                leader.session.send_replace(Some(Arc::new(session)));
                pauses.reset();
                self.refusals = 0;
            }
        }
        Err(Status::unavailable("the master ended the stream"))
    }

    async fn close(&mut self, failure: Option<Status>) {
        self.volumes.leader.session.send_replace(None);
        self.refusals =
            if failure.as_ref().is_some_and(is_refusal) { self.refusals + 1 } else { 0 };
        let Some(status) = failure else { return };
        *lock(&self.volumes.leader.obstacle) = Some(status.message().to_owned());
        if self.refusals == REFUSALS_BEFORE_WARNING {
            warn!(reason = status.message(), "the leader gives this agent no volumes");
        }
    }
}
