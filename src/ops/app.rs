//! `meros app`: long-running apps, through Marathon.

mod constraints;
mod definitions;
mod draft;
mod health;
mod mounts;
mod ports;
mod run;
mod settings;
mod show;
mod units;
mod update;
mod upgrade;

use std::path::PathBuf;

use clap::Subcommand;
use meros_sdk::http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::deployment::{Follower, Progress};
use super::listing::Listing;
use super::table::Table;
use super::{Api, Cluster, Failure, Format, number, print_json};

pub(crate) use definitions::Definitions;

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
  meros app run --name web --replicas 5 -p 80:80 nginx
  meros app run --name cache --constraint rack==r1 -m 1g redis redis-server --save ''
  meros app run --name clock --cmd 'while date; do sleep 1; done'")]
    Run(Box<run::Flags>),
    /// Change an app's image, settings or number of instances
    ///
    /// Only what is named changes. Instances are replaced unless only their number changes.
    #[command(after_long_help = "\
Examples:
  meros app update web --image nginx:1.29 --parallelism 2
  meros app update web --env LOG=debug --env-rm TRACE --publish-rm 8080
  meros app update web -- nginx-debug -g 'daemon off;'")]
    Update(Box<update::Flags>),
    /// Create the apps of JSON files, or change them where they exist
    Deploy {
        /// JSON files or folders of them: an app, or a list of apps; `-` reads standard input
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        #[command(flatten)]
        change: Change,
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
    /// End all instances of an app and delete it
    Remove {
        /// The app's id
        id: String,
        #[command(flatten)]
        change: Change,
    },
}

/// Arguments of all verbs that change something.
#[derive(Debug, clap::Args)]
struct Change {
    /// Override running deployments of the app
    #[arg(long)]
    force: bool,
    /// Don't wait until the deployment is finished
    #[arg(short = 'd', long, visible_alias = "detach")]
    no_wait: bool,
    #[command(flatten)]
    cluster: Cluster,
    #[command(flatten)]
    format: Format,
}

/// Runs the verb.
pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    match flags.verb {
        Verb::Run(flags) => run::run(*flags).await,
        Verb::Update(flags) => update::run(*flags).await,
        Verb::Deploy { files, change } => {
            let apps = Definitions::read(&files)?;
            let made = change.make(Method::PUT, "/v2/apps", Some(&apps.to_body())).await;
            made.map_err(|failure| failure.name_fields(|path| apps.locate(path)))
        }
        Verb::List(Listing { cluster, format }) => {
            list(&Api::marathon(&cluster.marathon), format).await
        }
        Verb::Show { id, listing: Listing { cluster, format } } => {
            show::run(&Api::marathon(&cluster.marathon), &path(&id), format).await
        }
        Verb::Scale { id, instances, change } => {
            let body = json!({ "instances": instances });
            let path = path(&id);
            // PUT would try to create a missing app, and report missing fields.
            change.make(Method::PATCH, &path, Some(&body)).await
        }
        Verb::Restart { id, change } => {
            change.make(Method::POST, &format!("{}/restart", path(&id)), None).await
        }
        Verb::Remove { id, change } => change.make(Method::DELETE, &path(&id), None).await,
    }
}

/// An app as the list shows it.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Listed {
    id: String,
    instances: u64,
    tasks_running: u64,
    cpus: f64,
    mem: f64,
    cmd: Option<String>,
    args: Vec<String>,
    container: show::Container,
    deployments: Vec<Value>,
}

#[derive(Debug, Deserialize)]
struct AppList {
    apps: Vec<Listed>,
}

async fn list(marathon: &Api, format: Format) -> Result<(), Failure> {
    if format.json {
        print_json(&marathon.get::<Value>("/v2/apps").await?["apps"]);
        return Ok(());
    }
    let mut table = Table::new(&["ID", "RUNNING", "STATE", "CPUS", "MEM(MB)", "COMMAND"]);
    for app in marathon.get::<AppList>("/v2/apps").await?.apps {
        let running = format!("{}/{}", app.tasks_running, app.instances);
        let (state, command) = (app.state().to_owned(), app.command());
        table.row(vec![app.id, running, state, number(app.cpus), number(app.mem), command]);
    }
    table.print("no apps; create one with `meros app run IMAGE` or `meros app deploy FILE`");
    Ok(())
}

impl Listed {
    fn state(&self) -> &'static str {
        if !self.deployments.is_empty() {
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

impl Change {
    /// Sends the change, and waits until its deployment is finished.
    async fn make(self, method: Method, path: &str, body: Option<&Value>) -> Result<(), Failure> {
        let marathon = Api::marathon(&self.cluster.marathon);
        // Always sent, since DELETE defaults to true.
        let path = format!("{path}?force={}", self.force);
        let shown = if self.format.json { Progress::Silent } else { Progress::Shown };
        let follower = match self.no_wait {
            true => None,
            false => Some(Follower::start(&marathon, shown).await?),
        };
        let answer = marathon.call(method, &path, body).await?;
        if self.format.json {
            print_json(&answer);
        }
        // A new app is returned with its deployments.
        let id = answer["deploymentId"].as_str().or(answer["deployments"][0]["id"].as_str());
        let id = id.ok_or_else(|| Failure::new("Marathon named no deployment"))?;
        match follower {
            Some(follower) => follower.follow(&marathon, id).await,
            None if self.format.json => Ok(()),
            None => {
                outln!("deployment {id} is under way");
                Ok(())
            }
        }
    }
}

/// The path of an app: ids may be given with or without a leading slash.
fn path(id: &str) -> String {
    format!("/v2/apps/{}", id.trim_start_matches('/'))
}
