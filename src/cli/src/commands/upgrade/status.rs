//! `--status` and `--finalize`: what the leading master knows of an upgrade.

use meros_api::masters::{FinalizeOrder, Lack, Pending, Upgrade};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::table::Table;
use meros_proto::versions;
use meros_sdk::http::{Method, StatusCode};
use serde_json::json;

use super::hosts::{Host, Hosts};
use super::{Flags, plan};

/// How many agents a row of the table names.
const NAMED_MAX: usize = 5;

pub(super) async fn finalize(master: &Api, flags: &Flags) -> Result<(), Failure> {
    let waiting = read(master).await?.waiting;
    let order = json!(FinalizeOrder { force: flags.force });
    master.call(Method::POST, "/masters/finalize", Some(&order)).await.map_err(explain)?;
    if !flags.format.is_data() {
        waiting.iter().for_each(|feature| outln!("turned on: {feature}"));
    }
    Ok(())
}

pub(super) async fn show(master: &Api, flags: &Flags) -> Result<(), Failure> {
    let (mut upgrade, format) = (read(master).await?, flags.format);
    if flags.status && upgrade.pending.is_empty() {
        upgrade.pending = of_another_build(master).await;
    }
    match format.is_data() {
        true => format.print(&json!(upgrade)),
        false => print(upgrade),
    }
    Ok(())
}

/// The masters know only releases. Hosts that don't answer, or not to this user, tell no more.
async fn of_another_build(master: &Api) -> Vec<Pending> {
    let Hosts { hosts, .. } = Hosts::read(master).await.unwrap_or_default();
    let pending = |role: &str, host: &Host, reason: &str| Pending {
        role: role.to_owned(),
        name: host.name().to_owned(),
        reason: reason.to_owned(),
    };
    let lacking = plan::left_behind(&hosts)
        .map(|host| pending("host", host, "it hasn't installed the package that others have"));
    let steps = plan::steps(&hosts, "", false).into_iter();
    lacking
        .chain(
            steps.map(|step| pending(step.role, step.host, "it doesn't run the installed program")),
        )
        .collect()
}

pub(super) async fn read(master: &Api) -> Result<Upgrade, Failure> {
    master.get("/masters/upgrade").await.map_err(explain)
}

/// The version that decides which formats the cluster's roles store.
pub async fn cluster_version(master: &Api) -> Result<u32, Failure> {
    Ok(read(master).await?.version)
}

fn explain(failure: Failure) -> Failure {
    if failure.has_status(StatusCode::NOT_FOUND) {
        Failure::new(versions::too_old("the leading master's release"))
    } else if failure.has_status(StatusCode::CONFLICT) {
        failure.hint("`meros upgrade --status` lists them; --force waits only for the masters and for open roles")
    } else {
        failure
    }
}

fn print(upgrade: Upgrade) {
    let is_finalized = upgrade.finalized;
    let state = match is_finalized {
        true => "finalized",
        false => "not finalized: the previous release can still be started",
    };
    facts::print([
        ("release", upgrade.release),
        ("state", state.to_owned()),
        ("waiting", upgrade.waiting.join("\n")),
    ]);
    let mut table = Table::new(&["NOT UPGRADED", "NAME", "REASON"]);
    for Pending { role, name, reason } in upgrade.pending {
        table.row(vec![role, name, reason]);
    }
    outln!();
    table.print(match is_finalized {
        true => "all processes run this release",
        false => "all processes run this release: `meros upgrade --finalize` ends the upgrade",
    });
    if !upgrade.lacking.is_empty() {
        outln!();
        print_lacks(upgrade.lacking);
    }
}

fn print_lacks(lacks: Vec<Lack>) {
    let mut table = Table::new(&["NEW CLUSTERS HAVE", "BUT NOT"]);
    for Lack { setting, mut names } in lacks {
        if names.len() > NAMED_MAX {
            let more = names.split_off(NAMED_MAX).len();
            names.push(format!("and {more} more"));
        }
        table.row(vec![setting, names.join(", ")]);
    }
    table.print("");
}
