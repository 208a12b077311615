//! `meros network rule`.

use std::net::Ipv4Addr;

use clap::Subcommand;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, Place};
use meros_cli_shared::output::table::Table;
use meros_objects::Spec;
use meros_objects::kinds::network_rule::{Effect, NetworkRule, Selector};
use serde_json::json;

use super::{Selection, parties};

#[derive(Debug, Subcommand)]
pub enum Order {
    /// List the rules
    List(Selection),
    /// Create a rule. A PARTY is a NETWORK, NAMESPACE/NETWORK, /APP, job:JOB, an address or a CIDR
    Create {
        /// Its name
        name: String,
        /// Who connects
        #[arg(long, required = true, value_delimiter = ',', value_name = "PARTY")]
        from: Vec<String>,
        /// Networks and apps of the rule's namespace; with --limit-out, addresses
        #[arg(
            long,
            required_unless_present = "limit_out",
            value_delimiter = ',',
            value_name = "PARTY"
        )]
        to: Vec<String>,
        /// Only this port, as in 80, 8000-8099 or 53/udp [default: all]
        #[arg(long = "port", short = 'p', value_delimiter = ',', value_name = "PORT")]
        ports: Vec<String>,
        /// Let --from connect out only to --to, and to what other such rules name
        #[arg(long)]
        limit_out: bool,
        #[command(flatten)]
        place: Place,
    },
    /// Remove rules
    Remove {
        /// Their names
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        place: Place,
    },
}

pub(super) async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::List(selection) => list(selection).await,
        Order::Create { name, from, to, ports, limit_out, place } => {
            let effect = if limit_out { Effect::LimitOut } else { Effect::Allow };
            let ports = ports.iter().map(|it| it.to_ascii_lowercase()).collect();
            let rule = NetworkRule { effect, from: selector(from), to: selector(to), ports };
            if !limit_out && !rule.to.cidrs.is_empty() {
                return Err(Failure::new("--to takes addresses only with --limit-out").hint(
                    "connections out are open; with --limit-out, --from may connect out only to --to",
                ));
            }
            let created = place.objects(NetworkRule::KIND).create(&name, json!(rule)).await?;
            outln!("{} is created", created.key);
            parties::warn(&rule, &place).await;
            Ok(())
        }
        Order::Remove { names, place } => place.objects(NetworkRule::KIND).remove(&names).await,
    }
}

async fn list(Selection { namespace, listing, quiet }: Selection) -> Result<(), Failure> {
    let rules = Objects::new(&listing.cluster.master, NetworkRule::KIND, namespace).all().await?;
    if listing.format.is_data() {
        listing.format.print(&json!(rules));
        return Ok(());
    }
    let mut table = Table::new(&["NAME", "NAMESPACE", "EFFECT", "FROM", "TO", "PORTS"]);
    for object in rules {
        let NetworkRule { from, to, ports, .. } = object.spec().unwrap_or_default();
        let [from, to] = [from, to].map(|it| Vec::from_iter(it.entries().cloned()).join(", "));
        let ports = if ports.is_empty() { "all".to_owned() } else { ports.join(", ") };
        let effect = meros_draft::json::text(&object.spec["effect"]).to_owned();
        table.row(vec![object.key.name, object.key.namespace, effect, from, to, ports]);
    }
    let none = Api::master(&listing.cluster.master).none_of("rules");
    table.print_unless(
        quiet,
        &format!("{none}; without one, only the members of a network reach each other"),
    );
    Ok(())
}

/// What looks like an address is never taken for a network, so that a mistake in it is refused.
fn selector(parties: Vec<String>) -> Selector {
    let mut selector = Selector::default();
    for party in parties {
        let is_numeric = party.chars().all(|it| it.is_ascii_digit() || "./".contains(it));
        match party.strip_prefix("job:") {
            Some(job) => selector.apps.push(job.to_owned()),
            None if party.starts_with('/') => selector.apps.push(party),
            None if party.parse::<Ipv4Addr>().is_ok() => selector.cidrs.push(party + "/32"),
            None if is_numeric && party.contains('.') => selector.cidrs.push(party),
            None => selector.networks.push(party),
        }
    }
    selector
}
