//! `meros why`: what a framework is offered, why agents aren't, and what is held for it.

use serde::Deserialize;
use serde_json::Value;

use crate::client::api::Api;
use crate::cluster::demand::Demands;
use crate::cluster::frameworks::id_of;
use crate::failure::Failure;
use crate::output::listing::Listing;
use crate::output::numbers::number;
use crate::output::table::Table;
use crate::output::terminal::escape;

/// Arguments of `meros why`.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// The framework's id, or its name if it is unique
    framework: String,
    /// Show only this role of the framework
    role: Option<String>,
    #[command(flatten)]
    listing: Listing,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Explanation {
    name: String,
    offers: u64,
    roles: Vec<Role>,
    #[serde(flatten)]
    demands: Demands,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Role {
    role: String,
    wants: String,
    share: f64,
    role_share: f64,
    agents_coming: u64,
    obstacles: Vec<Obstacle>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Obstacle {
    agents: u64,
    message: String,
    first_again_in_secs: Option<f64>,
}

/// Prints the reasons, role by role.
pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let master = Api::master(&flags.listing.cluster.master);
    let id = id_of(&master, &flags.framework).await?;
    let mut answer: Value = master.get(&format!("/why?framework_id={id}")).await?;
    if let (Some(wanted), Some(roles)) = (&flags.role, answer["roles"].as_array_mut()) {
        roles.retain(|role| role["role"] == **wanted);
        if roles.is_empty() {
            let message = format!("{} has no role {wanted}", flags.framework);
            return Err(Failure::new(message).hint("`meros frameworks` lists its roles"));
        }
    }
    if flags.listing.format.is_data() {
        flags.listing.format.print(&answer);
        return Ok(());
    }
    let explanation = Explanation::deserialize(answer)
        .map_err(|error| Failure::new(format!("unexpected answer of the master: {error}")))?;
    outln!("{} has {} offers to answer", escape(&explanation.name), explanation.offers);
    for role in explanation.roles {
        outln!("\n{}", escape(&role.headline()));
        let mut table = Table::new(&["AGENTS", "WHY NOT"]);
        if role.agents_coming > 0 {
            let message = "none of these: they are offered to it next".to_owned();
            table.row(vec![role.agents_coming.to_string(), message]);
        }
        for obstacle in role.obstacles {
            let again = obstacle.first_again_in_secs;
            let again = again
                .map(|time| format!("; the first is offered again in {} s", number(time.ceil())));
            let message = obstacle.message + &again.unwrap_or_default();
            table.row(vec![obstacle.agents.to_string(), message]);
        }
        table.print("there are no agents");
    }
    explanation.demands.print();
    if explanation.name.contains("marathon") {
        outln!("\n`meros app why ID` shows why Marathon doesn't use offers for an app");
    }
    Ok(())
}

impl Role {
    fn headline(&self) -> String {
        let percent = |share: f64| format!("{} %", number((share * 1_000.0).round() / 10.0));
        let (own, all) = (percent(self.share), percent(self.role_share));
        let name = &self.role;
        match self.wants.as_str() {
            "SUPPRESSED" => format!("role {name}: the framework suppressed offers (SUPPRESS)"),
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
}
