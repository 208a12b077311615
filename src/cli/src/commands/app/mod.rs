//! `meros app`: long-running apps, through Marathon.

pub(crate) mod apply;
pub(crate) mod change;
pub(crate) mod collision;
mod definitions;
pub(crate) mod deployments;
mod listening;
mod placement;
pub(crate) mod pods;
mod published;
pub(crate) mod removal;
mod rollback;
mod run;
mod settings;
mod show;
pub mod transfer;
mod update;
mod why;

use std::io::IsTerminal as _;
use std::path::PathBuf;

use clap::Subcommand;
use meros_draft::json::{items, text};
use meros_proto::labels::GLOBAL;
use meros_sdk::http::{Method, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;

use crate::client::api::Api;
use crate::cluster::apps::AppState;
use crate::cluster::deployment::updated;
use crate::cluster::names;
use crate::failure::Failure;
use crate::output::format::Format;
use crate::output::listing::Listing;
use crate::output::numbers::number;
use crate::output::table::Table;
use crate::output::terminal::escape;
use change::{Change, ChangeRequest};

pub use definitions::Definitions;
pub(crate) use update::scaling;

/// Arguments of `meros app`.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create an app from an image or a command
    ///
    /// Options are named as in `docker service create`. Each instance gets 0.1 CPUs and 128 MiB of memory
    /// unless options say otherwise.
    #[command(after_long_help = "\
Examples:
  meros app run --name web --replicas 5 -p 8000:80 nginx
  meros app run --name cache --constraint rack==r1 -m 1g redis redis-server --save ''
  meros app run --name clock --cmd 'while date; do sleep 1; done'")]
    Run(Box<run::Flags>),
    /// Change an app's image, settings or number of instances
    ///
    /// Only what is named changes. Instances are replaced unless only their number changes.
    #[command(after_long_help = "\
Examples:
  meros app update web --image nginx:1.29 --parallelism 2
  meros app update web --env LOG=debug --env-rm TRACE --publish-rm 80
  meros app update web -- nginx-debug -g 'daemon off;'")]
    Update(Box<update::Flags>),
    /// Write a commented file with an app
    Init(super::init::Flags),
    /// Create the apps and pods of YAML or JSON files, or change them where they exist
    Deploy {
        /// Files or folders of them: an app, a pod, a list or a group; `-` reads standard input
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        #[command(flatten)]
        change: Change,
    },
    /// Print the definitions of apps and pods, as `deploy` reads them
    Export {
        /// Apps, pods or groups
        #[arg(value_name = "ID", default_value = "/")]
        ids: Vec<String>,
        #[command(flatten)]
        cluster: crate::client::addresses::Cluster,
    },
    /// List all apps
    List(Listing),
    /// Show one app and its tasks
    Show {
        /// The app's id
        id: String,
        #[command(flatten)]
        listing: Listing,
    },
    /// Explain why an app isn't running as requested
    Why {
        /// The app's id, or a unique beginning of it
        id: String,
        #[command(flatten)]
        listing: Listing,
    },
    /// List the revisions of an app or pod, with what changed in each
    History {
        /// The id of the app or pod
        id: String,
        #[command(flatten)]
        listing: Listing,
    },
    /// Return an app or pod to its previous stable revision, with today's number of instances
    ///
    /// Prints the difference first. During an update, instances of the stable revision keep running.
    Rollback(rollback::Flags),
    /// Change the number of an app's instances
    Scale {
        /// The app's id
        id: String,
        /// The new number of instances
        instances: u32,
        #[command(flatten)]
        change: Change,
    },
    /// Replace all instances of an app
    Restart {
        /// The app's id
        id: String,
        #[command(flatten)]
        change: Change,
    },
    /// Spread an app's instances evenly over the agents, replacing as few as possible
    Rebalance {
        /// The app's id
        id: String,
        #[command(flatten)]
        change: Change,
    },
    /// End all instances of an app and delete it, with the data in its persistent volumes
    Remove {
        /// The app's id
        id: String,
        #[command(flatten)]
        change: Change,
    },
}

/// Runs the verb.
pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    match flags.verb {
        Verb::Run(flags) => run::run(*flags).await,
        Verb::Update(flags) => update::run(*flags).await,
        Verb::Init(flags) => super::init::run(super::init::Kind::App, &flags),
        Verb::Deploy { files, change } => {
            for (path, apps) in Definitions::read(&files)?.requests() {
                let (body, name_field) = (Some(apps.to_body()), &|path: &str| apps.locate(path));
                change
                    .clone()
                    .make(ChangeRequest {
                        method: Method::PUT,
                        path,
                        body,
                        apps: apps.ids(),
                        name_field,
                    })
                    .await?;
            }
            Ok(())
        }
        Verb::Export { ids, cluster } => {
            transfer::export(&Api::marathon(&cluster.marathon), &ids).await
        }
        Verb::List(Listing { cluster, format, .. }) => {
            list(&Api::marathon(&cluster.marathon), format).await
        }
        Verb::Show { id, listing: Listing { cluster, format, .. } } => {
            show::run(&Api::marathon(&cluster.marathon), &id, format).await
        }
        Verb::Why { id, listing: Listing { cluster, format, .. } } => {
            why::run(&cluster, &id, format).await
        }
        Verb::History { id, listing } => rollback::history(&id, listing).await,
        Verb::Rollback(flags) => rollback::run(flags).await,
        Verb::Scale { id, instances, change } => {
            let id = change.app_id(&id).await?;
            let body = update::scaling(&change, &id, instances).await?;
            // PUT would try to create a missing app, and report missing fields.
            change.make(ChangeRequest::for_app(Method::PATCH, &id, Some(body))).await
        }
        Verb::Restart { id, change } => post(&id, "/restart", change).await,
        Verb::Rebalance { id, change } => post(&id, "/rebalance", change).await,
        Verb::Remove { id: wanted, change } => {
            let app = read_app(&Api::marathon(&change.cluster.marathon), &wanted).await?;
            let id = text(&app["id"]);
            change.confirmation.ask_or_refuse(&definitions::absolute_id("/", &wanted), id)?;
            removal::remove(change, path(id), &app).await
        }
    }
}

async fn post(id: &str, below: &str, change: Change) -> Result<(), Failure> {
    let mut request = ChangeRequest::for_app(Method::POST, &change.app_id(id).await?, None);
    request.path.push_str(below);
    change.make(request).await
}

/// An app as the list shows it.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Listed {
    id: String,
    instances: u64,
    tasks_running: u64,
    tasks_unhealthy: u64,
    cpus: f64,
    mem: f64,
    cmd: Option<String>,
    args: Vec<String>,
    container: show::Container,
    deployments: Vec<Value>,
    progress: Value,
    labels: Value,
    role: String,
    version: String,
}

#[derive(Debug, Deserialize)]
struct AppList {
    apps: Vec<Listed>,
}

async fn list(marathon: &Api, format: Format) -> Result<(), Failure> {
    if format.is_data() {
        format.print(&marathon.get::<Value>("/v2/apps").await?["apps"]);
        return Ok(());
    }
    let mut table = Table::new(&["ID", "RUNNING", "STATE", "CPUS", "MEM(MB)", "COMMAND"])
        .wide(format, &["ROLE", "VERSION", "LABELS"]);
    let apps = marathon.get::<AppList>("/v2/apps?embed=progress").await?.apps;
    let has_trouble = apps.iter().any(|app| !matches!(app.state(), "running" | "suspended"));
    for app in apps {
        let running = match app.labels[GLOBAL] == "true" {
            true => format!("{}/global", app.tasks_running),
            false => format!("{}/{}", app.tasks_running, app.instances),
        };
        let (mut state, command) = (app.state().to_owned(), app.command());
        state.extend(updated([&app.progress]).map(|progress| format!(", {progress}")));
        table.row(vec![
            app.id,
            running,
            state,
            number(app.cpus),
            number(app.mem),
            command,
            app.role,
            app.version,
            app.labels.to_string(),
        ]);
    }
    table.print("no apps; create one with `meros app run IMAGE` or `meros app deploy FILE`");
    if has_trouble && std::io::stderr().is_terminal() {
        errln!("`meros app why ID` shows what an app waits for");
    }
    Ok(())
}

impl Listed {
    fn state(&self) -> &'static str {
        if self.tasks_unhealthy > 0 {
            "unhealthy"
        } else if !self.deployments.is_empty() {
            "deploying"
        } else if self.instances == 0 {
            "suspended"
        } else if self.tasks_running < self.instances {
            "waiting"
        } else {
            "running"
        }
    }

    /// The command on one line, shortened.
    fn command(&self) -> String {
        const WIDTH: usize = 60;
        let command = self.cmd.clone().unwrap_or_else(|| self.args.join(" "));
        let image = self.container.image().unwrap_or_default();
        let line = image
            .split_whitespace()
            .chain(command.split_whitespace())
            .collect::<Vec<_>>()
            .join(" ");
        match line.char_indices().nth(WIDTH) {
            Some((end, _)) => format!("{}…", &line[..end]),
            None => line,
        }
    }
}

/// Reads the app whose id is `wanted`, or the only one whose id begins with it.
async fn read_app(marathon: &Api, wanted: &str) -> Result<Value, Failure> {
    let read = async |id| {
        marathon.get::<Value>(&format!("{}?embed=readiness&embed=progress", path(id))).await
    };
    let found;
    let mut answer = match read(wanted).await {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => {
            if marathon
                .get::<Value>(&path_in("pods", wanted))
                .await
                .is_ok_and(|pod| pod.is_object())
            {
                let hint = "`meros pods` shows it, `meros app deploy` changes it, `meros app rollback` undoes a change, `meros pods remove` removes it";
                return Err(Failure::new(format!("{} is a pod", escape(wanted))).hint(hint));
            }
            let all = marathon.get::<AppList>("/v2/apps").await?.apps;
            let id = definitions::absolute_id("/", wanted);
            found = match names::find(("app", "app list"), &id, all, |app| vec![&app.id]) {
                Ok(found) => found,
                Err(failure) => return Err(removal::explain_absence(marathon, &id, failure).await),
            };
            read(&found.id).await?
        }
        answer => answer?,
    };
    // An empty id, `*` and `ID/tasks` are routes that answer with lists.
    match answer.get_mut("app").filter(|app| app.is_object()) {
        Some(app) => Ok(app.take()),
        None => {
            Err(Failure::new(format!("there is no app {wanted:?}"))
                .hint("`meros app list` lists them"))
        }
    }
}

/// The same with the app's entry in the launch queue.
async fn find(marathon: &Api, wanted: &str) -> Result<AppState, Failure> {
    let app = read_app(marathon, wanted).await?;
    if app["id"] != definitions::absolute_id("/", wanted) {
        errln!("{} means {}", escape(wanted), escape(text(&app["id"])));
    }
    let queue: Value = marathon.get("/v2/queue?embed=lastUnusedOffers&embed=blockers").await?;
    let queued = items(&queue["queue"]).find(|item| item["app"]["id"] == app["id"]);
    Ok(AppState { queued: queued.cloned().unwrap_or_default(), app })
}

/// The path of an app: ids may be given with or without a leading slash.
pub(crate) fn path(id: &str) -> String {
    path_in("apps", id)
}

fn path_in(collection: &str, id: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.');
    format!("/v2/{collection}/{}", utf8_percent_encode(id.trim_start_matches('/'), ESCAPED))
}
