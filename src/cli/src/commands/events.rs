//! `meros events`: one feed from the streams of the master, Marathon and the batch framework, or the masters' history.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::try_join_all;
use meros_api::history::{Event, History};
use meros_cli_shared::client::addresses::{BatchAddress, Cluster};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::streams::{Events, Records};
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::cluster::tasks;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::terminal::escape;
use meros_cli_shared::output::{print, raw};
use meros_draft::json::{items, text};
use meros_proto::v1::master;
use meros_proto::wire::{self, Encoding};
use meros_runtime::clock::Clock;
use meros_sdk::http::{Method, StatusCode};
use serde_json::{Value, json};

const RECONNECT_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Only events whose subject contains this, such as an app's id
    #[arg(value_name = "TEXT", default_value = "")]
    filter: String,
    /// Instead of following, print the changes and the ends of tasks of the last 2h, or since 2027-01-31
    #[arg(long, value_name = "SPAN|TIME", conflicts_with = "from")]
    since: Option<String>,
    /// The roles to listen to. Default: the master, and the frameworks that answer
    #[arg(long, value_delimiter = ',', value_name = "ROLE,...")]
    from: Vec<Source>,
    #[command(flatten)]
    cluster: Cluster,
    #[command(flatten)]
    batch: BatchAddress,
    #[command(flatten)]
    format: Format,
}

#[derive(Debug, Clone, Copy, PartialEq, clap::ValueEnum)]
enum Source {
    Master,
    Marathon,
    Batch,
}

enum Stream {
    Master(Records),
    Framework(Events),
}

/// An event's kind of subject, the subject, what happened, and a message.
type Summary<'a> = (&'a str, String, &'a str, &'a str);

pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    if let Some(since) = &flags.since {
        return print_history(&flags, since).await;
    }
    let all = [
        (Source::Master, Api::master(&flags.cluster.master)),
        (Source::Marathon, Api::marathon(&flags.cluster.marathon)),
        (Source::Batch, flags.batch.api()),
    ];
    let (mut followers, mut addresses) = (Vec::new(), Vec::new());
    for (source, api) in
        all.iter().filter(|(it, _)| flags.from.is_empty() || flags.from.contains(it))
    {
        match Stream::open(*source, api).await {
            Ok(stream) => {
                addresses.push(api.address());
                followers.push(follow(&flags, *source, api, stream));
            }
            Err(failure) if *source == Source::Master || !flags.from.is_empty() => {
                return Err(failure);
            }
            Err(_) => errln!("warning: no events from {}", api.address()),
        }
    }
    errln!("listening to {}; Ctrl-C stops", addresses.join(", "));
    try_join_all(followers).await.map(drop)
}

async fn print_history(flags: &Flags, since: &str) -> Result<(), Failure> {
    let path = meros_web::url("/history", &[("since", since)]);
    let History { events } = Api::master(&flags.cluster.master).get(&path).await?;
    // `ann` also finds the member `shop/ann`.
    let is_user =
        |it: &str| it == flags.filter || it.split_once('/').is_some_and(|it| it.1 == flags.filter);
    let is_wanted =
        |it: &&Event| flags.wants(&it.subject) || it.principal.as_deref().is_some_and(is_user);
    let is_listed =
        |it: &&Event| namespace::lists_objects_of(it.namespace.as_deref().unwrap_or_default());
    for event in events.iter().filter(is_listed).filter(is_wanted) {
        let by = event.principal.iter().map(|it| format!("by {it}"));
        let message = Vec::from_iter(by.chain([event.message.clone()])).join("  ");
        flags.print(
            &event.time,
            (&event.kind, event.subject.clone(), &event.event, &message),
            || json!(event),
        )?;
    }
    Ok(())
}

impl Flags {
    fn wants(&self, subject: &str) -> bool {
        tasks::has_part(subject, &self.filter) || tasks::id_matches(subject, &self.filter)
    }

    fn print(
        &self,
        time: &str,
        (kind, subject, what, message): Summary<'_>,
        data: impl FnOnce() -> Value,
    ) -> Result<(), Failure> {
        let line = if self.format.is_data() {
            self.format.compact(&data())
        } else {
            let subject = if self.format.is_wide() { subject } else { tasks::short_name(&subject) };
            let line = format!("{time}  {kind:10}  {what:10}  {subject}  {message}");
            format!("{}\n", escape(line.trim_end()))
        };
        raw::print(line.as_bytes())
    }
}

async fn follow(
    flags: &Flags,
    source: Source,
    api: &Api,
    mut stream: Stream,
) -> Result<(), Failure> {
    let summarise = match source {
        Source::Master => of_master,
        Source::Marathon => of_marathon,
        Source::Batch => of_batch,
    };
    loop {
        while let Some(event) = api.unless_silent(stream.next()).await.flatten() {
            let Some((kind, subject, what, message)) = summarise(&event)
                .filter(|it| flags.wants(&it.1) && it.1.split([',', ' ']).any(namespace::lists))
            else {
                continue;
            };
            let (time, what) = (Clock::start().now().wall.to_string(), what.to_lowercase());
            flags.print(&time, (kind, subject.clone(), &what, message), || {
                json!({
                    "time": time, "kind": kind, "subject": subject, "event": what,
                    "message": message, "original": event,
                })
            })?;
        }
        errln!("warning: lost {}; events are missing until it is back", api.address());
        stream = loop {
            tokio::time::sleep(RECONNECT_DELAY).await;
            match Stream::open(source, api).await {
                Ok(stream) => break stream,
                Err(failure) if failure.has_status(StatusCode::UNAUTHORIZED) => {
                    return Err(failure);
                }
                Err(_) => {}
            }
        };
        errln!("listening to {} again", api.address());
    }
}

impl Stream {
    async fn open(source: Source, api: &Api) -> Result<Self, Failure> {
        let path = match source {
            Source::Master => {
                let mut records = Records::open(api, &json!({"type": "SUBSCRIBE"})).await?;
                print::with_progress("reading the cluster", records.next::<master::Event>())
                    .await?;
                return Ok(Self::Master(records));
            }
            Source::Marathon => "/v2/events",
            Source::Batch => "/v1/batch/events",
        };
        let stream = api
            .stream(Method::GET, path, &[("Accept", "text/event-stream")], String::new())
            .await?;
        Ok(Self::Framework(Events::new(stream)))
    }

    async fn next(&mut self) -> Option<Value> {
        match self {
            Self::Framework(events) => events.next().await.ok()?,
            Self::Master(records) => {
                let event: master::Event = records.next().await.ok()??;
                serde_json::from_slice(&wire::encode(Encoding::Json, &event)).ok()
            }
        }
    }
}

fn of_master(event: &Value) -> Option<Summary<'_>> {
    let (kind, what) = text(&event["type"]).split_once('_')?;
    let body = &event[text(&event["type"]).to_lowercase()];
    let at = |pointers: &[&str]| {
        pointers.iter().find_map(|it| body.pointer(it)?.as_str()).unwrap_or_default()
    };
    Some(match kind {
        "TASK" => (
            "task",
            at(&["/status/task_id/value", "/task/task_id/value"]).into(),
            at(&["/status/state", "/task/state"]).trim_start_matches("TASK_"),
            at(&["/status/message"]),
        ),
        "AGENT" => (
            "agent",
            at(&["/agent/agent_info/id/value", "/agent_id/value"]).into(),
            what,
            at(&["/agent/agent_info/hostname"]),
        ),
        _ => {
            let state = if body["framework"]["connected"] == false { "disconnected" } else { "" };
            (
                "framework",
                at(&["/framework/framework_info/name", "/framework_info/name"]).into(),
                what,
                state,
            )
        }
    })
}

/// Without the states of tasks, which the master reports.
fn of_marathon(event: &Value) -> Option<Summary<'_>> {
    let what = match text(&event["eventType"]) {
        "health_status_changed_event" => {
            return Some((
                "instance",
                text(&event["instanceId"]).into(),
                if event["alive"] == true { "healthy" } else { "unhealthy" },
                "",
            ));
        }
        "deployment_info" if event["currentStep"] == event["plan"]["steps"][0] => "began",
        "deployment_success" => "succeeded",
        "deployment_failed" => "failed",
        _ => return None,
    };
    let actions = items(&event["plan"]["steps"]).flat_map(|step| items(&step["actions"]));
    let apps: BTreeSet<&str> =
        actions.filter_map(|it| it["app"].as_str().or(it["pod"].as_str())).collect();
    (!apps.is_empty())
        .then(|| ("deployment", Vec::from_iter(apps).join(","), what, text(&event["reason"])))
}

fn of_batch(run: &Value) -> Option<Summary<'_>> {
    Some((
        "run",
        format!("{} #{}", run["job"].as_str()?, run["id"]),
        text(&run["state"]),
        text(&run["message"]),
    ))
}
