//! The list for alerts, which also have to know what it may lack: an alert must not end only because nobody looked.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use meros_master_alerts::{Observation, Source, sighting};
use meros_master_core::{Answer, Input, Snapshot};
use meros_master_term::directory::{BATCH, MARATHON};
use meros_master_term::low_priority::run_at_low_priority;
use meros_proto::caller::Caller;
use meros_web::attention;
use tokio::runtime::Handle;

use super::{Finding, Survey};
use crate::api::Api;
use crate::api::remote::{Asker, Remote};

/// By then agents, gateways and frameworks have found a new leader.
const SETTLING: Duration = Duration::from_secs(60);
/// Agents' findings come with their samples, and count from the next survey of usage.
const SETTLING_SAMPLES: u32 = 3;
/// The kinds of problems that a new leader learns from those.
const REPORTED: [&str; 9] =
    ["agent", "certificate", "framework", "gateway", "host", "master", "network", "route", "usage"];
/// The kinds that are read from each framework.
const OF_FRAMEWORKS: [(&str, &[&str]); 2] =
    [(MARATHON, &["app", "pod", "plugin"]), (BATCH, &["job"])];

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
                let (incomplete, unread) = gaps(&snapshot, &remote, is_new);
                let observe = |caller: &Caller| {
                    let all = unread.iter().cloned().chain(survey.seen_by(caller));
                    let sightings = all.map(|it| sighting(it.problem, it.id)).collect();
                    Observation { sightings, incomplete: incomplete.clone() }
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

/// The kinds that may be missing, and the frameworks whose silence would otherwise pass for good news.
fn gaps(snapshot: &Snapshot, remote: &Remote, is_new: bool) -> (Vec<&'static str>, Vec<Finding>) {
    let mut incomplete = if is_new { REPORTED.to_vec() } else { Vec::new() };
    let mut unread = Vec::new();
    for (name, kinds) in OF_FRAMEWORKS {
        let Some(why) = remote.why_unread(name) else { continue };
        let mut named = snapshot.frameworks.iter().filter(|it| &*it.spec.name == name);
        if is_new || named.clone().next().is_some() {
            incomplete.extend(kinds);
        }
        // One that is disconnected is in the list already.
        unread.extend(named.find(|it| it.connected).map(|framework| {
            Finding::of("/ui/framework", framework.id.as_str())(attention::of_unread(name, why))
        }));
    }
    (incomplete, unread)
}
