//! Has an agent pull a revision's images and fetch its URIs before an old instance there is stopped. So a
//! mistyped tag or URL costs no downtime.
//!
//! Nothing is stored. A new leader asks again, and so does this one while an answer is missing.
//!
//! Each failure counts toward a rollout's `maxFailureRatio`. Until an agent has succeeded, a lost
//! or drained instance comes back with the stable revision. The successor gets the downloaded files
//! if it starts on that agent within two minutes, except in a namespace. With agents or masters of
//! Mesos, the old instance may be stopped at once.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use meros_namespaces::Rules;
use meros_proto::extension::call::Message;
use meros_proto::extension::fetched::Outcome;
use meros_proto::extension::{Fetch, Fetched};
use meros_proto::ids::AgentId;
use meros_proto::time::Mono;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};
use meros_task::{Container, Engine};

use crate::apps::RunSpec;
use crate::output::{Call, Effect};
use crate::path_id::PathId;
use crate::state::{Marathon, Out};
use crate::version::Version;

/// An answer may get lost with a connection. An agent ignores a request that it still works on.
const REPEAT_AFTER: Duration = Duration::from_secs(30);
/// The pause after a failure doubles up to this.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// After so many failures with a revision that runs elsewhere, the fault is taken for the agent's.
pub(super) const FAILURES_MAX: u32 = 3;
/// How long a failure is believed if no agent tries again.
const FAILURE_KEPT: Duration = Duration::from_secs(120);

/// The fetches of all running updates.
#[derive(Debug, Default)]
pub(crate) struct Fetches {
    /// Whether the master passes requests on.
    is_supported: bool,
    apps: BTreeMap<PathId, OfApp>,
    /// For the open requests of updates that have just ended.
    withdrawals: Vec<Fetch>,
}

#[derive(Debug)]
struct OfApp {
    revision: Version,
    /// The master lets only requests pass whose user may run tasks.
    user: String,
    /// One for each container that has something to fetch.
    request_ids: BTreeSet<String>,
    agents: BTreeMap<AgentId, OnAgent>,
    /// How many of them have open requests.
    waiting: usize,
    problem: Option<Arc<FetchProblem>>,
    /// Set by a failure, while no agent has succeeded.
    failing_until: Option<Mono>,
}

#[derive(Debug)]
struct OnAgent {
    /// The ids of the requests that haven't succeeded.
    open: BTreeSet<String>,
    /// When they are sent next.
    due: Mono,
    failures: u32,
}

/// An update that waits for its images, URIs or secrets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FetchWait {
    /// The last failure, until that agent has succeeded.
    pub problem: Option<Arc<FetchProblem>>,
    /// Why it lacks a secret, if it does.
    pub secret: Option<String>,
    /// The problem keeps the update from going on.
    pub is_failing: bool,
}

/// The last failure to fetch an update's images or URIs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchProblem {
    /// Where it failed.
    pub agent: AgentId,
    /// The agent's words.
    pub message: String,
    /// How often that agent has tried.
    pub attempts: u32,
}

impl fmt::Display for FetchProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "on {}: {}", self.agent, self.message)
    }
}

impl fmt::Display for FetchWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(why) = &self.secret {
            return write!(f, "old instances stay until its secrets exist: {why}");
        }
        f.write_str("old instances stay until their agents have the new image and files")?;
        self.problem.iter().try_for_each(|problem| write!(f, "; {problem}"))
    }
}

/// Whether an old instance may stop.
pub(super) enum Readiness {
    Ready,
    /// Send these, and ask again at that time.
    Waiting(Vec<Fetch>, Mono),
}

impl Fetches {
    /// A master has greeted. Returns the apps that waited for the last one.
    pub(crate) fn start_over(&mut self, is_supported: bool) -> Vec<PathId> {
        self.is_supported = is_supported;
        std::mem::take(&mut self.apps).into_keys().collect()
    }

    pub(super) fn is_supported(&self) -> bool {
        self.is_supported
    }

    /// `runs_elsewhere`: the target has an instance that is up, and the successor can go to another agent too.
    pub(super) fn check(
        &mut self,
        now: Mono,
        target: &RunSpec,
        confinement: Option<&Rules>,
        agent: &AgentId,
        runs_elsewhere: bool,
    ) -> Readiness {
        if !self.is_supported {
            return Readiness::Ready;
        }
        let of_app = self.apps.entry(target.id.clone()).or_insert_with(|| OfApp::new(target));
        if of_app.revision != target.revision() {
            *of_app = OfApp::new(target);
        }
        let OfApp { request_ids, agents, waiting, problem, .. } = of_app;
        if request_ids.is_empty() {
            return Readiness::Ready;
        }
        let state = agents.entry(agent.clone()).or_insert_with(|| {
            *waiting += 1;
            OnAgent { open: request_ids.clone(), due: now, failures: 0 }
        });
        if runs_elsewhere && state.failures >= FAILURES_MAX && !state.open.is_empty() {
            state.open.clear();
            (*waiting, *problem) = (*waiting - 1, None);
        }
        if state.open.is_empty() {
            return Readiness::Ready;
        }
        if state.due > now {
            return Readiness::Waiting(Vec::new(), state.due);
        }
        state.due = now + REPEAT_AFTER;
        let open = requests(target, confinement).filter(|it| state.open.contains(&it.request_id));
        let sent = open.map(|it| Fetch { agent_id: agent.to_string(), ..it });
        Readiness::Waiting(sent.collect(), state.due)
    }

    /// Returns the app that an awaited answer is about, and whether it is a failure.
    pub(crate) fn take_answer(&mut self, now: Mono, answer: Fetched) -> Option<(PathId, bool)> {
        let app = PathId::parse(answer.request_id.splitn(3, ' ').nth(2)?).ok()?;
        let (of_app, agent) = (self.apps.get_mut(&app)?, AgentId::parse(&answer.agent_id).ok()?);
        let state =
            of_app.agents.get_mut(&agent).filter(|it| it.open.contains(&answer.request_id))?;
        let has_failed = answer.outcome() == Outcome::Failed;
        if has_failed {
            state.due = now + PAUSE_MAX.min(Duration::from_secs(1 << state.failures.min(8)));
            state.failures += 1;
            let problem = FetchProblem { agent, message: answer.message, attempts: state.failures };
            of_app.problem = Some(Arc::new(problem));
        } else {
            // An agent that can't tell doesn't hold the update up.
            state.open.remove(&answer.request_id);
            of_app.waiting -= usize::from(state.open.is_empty());
            of_app.problem.take_if(|it| it.agent == agent && state.open.is_empty());
        }
        let is_failing = of_app.problem.is_some() && of_app.waiting == of_app.agents.len();
        of_app.failing_until = is_failing.then_some(now + FAILURE_KEPT);
        Some((app, has_failed))
    }

    /// The last failure, if every agent that has answered for `target` has failed.
    pub(super) fn failure(&self, target: &RunSpec) -> Option<&FetchProblem> {
        let of_app = self.apps.get(&target.id).filter(|it| it.revision == target.revision())?;
        of_app.failing_until.and(of_app.problem.as_deref())
    }

    /// The last failure for `target`, until that agent has succeeded.
    pub(super) fn problem(&self, target: &RunSpec) -> Option<&FetchProblem> {
        self.apps.get(&target.id).filter(|it| it.revision == target.revision())?.problem.as_deref()
    }

    /// Forgets a failure that is too old. Otherwise returns its agent, and when it will be.
    pub(super) fn expire_failure(&mut self, now: Mono, app: &PathId) -> Option<(AgentId, Mono)> {
        let of_app = self.apps.get_mut(app)?;
        of_app.failing_until.take_if(|until| *until <= now);
        Some((of_app.problem.as_ref()?.agent.clone(), of_app.failing_until?))
    }

    /// For a snapshot.
    pub(crate) fn waits(&self) -> BTreeMap<PathId, FetchWait> {
        let wait = |it: &OfApp| FetchWait { problem: it.problem.clone(), ..FetchWait::default() };
        let waiting = self.apps.iter().filter(|(_, it)| it.waiting > 0);
        waiting.map(|(app, it)| (app.clone(), wait(it))).collect()
    }

    /// The app's update has ended, or another has taken its place.
    pub(crate) fn forget(&mut self, app: &PathId) {
        let Some(OfApp { agents, user, .. }) = self.apps.remove(app) else { return };
        for (agent, state) in agents {
            self.withdrawals.extend(state.open.into_iter().map(|it| withdrawal(it, &agent, &user)));
        }
    }

    /// Stops the fetches of forgotten updates.
    pub(crate) fn withdraw(&mut self, out: &mut Out) {
        self.withdrawals.drain(..).for_each(|it| send(it, out));
    }
}

impl OfApp {
    fn new(target: &RunSpec) -> Self {
        Self {
            revision: target.revision(),
            user: target.user.clone().unwrap_or_default(),
            request_ids: requests(target, None).map(|request| request.request_id).collect(),
            agents: BTreeMap::new(),
            waiting: 0,
            problem: None,
            failing_until: None,
        }
    }
}

pub(super) fn send(request: Fetch, out: &mut Out) {
    out.effect(Effect::Call(Call::Extension(Message::Fetch(request))));
}

/// A request that names nothing to fetch ends the one with its id.
pub(super) fn withdrawal(request_id: String, agent: &AgentId, user: &str) -> Fetch {
    Fetch { request_id, agent_id: agent.to_string(), user: user.to_owned(), ..Fetch::default() }
}

/// An agent that switches no users would fetch without confinement.
pub(super) fn confines_fetches(marathon: &Marathon, agent: &AgentId) -> bool {
    let runtimes = marathon.agents.get(agent).and_then(|it| it.agent.as_ref()?.runtimes.as_ref());
    runtimes.is_some_and(|it| it.for_namespaces().confines_fetches())
}

/// One request for each container that has something to fetch, without its agent.
fn requests(target: &RunSpec, confinement: Option<&Rules>) -> impl Iterator<Item = Fetch> {
    target.tasks().enumerate().filter_map(move |(index, task)| {
        let request_id = format!("{index} {} {}", target.revision(), target.id);
        request(request_id, target, task, confinement)
    })
}

/// The same without ids, for the containers that have an image. Those with URIs are left out, since one may be the
/// registry's login.
pub(super) fn image_requests(
    target: &RunSpec,
    confinement: Option<&Rules>,
) -> impl Iterator<Item = Fetch> {
    let tasks = target.tasks().filter(|task| task.fetch.is_empty());
    tasks.filter_map(move |task| request(String::new(), target, task, confinement))
}

/// `None`: the task has neither an image nor URIs.
fn request(
    request_id: String,
    target: &RunSpec,
    task: &RunSpec,
    confinement: Option<&Rules>,
) -> Option<Fetch> {
    let engine = task.launched_engine().filter(|it| *it != Engine::Mesos);
    if engine.is_none() && task.fetch.is_empty() {
        return None;
    }
    let uris = task.fetch.iter().cloned().map(Into::into).collect();
    let mut command = v1::CommandInfo { uris, ..v1::CommandInfo::default() };
    let mut container = engine.map(|it| v1::ContainerInfo::from(Container::only(it)));
    let credentials = task.secrets.resolved(&target.secrets).into_iter().find(|secret| secret.pull);
    if let Some((secret, container)) = credentials.zip(container.as_mut()) {
        secret.add_as_credentials(container);
        meros_secrets::fetches::set_role(&mut command, &target.role);
    }
    if let Some(rules) = confinement {
        rules.confine_fetch(&mut command, container.as_mut());
    }
    let container = container.map(|it| wire::encode(Encoding::Protobuf, &it));
    Some(Fetch {
        request_id,
        agent_id: String::new(),
        user: task.user.clone().unwrap_or_default(),
        command_info: wire::encode(Encoding::Protobuf, &command).into(),
        container_info: container.unwrap_or_default().into(),
    })
}
