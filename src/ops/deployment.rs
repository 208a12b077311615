//! Follows a deployment to its end, and shows its progress.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::time::timeout;

use super::events::Events;
use super::table::{colours, painted};
use super::terminal::escape;
use super::{Api, Failure, waiting};

/// Without events for so long, a deployment waits for something that the user may want to know.
const QUIET: Duration = Duration::from_secs(3);

/// Whether progress is printed: not if the output is JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    Shown,
    Silent,
}

/// Watches events. It is created before a change is sent, so that no event of it is missed.
pub(crate) struct Follower {
    events: Events,
    progress: Progress,
    began: Instant,
    /// Why a task of each app failed last.
    failures: BTreeMap<String, String>,
}

impl Follower {
    /// Opens the event stream. Call this before the change.
    pub(crate) async fn start(marathon: &Api, progress: Progress) -> Result<Self, Failure> {
        Ok(Self {
            events: Events::open(marathon).await?,
            progress,
            began: Instant::now(),
            failures: BTreeMap::new(),
        })
    }

    /// Prints the deployment's steps and the states of its tasks until it has ended.
    pub(crate) async fn follow(mut self, marathon: &Api, id: &str) -> Result<(), Failure> {
        let mut apps = BTreeSet::new();
        let mut step = 0;
        let mut reasons = Vec::new();
        loop {
            let Ok(event) = timeout(QUIET, self.events.next()).await else {
                // It only explains: what matters is whether the events go on.
                let current = waiting::reasons(marathon, &apps).await.unwrap_or_default();
                for reason in current.iter().filter(|reason| !reasons.contains(*reason)) {
                    self.say(&format!("    waiting  {reason}"));
                }
                reasons = current;
                continue;
            };
            let Some(event) = event? else {
                self.reopen(marathon).await?;
                if !is_running(marathon, id).await? {
                    break;
                }
                continue;
            };
            match event["eventType"].as_str().unwrap_or_default() {
                "deployment_info" if event["plan"]["id"] == id => {
                    step += 1;
                    self.say_step(step, &event, &mut apps);
                }
                "status_update_event" if apps.contains(text(&event["appId"])) => {
                    self.say_status(&event);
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
        self.say(&format!("deployment {id} done in {}", shown(self.began.elapsed())));
        Ok(())
    }

    async fn reopen(&mut self, marathon: &Api) -> Result<(), Failure> {
        self.events = Events::open(marathon).await?;
        Ok(())
    }

    fn say_step(&self, step: usize, event: &Value, apps: &mut BTreeSet<String>) {
        let total = event["plan"]["steps"].as_array().map_or(0, Vec::len);
        let actions = event["currentStep"]["actions"].as_array().into_iter().flatten();
        let actions: Vec<String> = actions
            .map(|action| {
                let app = text(&action["app"]);
                apps.insert(app.to_owned());
                format!("{} {app}", text(&action["action"]))
            })
            .collect();
        self.say(&format!("  step {step}/{total}  {}", escape(&actions.join(", "))));
    }

    fn say_status(&mut self, event: &Value) {
        let (state, app) = (text(&event["taskStatus"]), text(&event["appId"]));
        let ports = event["ports"].as_array().into_iter().flatten();
        let ports: Vec<String> = ports.map(|port| format!(":{port}")).collect();
        let mut message = text(&event["message"]);
        if matches!(state, "TASK_FAILED" | "TASK_ERROR") {
            let last = self.failures.insert(app.to_owned(), message.to_owned());
            if last.is_some_and(|last| last == message) {
                message = "for the same reason";
            }
        }
        self.say(&format!(
            "    {}  {}  {}{}{}",
            painted(state, colours()),
            text(&event["taskId"]),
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

/// Formats a short duration: `38 ms`, `1.5 s`.
fn shown(took: Duration) -> String {
    match took.as_secs_f64() {
        seconds if seconds < 1.0 => format!("{:.0} ms", seconds * 1e3),
        seconds => format!("{seconds:.1} s"),
    }
}

async fn is_running(marathon: &Api, id: &str) -> Result<bool, Failure> {
    let running: Value = marathon.get("/v2/deployments").await?;
    Ok(running.as_array().into_iter().flatten().any(|deployment| deployment["id"] == id))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
