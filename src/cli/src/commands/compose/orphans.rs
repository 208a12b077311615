//! Keeps `up` from starting a service on a volume that a service which has left the files still writes to. That is
//! usually the same service under its old name. If its volume was renamed too, the user is warned.

use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::terminal::escape;
use meros_draft::json::{items, text};
use meros_draft::named_volumes;
use serde_json::Value;

/// `orphans` have left the files and stay. `running` are the project's apps and jobs, and `wanted` its definitions.
pub(super) fn check_volumes<'a>(
    orphans: &[&Value],
    running: &[&Value],
    wanted: impl Iterator<Item = &'a Value>,
) -> Result<(), Failure> {
    for service in wanted.filter(|service| service["instances"] != 0) {
        let before = running.iter().find(|old| old["id"] == service["id"] && old["instances"] != 0);
        let had = before.map(|old| written_volumes(old)).unwrap_or_default();
        for volume in written_volumes(service).iter().filter(|name| !had.contains(name)) {
            let is_writing = |orphan: &&&Value| {
                items(&orphan["tasks"]).len() > 0 && written_volumes(orphan).contains(volume)
            };
            if let Some(orphan) = orphans.iter().find(is_writing) {
                let (new, old) = (text(&service["id"]), text(&orphan["id"]));
                let what = format!(
                    "{new} would write to the volume {volume} beside {old}, which is no longer in the files"
                );
                return Err(Failure::new(what).hint(format!("--prune removes {old} first")));
            }
        }
    }
    Ok(())
}

/// Names the volumes that only the services which are `going` write to. The others are `staying`, or new.
pub(super) fn warn_of_left_volumes<'a>(going: &[&Value], staying: impl Iterator<Item = &'a Value>) {
    let kept = Vec::from_iter(staying.flat_map(written_volumes));
    for service in going {
        for volume in written_volumes(service).iter().filter(|name| !kept.contains(name)) {
            let (id, volume) = (escape(text(&service["id"])), escape(volume));
            errln!(
                "warning: the data of {id} stays in the volume {volume}, which no service takes over"
            );
        }
    }
}

/// The names of the volumes that an app or a job has writable: the cluster's, and Docker's own.
fn written_volumes(member: &Value) -> Vec<String> {
    let (volumes, docker) = match &member["task"]["docker"] {
        Value::Null => (&member["container"]["volumes"], &member["container"]["docker"]),
        docker => (&docker["volumes"], docker),
    };
    let writable = items(volumes).filter(|volume| volume["mode"] != "RO");
    let of_cluster = writable.filter_map(|volume| volume["external"]["name"].as_str());
    let of_docker = items(&docker["parameters"]).filter_map(|option| {
        let value = text(&option["value"]);
        let is_read_only = |word| matches!(word, "ro" | "readonly" | "readonly=true");
        let name = named_volumes::of_docker(text(&option["key"]), value);
        name.filter(|_| !value.split([':', ',']).skip(1).any(is_read_only))
    });
    of_cluster.map(str::to_owned).chain(of_docker).collect()
}
