//! Marathon's versions of an app, a pod or a group: one for each change, also of the number of instances.

use meros_api::previews;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::found::{Found, members_of};
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::numbers::age_of;
use meros_cli_shared::output::table::Table;
use meros_draft::json::{items, text};
use meros_proto::time::Timestamp;
use meros_sdk::http::Method;
use serde_json::{Value, json};

use super::change::{Change, ChangeRequest, replace_labels};
use super::{apply, removal};

/// The newest first.
pub(super) async fn list(marathon: &Api, found: &Found) -> Result<Vec<String>, Failure> {
    let answer: Value = marathon.get(&path(found)).await?;
    let mut all = Vec::from_iter(
        items(answer.get("versions").unwrap_or(&answer)).map(|it| text(it).to_owned()),
    );
    all.sort_unstable_by(|one, other| other.cmp(one));
    Ok(all)
}

pub(super) async fn definition(
    marathon: &Api,
    found: &Found,
    version: &str,
) -> Result<Value, Failure> {
    let hint = format!("`meros app history {} --versions` lists them", found.id);
    if Timestamp::parse(version).is_none() {
        return Err(Failure::new(format!("{version} is not a version")).hint(hint));
    }
    let answer = marathon.get(&format!("{}/{version}", path(found))).await;
    answer.map_err(|failure| failure.or_hint(hint))
}

pub(super) async fn print(marathon: &Api, found: &Found, format: Format) -> Result<(), Failure> {
    let all = list(marathon, found).await?;
    if format.is_data() {
        format.print(&json!(all));
        return Ok(());
    }
    let mut table = Table::new(&["VERSION", "AGE"]);
    all.iter().rev().for_each(|version| table.row(vec![version.clone(), age_of(version)]));
    table.print("no versions are kept");
    Ok(())
}

/// Returns to `version`, or to the previous one.
pub(super) async fn roll_back(
    found: &Found,
    version: Option<String>,
    dry_run: bool,
    change: Change,
) -> Result<(), Failure> {
    let marathon = Api::marathon(&change.cluster.marathon);
    let version = match version {
        Some(version) => version,
        None => {
            let previous = list(&marathon, found).await?.into_iter().nth(1);
            previous.ok_or_else(|| Failure::new(format!("{} has no earlier version", found.id)))?
        }
    };
    let earlier = definition(&marathon, found, &version).await?;
    let (now, then) = match found.kind {
        Kind::Group => (found.members(), members_of(&earlier)),
        _ => {
            let now = definition(&marathon, found, text(&found.definition["version"])).await?;
            (vec![Found::of(found.kind, now)], vec![Found::of(found.kind, earlier.clone())])
        }
    };
    let changes = differences(&now, &then);
    if !change.format.is_data() {
        outln!("{} goes back to version {version}", found.id);
        apply::print(&changes, dry_run);
    } else if dry_run {
        change.format.print(&json!(changes));
    }
    if dry_run {
        return Ok(());
    }
    let removed = now.iter().filter(|it| then.iter().all(|kept| kept.id != it.id));
    removal::confirm_data_loss(
        &change,
        &removed.map(Found::workload).collect::<Result<Vec<_>, _>>()?,
    )?;
    let mut body = json!({"version": version});
    if found.kind == Kind::Pod {
        body = earlier;
        replace_labels(&mut body);
    }
    let apps = then.into_iter().map(|it| it.id).collect();
    change
        .make(ChangeRequest {
            method: Method::PUT,
            path: found.path(),
            body: Some(body),
            apps,
            name_field: &|_| None,
        })
        .await
}

/// In the form of `meros apply`, with a line for each field that changes.
fn differences(now: &[Found], then: &[Found]) -> Vec<previews::Change> {
    let removed = now.iter().filter(|it| then.iter().all(|kept| kept.id != it.id));
    let removed = removed.map(|it| previews::Change::new(&it.id, "remove", None));
    let changed = then.iter().filter_map(|it| {
        let Some(old) = now.iter().find(|old| old.id == it.id) else {
            return Some(previews::Change::new(&it.id, "create", None));
        };
        let lines = |sign: char, own: &Value, other: &Value| -> String {
            let fields = own.as_object().into_iter().flatten();
            let differing =
                fields.filter(|(key, value)| !key.starts_with("version") && other[key] != **value);
            differing.map(|(key, value)| format!("{sign}  {key:?}: {value}\n")).collect()
        };
        let [before, after] = previews::without_values(Some(&old.definition), Some(&it.definition))
            .map(Option::unwrap_or_default);
        let diff = lines('-', &before, &after) + &lines('+', &after, &before);
        (!diff.is_empty()).then(|| previews::Change::new(&it.id, "update", Some(diff)))
    });
    changed.chain(removed).collect()
}

fn path(found: &Found) -> String {
    let below = if found.kind == Kind::Pod { "::versions" } else { "/versions" };
    found.path().trim_end_matches('/').to_owned() + below
}
