//! Has all agents of an app pull an update's images while its first instances start, so later waves don't wait.
//!
//! No update waits for these pulls, or fails by them: that is left to [`super::fetches`]. An agent gets one at a time
//! for each role, so they leave room for those requests. A pull ends with its update. Nothing is stored.
//!
//! Containers with `fetch` are left out, since a URI may be the registry's login.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use meros_proto::extension::fetched::Outcome;
use meros_proto::extension::{Fetch, Fetched};
use meros_proto::ids::AgentId;
use meros_proto::time::{Mono, Now};

use super::fetches::{confines_fetches, image_requests, send, withdrawal};
use crate::apps::RunSpec;
use crate::instances::Condition;
use crate::path_id::PathId;
use crate::state::{Marathon, Out};
use crate::version::Version;

const ID_PREFIX: &str = "ahead ";
/// After this time an answer is taken for lost.
const ANSWER_WAIT: Duration = Duration::from_mins(10);

#[derive(Debug, Default)]
pub(crate) struct PullsAhead {
    updates: BTreeMap<PathId, Update>,
    lanes: BTreeMap<LaneKey, Lane>,
    /// Their first pull may belong to an update that has just ended.
    abandoned: Vec<LaneKey>,
    requests: u64,
}

/// An agent and a role.
type LaneKey = (AgentId, String);

#[derive(Debug)]
struct Update {
    revision: Version,
    lanes: BTreeSet<LaneKey>,
    /// The agents that have pulled the revision.
    agents: BTreeSet<AgentId>,
}

#[derive(Debug)]
struct Lane {
    /// The first one was sent.
    pulls: VecDeque<Pull>,
    sent: Mono,
}

#[derive(Debug)]
struct Pull {
    app: PathId,
    revision: Version,
    request: Fetch,
}

impl PullsAhead {
    /// The agents that have pulled the images of `target` for its update.
    pub(crate) fn agents(&self, target: &RunSpec) -> Option<&BTreeSet<AgentId>> {
        let update = self.updates.get(&target.id)?;
        (update.revision == target.revision()).then_some(&update.agents)
    }

    /// The app's update has ended, or another has taken its place.
    pub(crate) fn forget(&mut self, app: &PathId) {
        self.abandoned.extend(self.updates.remove(app).into_iter().flat_map(|it| it.lanes));
    }

    /// Stops the pulls of forgotten updates, and begins those that have waited for them.
    pub(crate) fn withdraw(&mut self, now: Mono, out: &mut Out) {
        for key in std::mem::take(&mut self.abandoned) {
            let first = self.lanes.get(&key).and_then(|lane| lane.pulls.front());
            if let Some(Pull { request, .. }) = first.filter(|it| it.is_over(&self.updates)) {
                send(withdrawal(request.request_id.clone(), &key.0, &request.user), out);
                self.send_next(now, &key, out);
            }
        }
    }

    /// Returns whether it answers one of these pulls.
    pub(crate) fn take_answer(&mut self, now: Mono, answer: &Fetched, out: &mut Out) -> bool {
        let agent = AgentId::parse(&answer.agent_id).ok();
        let Some(agent) = agent.filter(|_| answer.request_id.starts_with(ID_PREFIX)) else {
            return false;
        };
        let lanes = self.lanes.range((agent.clone(), String::new())..);
        let answered = lanes.take_while(|(key, _)| key.0 == agent).find_map(|(key, lane)| {
            let pull =
                lane.pulls.front().filter(|it| it.request.request_id == answer.request_id)?;
            Some((key.clone(), pull))
        });
        let Some((key, pull)) = answered else { return true };
        if let Some(update) = self.updates.get_mut(&pull.app)
            && update.revision == pull.revision
            && answer.outcome() == Outcome::Succeeded
        {
            update.agents.insert(agent);
        }
        self.send_next(now, &key, out);
        true
    }

    fn add(
        &mut self,
        now: Mono,
        target: &RunSpec,
        agent: &AgentId,
        request: &Fetch,
        out: &mut Out,
    ) {
        self.requests += 1;
        let (request_id, agent_id) = (format!("{ID_PREFIX}{}", self.requests), agent.to_string());
        let request = Fetch { request_id, agent_id, ..request.clone() };
        let key = (agent.clone(), target.role.clone());
        if let Some(update) = self.updates.get_mut(&target.id) {
            update.lanes.insert(key.clone());
        }
        let lane =
            self.lanes.entry(key.clone()).or_insert(Lane { pulls: VecDeque::new(), sent: now });
        if lane.pulls.is_empty() {
            send(request.clone(), out);
        }
        lane.pulls.push_back(Pull { app: target.id.clone(), revision: target.revision(), request });
        if now.since(lane.sent) >= ANSWER_WAIT {
            self.send_next(now, &key, out);
        }
    }

    /// Ends a lane's first pull, and skips those of updates that are over.
    fn send_next(&mut self, now: Mono, key: &LaneKey, out: &mut Out) {
        let Some(lane) = self.lanes.get_mut(key) else { return };
        lane.pulls.pop_front();
        while lane.pulls.front().is_some_and(|it| it.is_over(&self.updates)) {
            lane.pulls.pop_front();
        }
        match lane.pulls.front() {
            Some(next) => {
                send(next.request.clone(), out);
                lane.sent = now;
            }
            None => _ = self.lanes.remove(key),
        }
    }
}

impl Pull {
    fn is_over(&self, updates: &BTreeMap<PathId, Update>) -> bool {
        updates.get(&self.app).is_none_or(|it| it.revision != self.revision)
    }
}

/// Asks once for each update, and only the agents that run the app with other images.
pub(super) fn begin(marathon: &mut Marathon, now: Now, target: &RunSpec, out: &mut Out) {
    let is_confined = marathon.may_be_confined(target);
    if !marathon.reconciler.fetches.is_supported()
        || marathon.reconciler.pulls_ahead.agents(target).is_some()
        || marathon.absent_secret(target).is_some()
        || is_confined && !marathon.objects.is_known()
    {
        return;
    }
    marathon.reconciler.pulls_ahead.forget(&target.id);
    let (lanes, agents) = Default::default();
    let update = Update { revision: target.revision(), lanes, agents };
    marathon.reconciler.pulls_ahead.updates.insert(target.id.clone(), update);
    let confinement = marathon.objects.table().rules(&target.role).filter(|_| is_confined);
    let requests = Vec::from_iter(image_requests(target, confinement.as_ref()));
    if requests.is_empty() || is_confined && confinement.is_none() {
        return;
    }
    let running =
        marathon.instances.of(&target.id).filter(|it| it.condition() == Condition::Running);
    let outdated = running.filter(|it| !it.spec.launched_images().eq(target.launched_images()));
    let mut agents = BTreeSet::from_iter(outdated.filter_map(|it| Some(it.agent()?.id.clone())));
    agents.retain(|agent| !is_confined || confines_fetches(marathon, agent));
    for agent in &agents {
        for request in &requests {
            marathon.reconciler.pulls_ahead.add(now.mono, target, agent, request, out);
        }
    }
}
