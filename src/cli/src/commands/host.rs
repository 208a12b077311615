//! `meros host VERB`: a host as a whole, with all its roles.

use std::time::{Duration, Instant};

use clap::builder::BoolishValueParser;
use meros_api::hosts::{Host, Hosts};
use meros_api::masters::{Master, Masters};
use meros_cli_objects::{context, volume};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::{Agent, Agents, naming};
use meros_cli_shared::cluster::names;
use meros_cli_shared::cluster::which::Which;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use meros_objects::Spec;
use meros_objects::kinds::host_policy::HostPolicy;
use meros_sdk::http::Method;
use serde_json::json;

use super::{agent, masters, theft};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Verb {
    /// List the hosts with their roles, releases, certificates, clocks and pressure
    List {
        #[command(flatten)]
        quiet: Quiet,
        #[command(flatten)]
        listing: Listing,
    },
    /// Remove a host for good, alive or dead: its agent, its master and its tokens
    Remove(Removal),
    /// Set whether dead hosts are replaced early, which is the default
    ReplaceDead {
        #[arg(value_name = "on|off", action = clap::ArgAction::Set, value_parser = BoolishValueParser::new(), hide_possible_values = true)]
        is_on: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Removal {
    /// Its name or address, as `meros host list` shows them
    host: String,
    /// First move its tasks and named volumes to other hosts
    #[arg(long)]
    drain: bool,
    /// Somebody else has its disk: also replace the cluster's authority, join tokens and key of secrets
    #[arg(long, conflicts_with = "drain")]
    stolen: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    cluster: Cluster,
}

pub(crate) async fn run(verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::List { quiet, listing } => list(quiet, &listing).await,
        Verb::Remove(removal) => remove(removal).await,
        Verb::ReplaceDead { is_on, cluster } => {
            let policy = json!({"spec": HostPolicy { replace_dead: is_on }});
            Objects::new(&cluster.master, HostPolicy::KIND, None)
                .put(HostPolicy::NAME, &policy)
                .await?;
            outln!("dead hosts are {}", if is_on { "replaced early" } else { "waited for" });
            Ok(())
        }
    }
}

pub(crate) async fn read(master: &Api) -> Result<Vec<Host>, Failure> {
    Ok(master.get::<Hosts>("/hosts").await?.hosts)
}

async fn list(quiet: Quiet, listing: &Listing) -> Result<(), Failure> {
    let hosts = read(&Api::master(&listing.cluster.master)).await?;
    if listing.format.is_data() {
        listing.format.print(&json!(hosts));
        return Ok(());
    }
    let mut table = Table::new(&[
        "HOST",
        "ADDRESS",
        "STATE",
        "ROLES",
        "VERSION",
        "CERTIFICATE UNTIL",
        "CLOCK",
        "PRESSURE",
    ]);
    for host in hosts {
        let cells = [
            host.name,
            host.address,
            host.state,
            host.roles.join(","),
            host.versions.join(","),
            format!("{:.10}", host.certificate_expires.unwrap_or_default()),
            host.clock_skew_seconds.map(|skew| format!("{skew:+}s")).unwrap_or_default(),
            host.pressure.unwrap_or_default(),
        ];
        table.row(cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { cell }).into());
    }
    table.print_unless(quiet, "there are no hosts");
    Ok(())
}

/// All checks come before the first removal. The host stays listed until its last part is gone, so this can be repeated.
async fn remove(
    Removal { host, drain, stolen, confirmation, cluster }: Removal,
) -> Result<(), Failure> {
    let master = Api::master(&cluster.master);
    let known = read(&master).await?;
    let host =
        names::find_to_change(("host", "host list"), &host, known.clone(), names_of, confirmation)?;
    let all: Masters = master.get("/masters").await?;
    let (own, others): (Vec<_>, Vec<_>) =
        all.masters.iter().partition(|it| host.masters.contains(&it.id));
    own.iter().try_for_each(|own| check_others(own, &others, &all))?;
    for agent in
        agents_of(&master, &host).await?.iter().filter(|it| drain && !it.address().is_empty())
    {
        agent::drain::evacuate(Which::new(agent.id.clone(), confirmation, cluster.clone())).await?;
    }
    let agents = agents_of(&master, &host).await?;
    for agent in &agents {
        let volumes = volume::on_agent(&master, &agent.id).await.join(", ");
        if !volumes.is_empty() {
            let hint = "--drain moves them first, if the host runs; --yes confirms";
            confirmation
                .require(&format!("this gives up the volumes {volumes}"))
                .map_err(|it| it.hint(hint))?;
        }
        agent::confirm_removal(&master, agent, "--drain", confirmation).await?;
    }
    if stolen {
        theft::prepare(&master, &host.tokens).await?;
    }

    for agent in &agents {
        master.operator_call("mark_agent_gone", naming(agent)).await?;
        outln!("agent {} is gone", agent.id);
    }
    // This command may have been given only the master that it removes.
    let master = if own.is_empty() { master } else { api_of(&others, &master) };
    for own in &own {
        masters::remove(&master, own, &all).await?;
        outln!("master {} is removed", own.address);
    }
    // The administrator's token last: this command may be using it.
    for token in host.tokens.iter().rev() {
        master.call(Method::DELETE, &format!("/objects/tokens/{token}?force=true"), None).await?;
        outln!("token {token} is revoked");
    }
    let [removed, left] =
        [&own, &others].map(|all| Vec::from_iter(all.iter().map(|it| it.address.clone())));
    if stolen {
        let done = theft::shut_out(&master, &known, &removed).await;
        return done.map_err(|it| {
            it.or_hint("the host is removed; `meros master renew-ca --stolen` does the rest")
        });
    }
    // A removed master that still runs would delay each command.
    for name in context::follow_masters(&left, &removed, None)? {
        outln!("context {} no longer names that master", escape(&name));
    }
    if !host.is_up() && host.roles.iter().any(|it| it == "gateway") {
        wait_until_unlisted(&master, &host).await;
    }
    outln!(
        "host {} is removed; if it runs, `meros leave --force` there ends its tasks and deletes its data, but refuses while it has volumes",
        escape(&host.name)
    );
    if host.is_up() && host.roles.iter().any(|it| it == "gateway") {
        outln!(
            "until then its gateway is listed, but has no tunnel to apps: take its address out of DNS"
        );
    }
    if !own.is_empty() {
        outln!(
            "its disk has the key of the cluster's authority: if others can get at it, run `meros master renew-ca --stolen`"
        );
    }
    if host.tokens.iter().any(|it| it.starts_with("admin-")) {
        outln!("its context no longer works: `sudo meros init` on another server stores a new one");
    }
    Ok(())
}

/// The leader drops a gateway only after some silence. The host's token may have been this command's, so a failure ends it.
async fn wait_until_unlisted(master: &Api, host: &Host) {
    const WAIT_MAX: Duration = Duration::from_secs(20);
    let began = Instant::now();
    let is_listed =
        |all: Vec<Host>| all.iter().any(|it| [&host.name, &host.address].contains(&&it.name));
    while began.elapsed() < WAIT_MAX && read(master).await.is_ok_and(is_listed) {
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

fn check_others(own: &Master, others: &[&Master], all: &Masters) -> Result<(), Failure> {
    if !others.iter().any(|it| it.votes()) {
        return Err(Failure::new("this is the last server").hint("join another one first"));
    }
    match all.missed_without(&own.address).join(" and ") {
        missed if missed.is_empty() => Ok(()),
        missed => {
            Err(Failure::new(format!("the other servers would have no majority without {missed}"))
                .hint("start what is down, or remove that first"))
        }
    }
}

async fn agents_of(master: &Api, host: &Host) -> Result<Vec<Agent>, Failure> {
    let mut all = Agents::all(master).await?;
    all.retain(|agent| host.agents.contains(&agent.id));
    Ok(all)
}

fn api_of(masters: &[&Master], like: &Api) -> Api {
    let scheme = if like.address().starts_with("https://") { "https://" } else { "" };
    let addresses =
        masters.iter().filter(|it| it.active).map(|it| format!("{scheme}{}", it.address));
    Api::master(&Vec::from_iter(addresses).join(","))
}

fn names_of(host: &Host) -> Vec<&str> {
    [&*host.name, &*host.address].into_iter().filter(|name| !name.is_empty()).collect()
}
