//! `meros master VERB`: lists the masters, and changes the members and the leader.

use std::time::Duration;

use clap::Subcommand;
use meros_api::images::Copies;
use meros_api::masters::{JoinTokens, Master, Masters, MemberOrder, RenewedAuthority, TokenOrder};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::table::Table;
use meros_objects::Spec;
use meros_objects::kinds::pause::Pause;
use meros_sdk::http::Method;
use serde_json::{Value, json};

use super::{host, theft, upgrade};

const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
const CHANGE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Subcommands of `meros master` for a running cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum Order {
    /// List the masters, with the leader and the replication lag
    List(Listing),
    /// Fail unless any one server may go down or lose its disk now
    Check {
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Remove a master from the cluster permanently
    Remove(Which),
    /// Make a master that joined with --observe a voting member
    Promote(Which),
    /// Transfer leadership to another master
    Transfer(Which),
    /// Print the commands by which other hosts join
    Tokens {
        /// Create new tokens, and revoke the old ones. Hosts that have joined stay members
        #[arg(long)]
        change: bool,
        /// Print tokens that expire after this time, such as 1h, and name all masters [default: 24h]
        #[arg(long, value_name = "SPAN", value_parser = meros_proto::spans::parse_typed)]
        ttl: Option<Duration>,
        /// Print tokens that work until the next --change, as for the image of new hosts
        #[arg(long, conflicts_with = "ttl")]
        lasting: bool,
        #[command(flatten)]
        cluster: Cluster,
        #[command(flatten)]
        format: Format,
    },
    /// Replace the certificate authority. Masters and agents renew their certificates automatically
    RenewCa {
        /// Make the old authority's certificates stop working, after a stolen server was removed or a backup was lost
        #[arg(long)]
        stolen: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Resume backups, scheduled jobs, alerts and ACME orders, which a restore or recovery has paused
    Resume {
        #[command(flatten)]
        cluster: Cluster,
    },
}

/// One of the masters.
#[derive(Debug, clap::Args)]
pub(crate) struct Which {
    /// Its address or id, as `meros master list` shows them
    #[arg(value_name = "MASTER")]
    which: String,
    #[command(flatten)]
    confirmation: meros_cli_shared::output::confirmation::Confirmation,
    #[command(flatten)]
    cluster: Cluster,
}

/// Runs a subcommand.
pub(crate) async fn run(order: Order) -> Result<(), Failure> {
    let (removes, promotes) =
        (matches!(order, Order::Remove(_)), matches!(order, Order::Promote(_)));
    let (path, which, done) = match order {
        Order::List(listing) => return list(listing).await,
        Order::Check { cluster } => return check(&Api::master(&cluster.master)).await,
        Order::Remove(which) => ("remove", which, "is removed: stop it, it takes no part any more"),
        Order::Promote(which) => ("promote", which, "has its vote"),
        Order::Transfer(which) => {
            ("transfer", which, "is asked to lead: look with `meros master list`")
        }
        Order::Tokens { change, ttl, lasting, cluster, format } => {
            let order = TokenOrder { change, ttl_seconds: ttl.map(|it| it.as_secs()), lasting };
            return tokens(&order, &cluster, format).await;
        }
        Order::RenewCa { stolen: false, cluster } => return renew_authority(&cluster).await,
        Order::RenewCa { stolen: true, cluster } => {
            let master = Api::master(&cluster.master);
            theft::prepare(&master, &[]).await?;
            return theft::shut_out(&master, &host::read(&master).await?, &[]).await;
        }
        Order::Resume { cluster } => return resume(&cluster).await,
    };
    let Which { which, confirmation, cluster } = which;
    let master = Api::master(&cluster.master);
    let all = master.get::<Masters>("/masters").await?.masters;
    let found = meros_cli_shared::cluster::names::find_to_change(
        ("master", "master list"),
        &which,
        all,
        names_of,
        confirmation,
    )?;
    let (path, body) =
        (format!("/masters/{path}"), json!(MemberOrder { master: found.id.clone() }));
    master.call(Method::POST, &path, Some(&body)).await?;
    if removes {
        wait_until_removed(&master, &found).await?;
    } else if promotes {
        let votes = |all: &Masters| all.masters.iter().any(|it| it.id == found.id && it.votes());
        wait_until(&master, votes).await.ok_or_else(|| {
            Failure::new(format!("master {} has no vote yet", found.address))
                .hint("it gets one once it has caught up with the others")
        })?;
    }
    outln!("master {} {done}", found.address);
    Ok(())
}

/// The state store's group follows the registry's, and may need the removed master's vote for that.
async fn wait_until_removed(api: &Api, removed: &Master) -> Result<(), Failure> {
    let is_done = |all: &Masters| {
        all.masters.iter().all(|it| it.id != removed.id) && !all.leaving.contains(&removed.id)
    };
    wait_until(api, is_done).await.ok_or_else(|| {
        Failure::new(format!("the removal of master {} isn't complete", removed.address))
            .hint("keep it running until `meros master list` no longer shows it")
    })
}

async fn wait_until(api: &Api, holds: impl Fn(&Masters) -> bool) -> Option<()> {
    let waiting = async {
        while !api.get("/masters").await.is_ok_and(|all| holds(&all)) {
            tokio::time::sleep(CHANGE_CHECK_INTERVAL).await;
        }
    };
    tokio::time::timeout(CHANGE_TIMEOUT, waiting).await.ok()
}

/// Removes a master for `meros host remove`, also the leader. `api` reaches the other masters.
pub(super) async fn remove(api: &Api, master: &Master, all: &Masters) -> Result<(), Failure> {
    let order = |id: &str| json!(MemberOrder { master: id.to_owned() });
    let mut successors =
        all.masters.iter().filter(|it| it.id != master.id && it.active && it.votes());
    if let Some(successor) = successors.next().filter(|_| master.leads()) {
        api.call(Method::POST, "/masters/transfer", Some(&order(&successor.id))).await?;
        let is_led_by_other =
            |all: &Masters| all.masters.iter().any(|it| it.leads() && it.id != master.id);
        let transferred = wait_until(api, is_led_by_other).await;
        transferred
            .ok_or_else(|| Failure::new(format!("master {} still leads", master.address)))?;
    }
    api.call(Method::POST, "/masters/remove", Some(&order(&master.id))).await?;
    wait_until_removed(api, master).await
}

async fn resume(cluster: &Cluster) -> Result<(), Failure> {
    let pauses = Objects::new(&cluster.master, Pause::KIND, None);
    if pauses.all().await?.is_empty() {
        outln!("nothing is paused");
    } else {
        pauses.delete(&Pause::key().name).await?;
        outln!("backups, scheduled jobs, alerts and ACME orders are resumed");
    }
    Ok(())
}

/// Shows the master that has this whole name. Returns whether there is one.
pub(crate) async fn show(api: &Api, name: &str, format: Format) -> bool {
    let all = api.get::<Masters>("/masters").await.unwrap_or_default().masters;
    let Some(master) = all.iter().find(|it| names_of(it).contains(&name)) else {
        return false;
    };
    if format.is_data() {
        format.print(&json!(master));
        return true;
    }
    let leader = all.iter().find(|it| it.leads() && it.id != master.id);
    facts::print([
        ("master", master.address.clone()),
        ("id", master.id.clone()),
        ("role", master.role.clone()),
        (
            "state",
            if master.active { "up" } else { "silent: it doesn't answer the leader" }.to_owned(),
        ),
        ("behind", format!("{} entries of the log", master.lag)),
        ("leader", leader.map(|it| it.address.clone()).unwrap_or_default()),
    ]);
    true
}

fn names_of(master: &Master) -> Vec<&str> {
    let host = master.address.rsplit_once(':').map(|(host, _)| host);
    [&*master.id, &*master.address].into_iter().chain(host).collect()
}

async fn renew_authority(cluster: &Cluster) -> Result<(), Failure> {
    let answer: RenewedAuthority =
        Api::master(&cluster.master).post("/masters/renew-ca", None).await?;
    outln!("the cluster has a new authority for certificates: make a backup that knows it");
    if let Some(until) = answer.former_until {
        outln!("hosts that are away now have time to come back until {until}");
    }
    Ok(())
}

async fn tokens(order: &TokenOrder, cluster: &Cluster, format: Format) -> Result<(), Failure> {
    let (api, body) = (Api::master(&cluster.master), json!(order));
    let answer: JoinTokens = api.post("/masters/tokens", Some(&body)).await?;
    if format.is_data() {
        format.print(&json!(answer));
        return Ok(());
    }
    let JoinTokens { master, agent, expires } = answer;
    outln!("On each host that is to join, run one of:\n");
    outln!("    meros master --join {master}\n    meros agent --join {agent}\n");
    if let Some(expires) = expires {
        outln!("The tokens expire at {expires}. Hosts that have joined by then stay members.");
    }
    // The address that this command used may be on loopback.
    let used = api.address();
    let scheme = if used.starts_with("https://") { "https://" } else { "" };
    let address = master
        .rsplit_once('@')
        .map_or(used, |(_, at)| format!("{scheme}{}", at.replace(',', &format!(",{scheme}"))));
    outln!("To run apps, start on any host: meros marathon --master {address}");
    outln!("Each role also needs credentials, or --allow-anonymous.");
    Ok(())
}

async fn check(master: &Api) -> Result<(), Failure> {
    let all: Masters = master.get("/masters").await?;
    upgrade::require_all_masters(&all)?;
    if all.masters.iter().filter(|one| one.votes()).count() < 3 {
        return Err(Failure::new("fewer than three masters have a vote, so each is needed"));
    }
    let Copies { silent_servers, incomplete_servers, .. } = master.get("/images/copies").await?;
    if let Some(server) = silent_servers.iter().chain(&incomplete_servers).next() {
        return Err(Failure::new(format!("the master at {server} doesn't have all images yet"))
            .hint("it fetches them if its disk has room: try again later"));
    }
    outln!("any one server may go down");
    Ok(())
}

async fn list(listing: Listing) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    if listing.format.is_data() {
        listing.format.print(&master.get::<Value>("/masters").await?);
        return Ok(());
    }
    let mut table =
        Table::new(&["MASTER", "ROLE", "STATE", "BEHIND", "ID", "VERSION", "STORE BEHIND"]);
    let Masters { masters: all, leaving, .. } = master.get("/masters").await?;
    let scheme = if master.address().starts_with("https://") { "https://" } else { "" };
    let asked = all.iter().map(|one| Api::master(&format!("{scheme}{}", one.address)));
    let releases = meros_cli_shared::client::api::releases(asked.collect()).await;
    for (one, release) in all.into_iter().zip(releases) {
        let Master { id, address, role, active, lag, store_lag } = one;
        let store_lag = store_lag.map_or("?".to_owned(), |entries| entries.to_string());
        let state = if active { "up" } else { "silent" };
        table.row(vec![address, role, state.to_owned(), lag.to_string(), id, release, store_lag]);
    }
    table.print("there are no masters");
    for id in leaving {
        outln!("master {id} is being removed: the state store still counts its vote");
    }
    Ok(())
}
