//! `meros weight`: the weights of roles in fair sharing.

use clap::Subcommand;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::numbers::number;
use meros_cli_shared::output::table::Table;
use meros_sdk::http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

/// Subcommands of `meros weight`.
#[derive(Debug, Subcommand)]
pub(crate) enum Order {
    /// List the weights
    List(Listing),
    /// Set the weights of roles; other roles keep theirs
    Set {
        /// A role and its weight: a role of weight 2 gets twice the share of a role of weight 1
        #[arg(required = true, value_name = "ROLE=WEIGHT", value_parser = weight)]
        weights: Vec<Weight>,
        #[command(flatten)]
        cluster: Cluster,
    },
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub(crate) struct Weight {
    role: String,
    weight: f64,
}

pub(crate) async fn run(order: Order) -> Result<(), Failure> {
    let (weights, cluster) = match order {
        Order::List(listing) => return list(&listing).await,
        Order::Set { weights, cluster } => (weights, cluster),
    };
    let body: Value =
        weights.iter().map(|one| json!({ "role": one.role, "weight": one.weight })).collect();
    Api::master(&cluster.master).call(Method::PUT, "/weights", Some(&body)).await?;
    for Weight { role, weight } in weights {
        outln!("role {role} has weight {}", number(weight));
    }
    Ok(())
}

async fn list(listing: &Listing) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    if listing.format.is_data() {
        listing.format.print(&master.get::<Value>("/weights").await?);
        return Ok(());
    }
    let mut table = Table::new(&["ROLE", "WEIGHT"]);
    for Weight { role, weight } in master.get::<Vec<Weight>>("/weights").await? {
        table.row(vec![role, number(weight)]);
    }
    table.print("all roles have weight 1; change that with `meros weight set ROLE=2`");
    Ok(())
}

fn weight(text: &str) -> Result<Weight, String> {
    let (role, weight) = text.split_once('=').ok_or("expecting ROLE=WEIGHT")?;
    match weight.parse::<f64>() {
        Ok(weight) if weight.is_finite() && weight > 0.0 => {
            Ok(Weight { role: role.to_owned(), weight })
        }
        _ => Err(format!("'{weight}' is not a number above zero")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_weight_is_above_zero() {
        let read = weight("eng/web=2.5").expect("a weight");
        assert_eq!(read, Weight { role: "eng/web".to_owned(), weight: 2.5 });
        for text in ["web", "web=", "web=0", "web=-1", "web=inf", "web=NaN"] {
            assert!(weight(text).is_err(), "{text}");
        }
    }
}
