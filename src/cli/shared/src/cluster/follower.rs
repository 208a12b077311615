//! Follows a deployment to its end, and shows its progress. [`verdict`] decides about its result.
//!
//! Events only make this prompt: without them, as during a failover, Marathon is asked every second.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use meros_api::apps::Task;
use meros_api::deployments::{Deployment, Event};
use meros_proto::containers::SEE_DOCTOR;
use serde::Deserialize;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::apps::AppState;
use super::deployment::{decisions, running, state, updated};
use super::pulls::Pulls;
use super::verdict::{self, Hopeless, Observations};
use crate::client::api::Api;
use crate::client::outage::outlast;
use crate::client::streams::Events;
use crate::failure::Failure;
use crate::output::table::{colours, painted, state_in_words};
use crate::output::terminal::escape;

/// How often the apps are looked at while a deployment waits.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Whether progress is printed: not if the output is JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    Shown,
    Silent,
}

/// Watches events. It is created before a change is sent, so that no event of it is missed.
pub struct Follower {
    events: Option<Events>,
    pulls: Pulls,
    /// The absolute ids of the apps that the change is about.
    apps: BTreeSet<String>,
    seen: Observations,
    /// What they waited for at the last look, and all such lines that were printed.
    reasons: Vec<String>,
    printed: BTreeSet<String>,
    /// How many instances of each app were ready at the last look.
    ready: BTreeMap<String, u64>,
    progress: Progress,
    began: Instant,
    /// Whether the restart policy of one of the apps gives up at some point.
    may_give_up: bool,
    gives_up_at_crashes: bool,
}

impl Follower {
    /// Opens the event stream. Call this before the change.
    pub async fn start(marathon: &Api, master: &str, apps: &[String], progress: Progress) -> Self {
        Self {
            events: Events::open(marathon).await,
            pulls: Pulls::new(master),
            apps: apps.iter().cloned().collect(),
            seen: Observations::default(),
            reasons: Vec::new(),
            printed: BTreeSet::new(),
            ready: BTreeMap::new(),
            progress,
            began: Instant::now(),
            may_give_up: false,
            gives_up_at_crashes: false,
        }
    }

    /// Prints the deployment's steps and the states of its tasks until it has ended.
    /// Returns false if it waits for approval instead.
    pub async fn follow(&mut self, marathon: &Api, id: &str) -> Result<bool, Failure> {
        let (mut step, mut next_look) = (0, Instant::now() + LOOK_INTERVAL);
        let mut has_ended = false;
        loop {
            let Some(event) = self.next_event(marathon, next_look).await? else {
                let all = outlast(async || running(marathon).await).await?;
                match all.iter().find(|deployment| deployment.id == id) {
                    Some(deployment) if self.is_paused(deployment)? => return Ok(false),
                    Some(deployment) => self.review(marathon, deployment).await?,
                    None if has_ended => return Ok(true),
                    // The event that says how it has ended may still be unread.
                    None => has_ended = true,
                }
                next_look = Instant::now() + LOOK_INTERVAL;
                continue;
            };
            match event.event_type.as_str() {
                "deployment_info" if event.plan.id == id => {
                    step += 1;
                    self.say_step(step, &event);
                }
                "deployment_success" if event.id == id => return Ok(true),
                "deployment_failed" if event.id == id => {
                    let reason =
                        event.reason.as_deref().unwrap_or("it was cancelled or overridden");
                    return Err(Failure::new(format!("deployment {id} failed: {reason}")));
                }
                _ => {}
            }
        }
    }

    /// Shows how far a running deployment is, and fails if it can't succeed.
    async fn review(&mut self, marathon: &Api, deployment: &Deployment) -> Result<(), Failure> {
        if let Some(line) = updated(deployment.progress.iter().map(|one| &one.progress)) {
            self.say_once(format!("    {line}"));
        }
        for state in self.look(marathon).await? {
            let (id, now) = (state.id(), self.began.elapsed());
            let verdict = self.seen.judge_deploying(now, &state, self.gives_up_at_crashes);
            let verdict = verdict.and_then(|()| self.seen.judge_fetches(id, deployment));
            verdict.map_err(|why| self.explain(id, why))?;
            // Before an old instance stops, its agent pulls the new image.
            if deployment.progress_of(id).is_some_and(|progress| progress.waits_for.is_some()) {
                self.follow_pulls(&state, |_| true);
            }
        }
        Ok(())
    }

    /// Says so if `deployment` waits for approval, and fails if failures have paused it.
    fn is_paused(&mut self, deployment: &Deployment) -> Result<bool, Failure> {
        let Some((pause, hint)) = deployment.paused.first().zip(decisions(deployment)) else {
            return Ok(false);
        };
        if deployment.paused.iter().any(|pause| pause.failure.is_some()) {
            let hint = format!("{hint}, `meros why {}` shows the failure", escape(&pause.app));
            let last = self.seen.last_failure(&pause.app);
            let last = last.map(|why| format!("\n  last failure: {}", escape(why)));
            let what =
                format!("the deployment is {}{}", state(deployment), last.unwrap_or_default());
            return Err(Failure::new(what).hint(hint));
        }
        self.say_once(format!("the deployment is {}\nhint: {hint}", escape(&state(deployment))));
        Ok(true)
    }

    /// Waits until the apps are as the change `version` requested, and their tasks have lasted for
    /// `monitor`. A deployment proves less: it ends as soon as tasks start, and is empty if the
    /// definition was stored before.
    pub async fn verify(
        &mut self,
        marathon: &Api,
        version: &str,
        monitor: Duration,
    ) -> Result<(), Failure> {
        self.seen.forgive_crashes();
        loop {
            let (states, now) = (self.look(marathon).await?, Instant::now());
            if states.len() < self.apps.len() {
                return Err(Failure::new("another request has removed the app"));
            }
            let mut is_done = true;
            for state in &states {
                let id = state.id();
                // Only routes, autoscaling and a canary's traffic change beside another deployment.
                if state.status.version == version && state.status.is_deploying() {
                    continue;
                }
                self.seen.judge_deployed(state, version).map_err(|why| self.explain(id, why))?;
                // The definition was stored before, and its deployment still runs.
                if state.status.is_deploying() {
                    let all = outlast(async || running(marathon).await).await?;
                    if let Some(own) = all.iter().find(|deployment| deployment.affects(id)) {
                        self.seen.judge_fetches(id, own).map_err(|why| self.explain(id, why))?;
                        if self.is_paused(own)? {
                            continue;
                        }
                    }
                }
                is_done &= self.seen.is_up(now - self.began, state, monitor);
            }
            if is_done {
                return Ok(());
            }
            while self.next_event(marathon, now + LOOK_INTERVAL).await?.is_some() {}
        }
    }

    /// Makes a deployment fail whose tasks keep ending. Otherwise it is followed for as long as it lasts.
    pub fn give_up_at_crashes(&mut self) {
        self.gives_up_at_crashes = true;
    }

    fn explain(&self, id: &str, why: Hopeless) -> Failure {
        match why {
            Hopeless::ChangedAgain => Failure::new(format!("another request has changed {id}")),
            Hopeless::GivenUp { what, remedy } => self.with_reasons(&escape(&what)).hint(remedy),
            Hopeless::NoAgent => self.giving_up(&format!("no agent can run {id}")),
            Hopeless::NoRoomToUpdate => {
                self.giving_up(&format!("some agents have no room to update {id}"))
            }
            Hopeless::Outdated => Failure::new(format!("tasks of {id} run an earlier version")).hint(
                format!("sending its definition again, or `meros app restart {id}`, replaces them"),
            ),
            Hopeless::CannotStart(why) => {
                let what = format!("tasks of {id} can't be started: {}", escape(&why));
                Failure::new(what).hint(self.way_out())
            }
            Hopeless::KeepsEnding(why) => self.giving_up(&format!("tasks of {id} keep ending: {why}")),
            Hopeless::CannotFetch(why) => {
                Failure::new(format!("the update of {id} is failing {}", escape(&why))).hint(format!(
                    "its old instances stay while Marathon keeps trying; a corrected change replaces the \
                     update, and `meros app rollback {id}` undoes it"
                ))
            }
        }
    }

    /// A failure with what the apps waited for last.
    pub fn giving_up(&self, what: &str) -> Failure {
        self.with_reasons(what).hint(self.way_out())
    }

    fn with_reasons(&self, what: &str) -> Failure {
        let reasons: String = self.reasons.iter().flat_map(|reason| ["\n  ", reason]).collect();
        Failure::new(format!("{what}{reasons}"))
    }

    fn way_out(&self) -> String {
        let id = self.apps.first().filter(|_| self.apps.len() == 1).map_or("ID", String::as_str);
        let limit = if self.may_give_up { " as far as the restart policy allows" } else { "" };
        format!(
            "Marathon keeps trying{limit}; `meros app why {id}` explains, and \
             `meros app rollback {id}` undoes an update"
        )
    }

    pub fn say_done(&self, id: &str) {
        self.say(&format!("deployment {id} done in {}", shown(self.began.elapsed())));
    }

    /// Reads the apps, and prints new reasons why they wait.
    async fn look(&mut self, marathon: &Api) -> Result<Vec<AppState>, Failure> {
        let states = outlast(async || AppState::read(marathon, &self.apps).await).await?;
        self.reasons.clear();
        self.may_give_up = states.iter().any(|state| state.details.may_give_up);
        for state in &states {
            self.follow_pulls(state, Task::is_starting);
            self.say_readiness(state);
            for reason in state.reasons() {
                let line = format!("{}: {}", state.id(), escape(reason));
                self.say_once(format!("    waiting  {line}"));
                self.reasons.push(line);
            }
        }
        for state in &states {
            verdict::judge_agents(state).map_err(|why| self.explain(state.id(), why))?;
        }
        if self.seen.has_many_crashes() && states.iter().all(|state| state.giving_up().is_none()) {
            self.say_once(format!("    hint: {}", self.way_out()));
        }
        Ok(states)
    }

    fn say_readiness(&mut self, state: &AppState) {
        let (id, wanted) = (state.id(), state.details.wanted);
        let ready = wanted.min(state.serving().count() as u64);
        if self.ready.insert(id.to_owned(), ready).unwrap_or(0) != ready {
            self.say(&format!("    {}: {ready} of {wanted} ready", escape(id)));
        }
    }

    fn follow_pulls(&mut self, state: &AppState, may_pull: impl Fn(&Task) -> bool) {
        let images = state.images();
        for task in state.details.tasks.iter().filter(|task| may_pull(task)) {
            if self.progress == Progress::Shown {
                self.pulls.follow(&task.agent_id, &images, Duration::ZERO);
            }
        }
    }

    /// The next event before `until`. Prints it if it is about a task of the apps.
    async fn next_event(
        &mut self,
        marathon: &Api,
        until: Instant,
    ) -> Result<Option<Event>, Failure> {
        let Some(events) = &mut self.events else {
            sleep_until(until).await;
            self.events = Events::open(marathon).await;
            return Ok(None);
        };
        let next = self.pulls.during(timeout_at(until, events.next()), |line| outln!("    {line}"));
        let Ok(event) = next.await else { return Ok(None) };
        let Some(event) = event? else {
            self.events = None;
            return Ok(None);
        };
        // Other types of events may use the same names in another way.
        let event = Event::deserialize(event).unwrap_or_default();
        if self.apps.contains(&event.app_id) {
            self.say_status(&event);
            check_host(&event)?;
        }
        Ok(Some(event))
    }

    fn say_step(&self, step: usize, event: &Event) {
        let actions = event.current_step.actions.iter();
        let actions = actions.map(|it| format!("{} {}", action_in_words(&it.action), it.target()));
        let (total, actions) = (event.plan.steps.len(), Vec::from_iter(actions).join(", "));
        self.say(&format!("  step {step}/{total}  {}", escape(&actions)));
    }

    fn say_status(&mut self, event: &Event) {
        let (state, mut message) = match event.event_type.as_str() {
            "status_update_event" => (event.task_status.as_str(), event.message.as_str()),
            "unhealthy_instance_kill_event" => ("unhealthy", event.reason.as_deref().unwrap_or("")),
            _ => return,
        };
        if matches!(state, "TASK_GONE" | "TASK_DROPPED") {
            self.pulls.forget(&event.slave_id);
        }
        if matches!(state, "TASK_FAILED" | "TASK_ERROR" | "TASK_FINISHED" | "unhealthy")
            && self.seen.note_failure(self.began.elapsed(), event, message)
            && state != "TASK_FINISHED"
            && !message.is_empty()
        {
            message = "for the same reason";
        }
        self.say(&format!(
            "    {}  {}  {}{}{}",
            painted(state_in_words(state), colours()),
            super::tasks::shown_id(&event.task_id),
            event.host,
            Vec::from_iter(event.ports.iter().map(|port| format!(":{port}"))).join(","),
            if message.is_empty() { String::new() } else { format!("  {}", escape(message)) }
        ));
    }

    fn say_once(&mut self, line: String) {
        if !self.printed.contains(&line) {
            self.say(&line);
            self.printed.insert(line);
        }
    }

    fn say(&self, line: &str) {
        if self.progress == Progress::Shown {
            outln!("{line}");
        }
    }
}

/// What an action of Marathon's plans does. An app is created without instances, and then scaled.
fn action_in_words(action: &str) -> &str {
    match action.trim_end_matches("Application").trim_end_matches("Pod") {
        "Start" => "create",
        "Scale" => "scale",
        "Restart" => "update",
        "Stop" => "remove",
        _ => action,
    }
}

/// Fails if a task can't run on the cluster's only host. Elsewhere, another agent may still run it.
fn check_host(event: &Event) -> Result<(), Failure> {
    let is_only_host = event.host.parse().is_ok_and(|it: IpAddr| it.is_loopback());
    match event.message.strip_suffix(SEE_DOCTOR).filter(|_| is_only_host) {
        Some(why) => {
            let app = escape(&event.app_id);
            Err(Failure::new(format!("{app} can't run: {}", escape(why.trim_end())))
                .hint(format!("Marathon keeps trying until `meros app remove {app}`")))
        }
        None => Ok(()),
    }
}

/// Formats a short duration: `38 ms`, `1.5 s`.
fn shown(took: Duration) -> String {
    match took.as_secs_f64() {
        seconds if seconds < 1.0 => format!("{:.0} ms", seconds * 1e3),
        seconds => format!("{seconds:.1} s"),
    }
}
