//! `meros app replace`: gives up one number's instance in an ordered app.

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::terminal::escape;
use meros_draft::ordered;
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
    let (id, app) = (&found.id, found.workload()?.as_app().cloned().unwrap_or_default());
    if !ordered::is_on(&app.labels) {
        return Err(Failure::new(format!("{id} isn't ordered"))
            .hint("`meros task kill --wipe TASK` replaces an instance of any app"));
    }
    let task = app.tasks.iter().find(|it| it.number.given() == Some(&number)).ok_or_else(|| {
        Failure::new(format!("{id}/{number} has neither a task nor volumes"))
            .hint(format!("`meros app show {id}` lists the numbers"))
    })?;
    let host = &task.host;
    let mut concern = match task.state.as_str() {
        "TASK_UNREACHABLE" => format!("{id}/{number} will run twice unless it has ended on {host}"),
        _ => format!("this gives up {id}/{number} on {host}"),
    };
    if app.has_persistent_volume() {
        concern.push_str("; the data in its persistent volumes is deleted");
    }
    if app.container.volumes.iter().any(|volume| volume.in_cluster().is_some()) {
        concern.push_str("; its named volumes stay until `meros volume remove`");
    }
    flags.confirmation.require(&concern)?;
    let body = json!({"ids": [task.id]});
    marathon.call(Method::POST, "/v2/tasks/delete?wipe=true", Some(&body)).await?;
    outln!("giving up {}/{number}", escape(id));
    Ok(())
}

fn numbered(text: &str) -> Result<(String, u32), &'static str> {
    let parts =
        text.rsplit_once('/').and_then(|(app, it)| Some((app.to_owned(), it.parse().ok()?)));
    parts.ok_or("expecting an app and a number, as in db/2")
}
