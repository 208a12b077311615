//! The `Report` stream, on the connection of the agent's link.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use meros_agent_base::mailbox::Mailbox;
use meros_agent_base::registration::Registration;
use meros_agent_base::sandbox::look;
use meros_agent_storage::limits::Limits;
use meros_link::usage::sampling_client::SamplingClient;
use meros_link::usage::{AgentSamples, SamplingSettings};
use meros_runtime::backoff::Backoff;
use meros_runtime::follow::{MasterStream, follow};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::debug;

use super::{Meter, simulated};

const INTERVAL_MIN: Duration = Duration::from_millis(100);
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

pub(crate) enum Source {
    Measured(Box<Meter>),
    Simulated,
}

impl Source {
    fn limits(&self) -> Option<&Limits> {
        match self {
            Self::Measured(meter) => Some(&meter.limits),
            Self::Simulated => None,
        }
    }
}

/// Reports to whichever master the agent is registered with, until its link has ended.
pub(crate) async fn report(
    registration: watch::Receiver<Option<Registration>>,
    core: Mailbox,
    source: Source,
) {
    source.limits().into_iter().for_each(Limits::lose_leader);
    follow(registration, Option::clone, Reporting { core, source }).await;
}

struct Reporting {
    core: Mailbox,
    source: Source,
}

impl MasterStream<Registration> for Reporting {
    const PAUSES: Backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);

    async fn carry(
        &mut self,
        to: &Registration,
        pauses: &mut Backoff,
    ) -> Result<Infallible, Status> {
        // A new leader is busy with registrations.
        sleep(rand::random_range(PAUSE_MIN / 4..=PAUSE_MIN)).await;
        send(to, &self.core, &mut self.source, pauses).await?;
        Err(Status::unavailable("the stream ended"))
    }

    async fn close(&mut self, failure: Option<Status>) {
        debug!(?failure, "the stream of usage samples has ended");
        self.source.limits().into_iter().for_each(Limits::lose_leader);
    }
}

async fn send(
    to: &Registration,
    core: &Mailbox,
    source: &mut Source,
    pauses: &mut Backoff,
) -> Result<(), Status> {
    let (queue, queued) = mpsc::channel(1);
    let (agent_id, follows_policy) = (to.agent.to_string(), source.limits().is_some());
    let first = AgentSamples { agent_id, follows_policy, ..AgentSamples::default() };
    queue.try_send(first).expect("the queue is new");
    let mut client = SamplingClient::new(to.channel.clone());
    let mut answers = client.report(ReceiverStream::new(queued)).await?.into_inner();
    let Some(SamplingSettings { interval_ms, salt, .. }) = answers.message().await? else {
        return Ok(());
    };
    pauses.reset();
    let interval = Duration::from_millis(interval_ms.into()).max(INTERVAL_MIN);
    let limits = source.limits().cloned();
    let following = async {
        while let Some(SamplingSettings { policy, .. }) = answers.message().await? {
            if let Some((limits, policy)) = limits.as_ref().zip(policy) {
                limits.follow(policy);
            }
        }
        Ok(())
    };
    // A Docker daemon takes seconds for a sample, and a new limit must not wait for that.
    tokio::select! {
        ended = following => ended,
        () = keep_sampling(&queue, core, source, interval, salt) => Ok(()),
    }
}

/// Returns when the stream has ended or the agent stops.
async fn keep_sampling(
    queue: &mpsc::Sender<AgentSamples>,
    core: &Mailbox,
    source: &mut Source,
    interval: Duration,
    salt: u64,
) {
    // Spreads the agents over the interval.
    let phase = rand::random_range(Duration::ZERO..interval);
    let mut ticks = interval_at(Instant::now() + phase, interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let (Ok(room), Some(view)) = (queue.reserve().await, look::view(core).await) else {
            return;
        };
        room.send(match source {
            // Boxed, so that it takes no memory in each simulated agent.
            Source::Measured(meter) => Box::pin(meter.sample(Arc::new(view), salt)).await,
            Source::Simulated => simulated::samples(&view, salt),
        });
    }
}
