//! `meros app replace`: gives up one number's instance in an ordered app.

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::terminal::escape;
use meros_draft::json::{items, text};
use meros_draft::{has_persistent_volume, named_volumes, ordered};
use meros_sdk::http::Method;
use serde_json::json;

use super::find_app;

#[derive(Debug, clap::Args)]
pub(super) struct Flags {
    /// The app's id and the instance's number
    #[arg(value_name = "APP/NUMBER", value_parser = numbered)]
    instance: (String, u32),
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    cluster: Cluster,
}

pub(super) async fn run(flags: Flags) -> Result<(), Failure> {
    let ((wanted, number), marathon) = (flags.instance, Api::marathon(&flags.cluster.marathon));
    let found = find_app(&marathon, &wanted).await?;
    let (id, app) = (&found.id, &found.definition);
    if ordered::settings(&app["labels"]).is_none() {
        return Err(Failure::new(format!("{id} isn't ordered"))
            .hint("`meros task kill --wipe TASK` replaces an instance of any app"));
    }
    let task = items(&app["tasks"]).find(|it| it["number"] == number).ok_or_else(|| {
        Failure::new(format!("{id}/{number} has neither a task nor volumes"))
            .hint(format!("`meros app show {id}` lists the numbers"))
    })?;
    let host = text(&task["host"]);
    let mut concern = match text(&task["state"]) {
        "TASK_UNREACHABLE" => format!("{id}/{number} will run twice unless it has ended on {host}"),
        _ => format!("this gives up {id}/{number} on {host}"),
    };
    if has_persistent_volume(&app["container"]) {
        concern.push_str("; the data in its persistent volumes is deleted");
    }
    if named_volumes::names(&app["container"]["volumes"]).next().is_some() {
        concern.push_str("; its named volumes stay until `meros volume remove`");
    }
    flags.confirmation.require(&concern)?;
    let body = json!({"ids": [task["id"]]});
    marathon.call(Method::POST, "/v2/tasks/delete?wipe=true", Some(&body)).await?;
    outln!("giving up {}/{number}", escape(id));
    Ok(())
}

fn numbered(text: &str) -> Result<(String, u32), &'static str> {
    let parts =
        text.rsplit_once('/').and_then(|(app, it)| Some((app.to_owned(), it.parse().ok()?)));
    parts.ok_or("expecting an app and a number, as in db/2")
}
