//! Follows a deployment to its end, shows its progress, and checks its result.
//!
//! Events only make this prompt: without them, as during a failover, Marathon is asked every second.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use meros_draft::json::{items, text};
use meros_proto::containers::SEE_DOCTOR;
use meros_proto::labels::{GLOBAL, RESTART, RESTART_MAX_ATTEMPTS};
use meros_proto::phrase::NOT_LAUNCHED;
use serde_json::Value;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::apps::{AppState, given_up, giving_up};
use super::failed_starts::FailedStarts;
use super::pulls::Pulls;
use crate::client::api::Api;
use crate::client::outage::outlast;
use crate::client::streams::Events;
use crate::failure::Failure;
use crate::output::table::{colours, painted, state_in_words};
use crate::output::terminal::escape;

/// How often the apps are looked at while a deployment waits.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// An app counts as crashing when this many tasks for each instance end after its deployment.
const FAILURES_MAX: u64 = 3;

/// Tasks may crash until what they need has started.
const CRASHES_WAIT: Duration = Duration::from_secs(120);

/// An update counts as failed when one agent has tried so often to get its images and files.
const FETCH_ATTEMPTS_MAX: u64 = 3;

pub const RUNNING: &str = "/v2/deployments?embed=paused&embed=progress&embed=removedVolumes";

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
    /// The failed attempts to fetch that each app had when it was first seen.
    earlier_fetches: BTreeMap<String, u64>,
    /// The absolute ids of the apps that the change is about.
    apps: BTreeSet<String>,
    /// What they waited for at the last look, and all such lines that were printed.
    reasons: Vec<String>,
    printed: BTreeSet<String>,
    /// How many instances of each app were ready at the last look.
    ready: BTreeMap<String, u64>,
    /// How many tasks of each app have failed.
    failed: BTreeMap<String, u64>,
    progress: Progress,
    began: Instant,
    /// Why a task of each app failed last.
    failures: BTreeMap<String, String>,
    failed_starts: FailedStarts,
    /// Whether the restart policy of one of the apps gives up at some point.
    may_give_up: bool,
    gives_up_at_crashes: bool,
    /// When a task of each app failed last.
    failed_at: BTreeMap<String, Instant>,
}

impl Follower {
    /// Opens the event stream. Call this before the change.
    pub async fn start(marathon: &Api, master: &str, apps: &[String], progress: Progress) -> Self {
        Self {
            events: Events::open(marathon).await,
            pulls: Pulls::new(master),
            apps: apps.iter().cloned().collect(),
            reasons: Vec::new(),
            printed: BTreeSet::new(),
            ready: BTreeMap::new(),
            failed: BTreeMap::new(),
            progress,
            began: Instant::now(),
            failures: BTreeMap::new(),
            earlier_fetches: BTreeMap::new(),
            failed_starts: FailedStarts::default(),
            may_give_up: false,
            gives_up_at_crashes: false,
            failed_at: BTreeMap::new(),
        }
    }

    /// Prints the deployment's steps and the states of its tasks until it has ended.
    /// Returns false if it waits for approval instead.
    pub async fn follow(&mut self, marathon: &Api, id: &str) -> Result<bool, Failure> {
        let (mut step, mut next_look) = (0, Instant::now() + LOOK_INTERVAL);
        let mut has_ended = false;
        loop {
            let Some(event) = self.next_event(marathon, next_look).await? else {
                let running: Value = outlast(async || marathon.get(RUNNING).await).await?;
                let Some(deployment) = items(&running).find(|deployment| deployment["id"] == id)
                else {
                    // The event that says how it has ended may still be unread.
                    if std::mem::replace(&mut has_ended, true) {
                        break;
                    }
                    next_look = Instant::now() + LOOK_INTERVAL;
                    continue;
                };
                if self.is_paused(deployment)? {
                    return Ok(false);
                }
                if let Some(line) = updated(items(&deployment["progress"]))
                    && self.printed.insert(line.clone())
                {
                    self.say(&format!("    {line}"));
                }
                for state in self.look(marathon).await? {
                    // An update that fails by its own settings says so itself.
                    let keeps_trying =
                        state.app["rollout"]["maxFailureRatio"].as_f64().is_none_or(|it| it >= 1.0);
                    if keeps_trying || state.count_earlier_up() == 0 {
                        self.check_starts(&state)?;
                    }
                    self.check_crashes(&state)?;
                    if keeps_trying {
                        self.check_fetches(&state, deployment)?;
                    }
                    // Before an old instance stops, its agent pulls the new image.
                    let waits = |it: &Value| it["app"] == state.id() && it["waitsFor"].is_string();
                    if items(&deployment["progress"]).any(waits) {
                        self.follow_pulls(&state, |_| true);
                    }
                }
                for line in items(&deployment["progress"]).filter_map(fetch_wait) {
                    self.add_reason(line);
                }
                next_look = Instant::now() + LOOK_INTERVAL;
                continue;
            };
            match event["eventType"].as_str().unwrap_or_default() {
                "deployment_info" if event["plan"]["id"] == id => {
                    step += 1;
                    self.say_step(step, &event);
                }
                "deployment_success" if event["id"] == id => break,
                "deployment_failed" if event["id"] == id => {
                    let reason =
                        event["reason"].as_str().unwrap_or("it was cancelled or overridden");
                    return Err(Failure::new(format!("deployment {id} failed: {reason}")));
                }
                _ => {}
            }
        }
        Ok(true)
    }

    /// Says so if `deployment` waits for approval, and fails if failures have paused it.
    fn is_paused(&mut self, deployment: &Value) -> Result<bool, Failure> {
        let app = deployment["paused"][0]["app"].as_str();
        let Some((app, hint)) = app.map(escape).zip(decisions(deployment)) else {
            return Ok(false);
        };
        if items(&deployment["paused"]).any(|pause| pause["failure"].is_string()) {
            let hint = format!("{hint}, `meros why {app}` shows the failure");
            let last =
                self.failures.get(&*app).map(|it| format!("\n  last failure: {}", escape(it)));
            let what =
                format!("the deployment is {}{}", state(deployment), last.unwrap_or_default());
            return Err(Failure::new(what).hint(hint));
        }
        let line = format!("the deployment is {}\nhint: {hint}", escape(&state(deployment)));
        if self.printed.insert(line.clone()) {
            self.say(&line);
        }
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
        self.failed.clear();
        let mut first_seen: BTreeMap<String, Instant> = BTreeMap::new();
        loop {
            let (states, now) = (self.look(marathon).await?, Instant::now());
            if states.len() < self.apps.len() {
                return Err(Failure::new("another request has removed the app"));
            }
            let mut is_done = true;
            for state in &states {
                // Only routes, autoscaling and a canary's traffic change beside another deployment.
                if state.app["version"] == version && items(&state.app["deployments"]).len() > 0 {
                    continue;
                }
                self.check_progress(state, version)?;
                // The definition was stored before, and its deployment still runs.
                if items(&state.app["deployments"]).len() > 0 {
                    let running: Value = outlast(async || marathon.get(RUNNING).await).await?;
                    items(&running).try_for_each(|it| self.check_fetches(state, it))?;
                    let own = items(&running).find(|it| affected(it).any(|id| id == state.id()));
                    if own.map_or(Ok(false), |it| self.is_paused(it))? {
                        continue;
                    }
                }
                is_done &= state.is_as_requested();
                for task in state.serving() {
                    is_done &= now - *first_seen.entry(task.to_owned()).or_insert(now) >= monitor;
                }
            }
            if is_done {
                return Ok(());
            }
            while self.next_event(marathon, now + LOOK_INTERVAL).await?.is_some() {}
        }
    }

    /// Fails if waiting for an app is pointless.
    fn check_progress(&self, state: &AppState, version: &str) -> Result<(), Failure> {
        let (id, instances) = (state.id(), state.app["instances"].as_u64().unwrap_or(0));
        if text(&state.app["version"]) > version {
            return Err(Failure::new(format!("another request has changed {id}")));
        }
        if let Some([what, again]) = giving_up(&state.app) {
            return Err(self.with_reasons(&escape(&what)).hint(again));
        }
        if state.is_outdated()
            && items(&state.queued["blockers"]).any(|it| it["reason"] == "outdated")
        {
            return Err(self.giving_up(&format!("some agents have no room to update {id}")));
        }
        if state.is_outdated() && !state.is_as_requested() {
            let hint =
                format!("sending its definition again, or `meros app restart {id}`, replaces them");
            return Err(Failure::new(format!("tasks of {id} run an earlier version")).hint(hint));
        }
        self.check_starts(state)?;
        match self.failed.get(id).is_some_and(|count| *count >= FAILURES_MAX * instances.max(1)) {
            true => {
                Err(self.giving_up(&format!("tasks of {id} keep ending: {}", self.failures[id])))
            }
            false => Ok(()),
        }
    }

    /// Makes a deployment fail whose tasks keep ending. Otherwise it is followed for as long as it lasts.
    pub fn give_up_at_crashes(&mut self) {
        self.gives_up_at_crashes = true;
    }

    fn check_crashes(&self, state: &AppState) -> Result<(), Failure> {
        let (id, instances) = (state.id(), state.app["instances"].as_u64().unwrap_or(0).max(1));
        let crashes = self.failed.get(id).is_some_and(|count| *count > FAILURES_MAX * instances);
        let is_late = self.gives_up_at_crashes && self.began.elapsed() >= CRASHES_WAIT;
        match crashes
            && is_late
            && self.failed_at.get(id).is_some_and(|it| it.elapsed() < 2 * LOOK_INTERVAL)
        {
            true => {
                Err(self.giving_up(&format!("tasks of {id} keep ending: {}", self.failures[id])))
            }
            false => Ok(()),
        }
    }

    /// Fails if an instance can be started on no agent.
    fn check_starts(&self, state: &AppState) -> Result<(), Failure> {
        let (id, is_global) = (state.id(), state.app["labels"][GLOBAL] == "true");
        if state.is_as_requested() || !self.failed_starts.is_hopeless(id, is_global) {
            return Ok(());
        }
        let why = escape(&self.failures[id]);
        Err(Failure::new(format!("tasks of {id} can't be started: {why}")).hint(self.way_out()))
    }

    /// Fails if `deployment` keeps the old instances of an app because agents can't get its new images or files.
    fn check_fetches(&mut self, state: &AppState, deployment: &Value) -> Result<(), Failure> {
        let id = state.id();
        let progress = items(&deployment["progress"]).find(|it| it["app"] == id);
        let Some(failure) = progress.map(|it| &it["failure"]) else { return Ok(()) };
        let attempts = failure["attempts"].as_u64().unwrap_or(0);
        // An attempt before this command may have lacked what the user has corrected since, such as a password.
        let earlier = *self.earlier_fetches.entry(id.to_owned()).or_insert(attempts);
        if attempts < FETCH_ATTEMPTS_MAX || attempts == earlier {
            return Ok(());
        }
        let why = escape(text(&failure["message"]));
        Err(Failure::new(format!("the update of {id} is failing {why}")).hint(format!(
            "its old instances stay while Marathon keeps trying; a corrected change replaces the \
             update, and `meros app rollback {id}` undoes it"
        )))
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
        self.may_give_up = states
            .iter()
            .map(|it| &it.app["labels"])
            .any(|labels| labels[RESTART] == "never" || labels[RESTART_MAX_ATTEMPTS].is_string());
        for state in &states {
            let starting = ["TASK_STAGING", "TASK_STARTING", "STAGING"];
            self.follow_pulls(state, |task| starting.contains(&text(&task["state"])));
            self.say_readiness(state);
            for reason in state.reasons() {
                self.add_reason(format!("{}: {}", state.id(), escape(&reason)));
            }
        }
        let is_hopeless =
            |state: &&AppState| items(&state.queued["blockers"]).any(|it| it["everywhere"] == true);
        if let Some(state) = states.iter().find(is_hopeless) {
            return Err(self.giving_up(&format!("no agent can run {}", state.id())));
        }
        if self.failed.values().any(|count| *count > FAILURES_MAX)
            && states.iter().all(|it| given_up(&it.app) == 0)
            && self.printed.insert(self.way_out())
        {
            self.say(&format!("    hint: {}", self.way_out()));
        }
        Ok(states)
    }

    fn say_readiness(&mut self, state: &AppState) {
        let (id, wanted) = (state.id(), state.wanted());
        let ready = wanted.min(state.serving().count() as u64);
        if self.ready.insert(id.to_owned(), ready).unwrap_or(0) != ready {
            self.say(&format!("    {}: {ready} of {wanted} ready", escape(id)));
        }
    }

    fn follow_pulls(&mut self, state: &AppState, may_pull: impl Fn(&Value) -> bool) {
        let images = state.images();
        for task in items(&state.app["tasks"]).filter(|task| may_pull(task)) {
            if self.progress == Progress::Shown {
                self.pulls.follow(text(&task["slaveId"]), &images, Duration::ZERO);
            }
        }
    }

    fn add_reason(&mut self, line: String) {
        if self.printed.insert(line.clone()) {
            self.say(&format!("    waiting  {line}"));
        }
        self.reasons.push(line);
    }

    /// The next event before `until`. Prints it if it is about a task of the apps.
    async fn next_event(
        &mut self,
        marathon: &Api,
        until: Instant,
    ) -> Result<Option<Value>, Failure> {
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
        if self.apps.contains(text(&event["appId"])) {
            self.say_status(&event);
            check_host(&event)?;
        }
        Ok(Some(event))
    }

    fn say_step(&self, step: usize, event: &Value) {
        let total = event["plan"]["steps"].as_array().map_or(0, Vec::len);
        let actions = event["currentStep"]["actions"].as_array().into_iter().flatten();
        let actions: Vec<String> = actions
            .map(|action| {
                let app = action["pod"].as_str().unwrap_or(text(&action["app"]));
                format!("{} {app}", action_in_words(text(&action["action"])))
            })
            .collect();
        self.say(&format!("  step {step}/{total}  {}", escape(&actions.join(", "))));
    }

    fn say_status(&mut self, event: &Value) {
        let (state, mut message) = match text(&event["eventType"]) {
            "status_update_event" => (text(&event["taskStatus"]), text(&event["message"])),
            "unhealthy_instance_kill_event" => ("unhealthy", text(&event["reason"])),
            _ => return,
        };
        if matches!(state, "TASK_GONE" | "TASK_DROPPED") {
            self.pulls.forget(text(&event["slaveId"]));
        }
        let app = text(&event["appId"]);
        let ports = event["ports"].as_array().into_iter().flatten();
        let ports: Vec<String> = ports.map(|port| format!(":{port}")).collect();
        if matches!(state, "TASK_FAILED" | "TASK_ERROR" | "TASK_FINISHED" | "unhealthy") {
            match NOT_LAUNCHED.begins(message) {
                true => {
                    self.failed_starts.note(app, text(&event["taskId"]), text(&event["slaveId"]));
                }
                false => {
                    *self.failed.entry(app.to_owned()).or_default() += 1;
                    self.failed_at.insert(app.to_owned(), Instant::now());
                }
            }
            let last = self.failures.insert(app.to_owned(), message.to_owned());
            if last.is_some_and(|last| last == message) && state != "TASK_FINISHED" {
                message = "for the same reason";
            }
        }
        self.say(&format!(
            "    {}  {}  {}{}{}",
            painted(state_in_words(state), colours()),
            super::tasks::shown_id(text(&event["taskId"])),
            text(&event["host"]),
            ports.join(","),
            if message.is_empty() { String::new() } else { format!("  {}", escape(message)) }
        ));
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
fn check_host(event: &Value) -> Result<(), Failure> {
    let is_only_host = text(&event["host"]).parse().is_ok_and(|it: IpAddr| it.is_loopback());
    match text(&event["message"]).strip_suffix(SEE_DOCTOR).filter(|_| is_only_host) {
        Some(why) => {
            let app = escape(text(&event["appId"]));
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

/// What one of [`RUNNING`] is doing.
pub fn state(deployment: &Value) -> String {
    let pause = |pause: &Value| match pause["failure"].as_str() {
        Some(why) => format!("{}: {why}", text(&pause["app"])),
        None => format!("{} waits for approval", text(&pause["app"])),
    };
    let pauses: Vec<_> = items(&deployment["paused"]).map(pause).collect();
    let state = if pauses.is_empty() {
        "running".to_owned()
    } else {
        format!("paused: {}", pauses.join("; "))
    };
    match updated(items(&deployment["progress"])) {
        Some(progress) => format!("{state}, {progress}"),
        None => state,
    }
}

/// What a user can do about one of [`RUNNING`], if it is paused.
pub fn decisions(deployment: &Value) -> Option<String> {
    let app = escape(deployment["paused"][0]["app"].as_str()?);
    Some(format!(
        "`meros deployment resume {app}` continues, `meros deployment rollback {app}` goes back"
    ))
}

/// What one app in the `progress` of a deployment waits for.
fn fetch_wait(progress: &Value) -> Option<String> {
    Some(
        escape(&format!("{}: {}", text(&progress["app"]), progress["waitsFor"].as_str()?))
            .into_owned(),
    )
}

/// `1 of 4 updated`, summed over the `progress` of some apps. `None`: nothing is being updated.
pub fn updated<'a>(all: impl IntoIterator<Item = &'a Value>) -> Option<String> {
    let count = |it: &Value, key| it[key].as_u64().unwrap_or(0);
    let (updated, instances) = all
        .into_iter()
        .fold((0, 0), |sum, it| (sum.0 + count(it, "updated"), sum.1 + count(it, "instances")));
    (instances > 0).then(|| format!("{updated} of {instances} updated"))
}

pub fn affected(deployment: &Value) -> impl Iterator<Item = &str> {
    items(&deployment["affectedApps"]).chain(items(&deployment["affectedPods"])).map(text)
}
