//! `meros quota`: resources that are guaranteed to roles, and their limits.

use std::collections::BTreeMap;

use clap::Subcommand;
use meros_api::usage::QuotaUse;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::numbers::number;
use meros_cli_shared::output::table::Table;
use meros_objects::Spec;
use meros_objects::kinds::quota_policy::QuotaPolicy;
use meros_proto::resources::{Resources, Role};
use meros_sdk::http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

/// Subcommands of `meros quota`.
#[derive(Debug, Subcommand)]
pub enum Order {
    /// List the quotas, with what each role consumes
    List(Listing),
    /// Guarantee resources to a role, or limit them
    Set {
        /// A top-level role
        role: String,
        /// Guaranteed resources, such as `cpus:4;mem:2g`. The others stay; `mem:none` removes one
        #[arg(long, value_name = "RESOURCES", value_parser = AmountChanges::parse)]
        guarantee: Option<AmountChanges>,
        /// The most that it gets. The others stay; `mem:none` removes one
        #[arg(long, value_name = "RESOURCES", value_parser = AmountChanges::parse)]
        limit: Option<AmountChanges>,
        /// Set the quota even if the cluster has too few resources for it
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Remove the guarantee and the limit of a role
    Remove {
        /// A top-level role
        role: String,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Show or set whether agents end tasks that use more than they may, or only warn
    Enforce {
        /// The new setting
        #[arg(value_parser = ["on", "off"])]
        setting: Option<String>,
        #[command(flatten)]
        cluster: Cluster,
    },
}

/// Amounts by name.
type Amounts = BTreeMap<String, f64>;

/// The value of an option that changes amounts. `None` removes an amount, and no entry at all removes each.
#[derive(Debug, Clone)]
pub struct AmountChanges(BTreeMap<String, Option<f64>>);

impl AmountChanges {
    /// Reads `cpus:4;mem:none`.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let (mut changes, mut others) = (BTreeMap::new(), Vec::new());
        for part in text.split(';') {
            match part.trim().strip_suffix(":none") {
                Some(name) => drop(changes.insert(name.to_owned(), None)),
                None => others.push(part),
            }
        }
        let set = amounts(&others.join(";"))?;
        changes.extend(set.into_iter().map(|(name, amount)| (name, Some(amount))));
        Ok(Self(changes))
    }

    /// Returns `amounts` with the changes of an option, if it was given.
    pub(crate) fn apply(option: Option<Self>, mut amounts: Amounts) -> Amounts {
        let Some(Self(changes)) = option else { return amounts };
        if changes.is_empty() {
            amounts.clear();
        }
        for (name, change) in changes {
            match change {
                Some(amount) => amounts.insert(name, amount),
                None => amounts.remove(&name),
            };
        }
        amounts
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Roles {
    roles: Vec<OfRole>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct OfRole {
    quota: Quota,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Quota {
    role: String,
    guarantee: Amounts,
    limit: Amounts,
    consumed: Amounts,
}

pub async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::List(listing) => list(&listing).await,
        Order::Set { role, guarantee, limit, force, cluster } => {
            if guarantee.is_none() && limit.is_none() {
                return Err(Failure::new("neither --guarantee nor --limit is given")
                    .hint(format!("`meros quota remove {role}` takes a quota away")));
            }
            let roles = Api::master(&cluster.master).get::<Roles>("/roles").await?.roles;
            let old = roles.into_iter().map(|known| known.quota).find(|quota| quota.role == role);
            let old = old.unwrap_or_default();
            let guarantee = AmountChanges::apply(guarantee, old.guarantee);
            let limit = AmountChanges::apply(limit, old.limit);
            update(&cluster, &role, &guarantee, &limit, force).await?;
            outln!("role {role} has a quota");
            Ok(())
        }
        Order::Enforce { setting, cluster } => {
            enforce(&cluster, setting.map(|it| it == "on")).await
        }
        Order::Remove { role, cluster } => {
            update(&cluster, &role, &Amounts::new(), &Amounts::new(), true).await?;
            outln!("role {role} has no quota");
            Ok(())
        }
    }
}

async fn enforce(cluster: &Cluster, setting: Option<bool>) -> Result<(), Failure> {
    let enforces = match setting {
        Some(enforce) => {
            let policies = Objects::new(&cluster.master, QuotaPolicy::KIND, None);
            policies.put(QuotaPolicy::NAME, &json!({"spec": QuotaPolicy { enforce }})).await?;
            enforce
        }
        None => Api::master(&cluster.master).get::<QuotaUse>("/usage/quotas").await?.enforced,
    };
    match enforces {
        true => outln!("quotas are enforced: agents end tasks that use more than they may"),
        false => outln!("quotas aren't enforced on use: `meros status` only warns"),
    }
    Ok(())
}

async fn update(
    cluster: &Cluster,
    role: &str,
    guarantee: &Amounts,
    limit: &Amounts,
    force: bool,
) -> Result<Value, Failure> {
    let scalars = |amounts: &Amounts| -> Value {
        amounts.iter().map(|(name, amount)| (name.clone(), json!({ "value": amount }))).collect()
    };
    let config = json!({
        "role": role, "guarantees": scalars(guarantee), "limits": scalars(limit),
    });
    let update = json!({ "force": force, "quota_configs": [config] });
    let call = json!({ "type": "UPDATE_QUOTA", "update_quota": update });
    Api::master(&cluster.master).call(Method::POST, "/api/v1", Some(&call)).await
}

async fn list(listing: &Listing) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    if listing.format.is_data() {
        listing.format.print(&master.get::<Value>("/quota").await?);
        return Ok(());
    }
    let mut table = Table::new(&["ROLE", "GUARANTEE", "LIMIT", "CONSUMED"]);
    for OfRole { quota } in master.get::<Roles>("/roles").await?.roles {
        if !quota.guarantee.is_empty() || !quota.limit.is_empty() {
            let cells = [&quota.guarantee, &quota.limit, &quota.consumed].map(text);
            table.row([quota.role].into_iter().chain(cells).collect());
        }
    }
    table.print("no quotas; set one with `meros quota set ROLE --guarantee cpus:4`");
    Ok(())
}

/// `cpus:4;mem:128`
pub fn text(amounts: &Amounts) -> String {
    let one = |(name, amount): (&String, &f64)| format!("{name}:{}", number(*amount));
    amounts.iter().map(one).collect::<Vec<_>>().join(";")
}

fn amounts(text: &str) -> Result<Amounts, String> {
    let text = &meros_draft::units::resources(text)?;
    let parsed = Resources::parse(text, &Role::star()).map_err(|error| error.to_string())?;
    if let Some(other) = parsed.iter().find(|one| one.as_scalar().is_none()) {
        return Err(format!("'{}' is not an amount", other.name()));
    }
    // Resources drop amounts of zero, but a limit of zero differs from none.
    let named = text.split(';').filter_map(|part| part.split_once(':'));
    let zeros = named.filter(|(_, amount)| amount.trim().parse() == Ok(0.0));
    let mut amounts: Amounts = zeros.map(|(name, _)| (name.trim().to_owned(), 0.0)).collect();
    amounts.extend(
        parsed.quantities().iter().map(|(name, amount)| (name.to_string(), amount.as_f64())),
    );
    Ok(amounts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_changes_only_the_amounts_that_it_names() {
        for (option, after) in [
            (None, "cpus:8;mem:2048"),
            (Some("cpus:16"), "cpus:16;mem:2048"),
            (Some("gpus:0"), "cpus:8;gpus:0;mem:2048"),
            (Some("mem:none"), "cpus:8"),
            (Some("cpus:none; disk:1g"), "disk:1024;mem:2048"),
            (Some(""), ""),
        ] {
            let changes = option.map(|text| AmountChanges::parse(text).expect("it is valid"));
            let before = amounts("cpus:8;mem:2g").expect("they are valid");
            assert_eq!(text(&AmountChanges::apply(changes, before)), after, "{option:?}");
        }
    }

    #[test]
    fn amounts_are_written_as_resources_are() {
        for (given, read) in [
            ("cpus:4;mem:128.5", Ok("cpus:4;mem:128.5")),
            ("mem:1g;disk:0m", Ok("disk:0;mem:1024")),
            ("", Ok("")),
            ("gpus:0;mem:1", Ok("gpus:0;mem:1")),
            ("ports:[1-2]", Err("'ports' is not an amount")),
        ] {
            let found = amounts(given).map(|amounts| text(&amounts));
            assert_eq!(found.as_deref().map_err(String::as_str), read, "{given}");
        }
        assert!(amounts("cpus").is_err());
    }
}
