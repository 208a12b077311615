//! The gRPC service `meros.usage.v1.Sampling`, with one stream for each agent.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use meros_link::usage::sampling_server::{Sampling, SamplingServer};
use meros_link::usage::{AgentSamples, SamplingSettings, TaskSample};
use meros_master_term::known_agents::authenticate;
use meros_master_term::metrics::Counter;
use meros_master_usage_core::{AgentReport, Allocation, Sample};
use meros_runtime::sync::lock;
use tokio::time::timeout;
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Response, Status, Streaming};

use super::handle::{Service, Usage};

/// Enough for 25,000 tasks.
const SAMPLES_BYTES_MAX: usize = 1 << 20;
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn server(service: Service) -> SamplingServer<Service> {
    SamplingServer::new(service).max_decoding_message_size(SAMPLES_BYTES_MAX)
}

#[tonic::async_trait]
impl Sampling for Service {
    type ReportStream = BoxStream<'static, Result<SamplingSettings, Status>>;

    async fn report(
        &self,
        request: Request<Streaming<AgentSamples>>,
    ) -> Result<Response<Self::ReportStream>, Status> {
        let Self { term, usage } = self.clone();
        let (_, extensions, mut messages) = request.into_parts();
        let connection = term.admit_agent(&extensions)?.clone();
        let first = timeout(FIRST_MESSAGE_TIMEOUT, messages.message()).await.unwrap_or(Ok(None))?;
        let first = first.unwrap_or_default();
        let agent = authenticate(&term.masters, &connection, &first.agent_id)?;
        let interval_ms = usage.interval.as_millis().try_into().unwrap_or(u32::MAX);
        let settings = SamplingSettings { interval_ms, salt: usage.salt, policy: None };
        let policies = match first.follows_policy {
            true => policies(&usage, agent.to_string(), settings.clone()).boxed(),
            false => stream::empty().boxed(),
        };
        let deposed = term.ended();
        let reading = async move {
            while let Some(samples) = messages.message().await? {
                // It may have been removed since.
                authenticate(&term.masters, &connection, agent.as_str())?;
                let report = (Instant::now(), Arc::new(parse(&samples)));
                lock(&usage.reports).insert(agent.clone(), report);
                let rest = Arc::new(AgentSamples { tasks: Vec::new(), ..samples });
                lock(&usage.of_limits).insert(agent.to_string(), rest);
                term.counters.add(Counter::UsageReports);
            }
            Err(Status::cancelled("the agent has ended its stream"))
        };
        let answers =
            stream::iter([Ok(settings)]).chain(stream::select(policies, stream::once(reading)));
        Ok(Response::new(answers.take_until(deposed).boxed()))
    }
}

/// An agent's policy after each survey that has changed it.
fn policies(
    usage: &Usage,
    agent: String,
    mut sent: SamplingSettings,
) -> impl Stream<Item = Result<SamplingSettings, Status>> + use<> {
    WatchStream::new(usage.quotas.subscribe()).filter_map(move |quotas| {
        let policy = quotas.map(|it| it.policy_of(&agent));
        let has_changed = policy != sent.policy;
        sent.policy = policy;
        std::future::ready(has_changed.then(|| Ok(sent.clone())))
    })
}

fn parse(samples: &AgentSamples) -> AgentReport {
    let task = |it: &TaskSample| Sample::new(it.key, it.cpus, it.memory_mib, it.disk_mib);
    let executor = |it: &TaskSample| {
        let own = Allocation { cpus: it.executor_cpus.into(), mem: it.executor_memory_mib.into() };
        (own != Allocation::default()).then_some((it.key, own))
    };
    AgentReport::new(
        samples.tasks.iter().filter_map(task).collect(),
        samples.tasks.iter().filter_map(executor).collect(),
        [samples.host_cpus, samples.host_memory_mib],
    )
}
