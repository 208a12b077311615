//! The list for alerts, which also have to know what it may lack: an alert must not end only because nobody looked.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use meros_master_alerts::{Observation, Source};
use meros_master_core::{Answer, Input};
use meros_master_term::low_priority::run_at_low_priority;
use meros_objects::problem::ProblemKind;
use meros_proto::caller::Caller;
use tokio::runtime::Handle;

use super::{Survey, frameworks};
use crate::api::Api;
use crate::api::remote::{Asker, Remote};

/// By then agents, gateways and frameworks have found a new leader.
const SETTLING: Duration = Duration::from_secs(60);
/// Agents' findings come with their samples, and count from the next survey of usage.
const SETTLING_SAMPLES: u32 = 3;
/// The kinds of problems that a new leader learns from those.
const REPORTED: [ProblemKind; 10] = [
    ProblemKind::Agent,
    ProblemKind::Certificate,
    ProblemKind::Framework,
    ProblemKind::Gateway,
    ProblemKind::Host,
    ProblemKind::Master,
    ProblemKind::Network,
    ProblemKind::Route,
    ProblemKind::TaskGroup,
    ProblemKind::Usage,
];

pub(crate) struct AlertSource {
    api: Arc<Api>,
    began: Instant,
}

impl Source for AlertSource {
    fn observe(&self, callers: Vec<Caller>) -> BoxFuture<'_, Option<Vec<Observation>>> {
        Box::pin(async move {
            let (api, runtime) = (Arc::clone(&self.api), Handle::current());
            let is_new = self.began.elapsed() < SETTLING.max(api.usage.interval * SETTLING_SAMPLES);
            let remote = Remote::fetch(&api, Asker::Master).await;
            let asked = api.ask(false, |reply| Input::ViewWithoutTasks { reply }).await;
            let Ok(Answer::View(snapshot)) = asked else { return None };
            let observing = run_at_low_priority(move || {
                let survey = Survey::new(&api, &snapshot, &remote, &runtime);
                let mut incomplete =
                    Vec::from_iter(survey.gaps.iter().flat_map(|gap| gap.kinds).copied());
                if is_new {
                    // A framework that this leader doesn't know may be on its way.
                    incomplete.extend(frameworks::unread(&remote).flat_map(|(_, gap)| gap.kinds));
                    incomplete.extend(REPORTED);
                }
                let observe = |caller: &Caller| Observation {
                    problems: survey.seen_by(caller),
                    incomplete: incomplete.clone(),
                };
                callers.iter().map(observe).collect()
            });
            observing.await
        })
    }
}

impl AlertSource {
    pub(crate) fn new(api: &Arc<Api>) -> Arc<Self> {
        Arc::new(Self { api: Arc::clone(api), began: Instant::now() })
    }
}
