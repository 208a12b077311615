//! `meros framework why`: what a framework is offered, why agents aren't, and what is held for it.

use meros_api::offers::{Explanation, Role};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::demand::Demands;
use meros_cli_shared::cluster::frameworks::id_of;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::numbers::number;
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use serde_json::json;

/// Prints the reasons, role by role, or those of `only`.
pub(crate) async fn run(name: &str, only: Option<&str>, listing: &Listing) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    let id = id_of(&master, name).await?;
    let mut explanation: Explanation = master.get(&format!("/why?framework_id={id}")).await?;
    if let Some(wanted) = only {
        explanation.roles.retain(|role| role.role == wanted);
        if explanation.roles.is_empty() {
            let message = format!("{name} has no role {wanted}");
            return Err(Failure::new(message).hint("`meros framework list` lists its roles"));
        }
    }
    if listing.format.is_data() {
        listing.format.print(&json!(explanation));
        return Ok(());
    }

    outln!("{} has {} offers to answer", escape(&explanation.name), explanation.offers);
    if explanation.silent {
        outln!(
            "it has stopped answering offers, so it loses those that others want until it answers or revives"
        );
    }
    for role in explanation.roles.iter().filter(|_| !explanation.silent) {
        outln!("\n{}", escape(&headline(role)));
        if role.wants == "SUPPRESSED" {
            continue;
        }
        let mut table = Table::new(&["AGENTS", "WHY NOT"]);
        if role.agents_coming > 0 {
            let message = "none of these: they are offered to it next".to_owned();
            table.row(vec![role.agents_coming.to_string(), message]);
        }
        for obstacle in &role.obstacles {
            let again = obstacle.first_again_in_secs;
            let again = again
                .map(|time| format!("; the first is offered again in {} s", number(time.ceil())));
            let message = obstacle.message.clone() + &again.unwrap_or_default();
            table.row(vec![obstacle.agents.to_string(), message]);
        }
        table.print("there are no agents");
    }
    let is_marathon = explanation.name.contains("marathon");
    Demands(explanation).print();
    if is_marathon {
        outln!("\n`meros why APP` shows why Marathon doesn't use offers for an app");
    }
    Ok(())
}

fn headline(role: &Role) -> String {
    let percent = |share: f64| format!("{} %", number((share * 1_000.0).round() / 10.0));
    let (own, all) = (percent(role.share), percent(role.role_share));
    let name = &role.role;
    match role.wants.as_str() {
        "SUPPRESSED" => format!(
            "role {name}: the framework has nothing to launch, and suppressed offers (SUPPRESS)"
        ),
        "LEFT" => {
            format!("role {name}: the framework left the role, and still has resources there")
        }
        "DISCONNECTED" => {
            format!("role {name}: the framework is not connected, and gets no offers")
        }
        _ => {
            format!("role {name}: the framework has {own} of the cluster, the whole role {all}")
        }
    }
}
