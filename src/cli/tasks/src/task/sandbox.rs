//! `meros task files` and `cat`: the sandbox of a task, also after its end.

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::target::Target;
use meros_cli_shared::cluster::tasks::Tasks;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::age;
use meros_cli_shared::output::raw;
use meros_cli_shared::output::table::Table;
use meros_proto::time::Timestamp;
use meros_proto::v1::FileInfo;
use meros_proto::v1::agent::response::ListFiles;
use meros_sdk::http::{Method, StatusCode};
use serde_json::json;

use crate::logs::Source;

const KIND_BITS: u32 = 0o170_000;
const DIRECTORY: u32 = 0o040_000;

#[derive(Debug, clap::Args)]
pub struct ListFlags {
    /// A task; an app's id means its only running task, or else the one that ended last
    task: String,
    /// A folder of the sandbox
    #[arg(default_value = "", hide_default_value = true)]
    path: String,
    #[command(flatten)]
    quiet: Quiet,
    #[command(flatten)]
    listing: Listing,
}

#[derive(Debug, clap::Args)]
pub struct PrintFlags {
    /// A task; an app's id means its only running task, or else the one that ended last
    task: String,
    /// A file of the sandbox
    path: String,
    #[command(flatten)]
    cluster: Cluster,
}

pub(super) async fn list(
    ListFlags { task, path, quiet, listing }: ListFlags,
) -> Result<(), Failure> {
    let (agent, sandbox) = locate(&listing.cluster, &task).await?;
    let answer =
        agent.operator_query("list_files", json!({"path": format!("{sandbox}/{path}")})).await;
    let ListFiles { file_infos: files } = answer.map_err(|it| if_missing(it, &task, &path))?;
    if listing.format.is_data() {
        listing.format.print(&json!(files));
        return Ok(());
    }
    let mut table = Table::new(&["NAME", "MODE", "OWNER", "BYTES", "AGE"]);
    files.iter().for_each(|file| table.row(row(file)));
    table.print_unless(quiet, "no files");
    Ok(())
}

pub(super) async fn print(PrintFlags { task, path, cluster }: PrintFlags) -> Result<(), Failure> {
    let (agent, sandbox) = locate(&cluster, &task).await?;
    let url = format!("/files/download?path={}", encoded(&format!("{sandbox}/{path}")));
    let file = agent.stream(Method::GET, &url, &[], String::new()).await;
    let mut file = file.map_err(|it| if_missing(it, &task, &path))?;
    while let Some(piece) = file
        .chunk()
        .await
        .map_err(|error| Failure::new(format!("the download broke off: {error}")))?
    {
        raw::print(&piece)?;
    }
    Ok(())
}

/// The task's agent, and the path of its sandbox there.
async fn locate(cluster: &Cluster, name: &str) -> Result<(Api, String), Failure> {
    let master = Api::master(&cluster.master);
    let tasks = Tasks::of(&master).await?.tasks;
    let target = Target::find(&master, &tasks, name).await;
    let target = target.map_err(|failure| master.noting_hidden_tasks(failure))?;
    let task = super::show::only(&tasks, &target, name)?;
    let sandbox = Source::from(task).sandbox();
    let sandbox = sandbox.ok_or_else(|| Failure::new(format!("{name} has no sandbox yet")))?;
    let agents = Agents::of(&master).await?;
    let absent =
        || Failure::new(format!("the agent of {name} ({}) is not registered", task.slave_id));
    Ok((agents.find(&task.slave_id).ok_or_else(absent)?.api(), sandbox))
}

fn if_missing(failure: Failure, task: &str, path: &str) -> Failure {
    match (failure.has_status(StatusCode::NOT_FOUND), path) {
        (true, "") => Failure::new(format!("the agent has no sandbox of {task}"))
            .hint("it deletes those of ended tasks in time"),
        (true, _) => Failure::new(format!("the sandbox of {task} has no {path}")),
        (false, _) => failure,
    }
}

fn row(file: &FileInfo) -> Vec<String> {
    let mode = file.mode();
    let name = file.path().rsplit('/').next().unwrap_or_default();
    let changed = file.mtime.map(|it| Timestamp::from_nanos(it.nanoseconds().unsigned_abs()));
    vec![
        format!("{name}{}", if mode & KIND_BITS == DIRECTORY { "/" } else { "" }),
        format!("{:04o}", mode & !KIND_BITS),
        file.uid().to_owned(),
        file.size().to_string(),
        changed.map_or("-".to_owned(), age),
    ]
}
