//! Starts simulated agents in as many processes as their connections need.
//!
//! Each agent has its link to the leader, and a stream of endpoints to any master. With standbys it also waits at one
//! of those for a successor.

use rustix::process::{Resource, getrlimit};

use crate::cluster::Cluster;
use crate::role::Role;

/// What a process may open besides the connections of agents.
const OTHER_FILES: u32 = 1_000;
const RESOURCES: &str = "--resources=cpus:32;mem:65536;ports:[31000-32000]";

/// Returns when all are registered, and have all their connections.
pub(super) async fn start(
    cluster: &Cluster,
    wanted: u32,
    has_standbys: bool,
) -> anyhow::Result<Vec<Role>> {
    let limit = getrlimit(Resource::Nofile).maximum.and_then(|it| u32::try_from(it).ok());
    let files = limit.unwrap_or(u32::MAX).saturating_sub(OTHER_FILES);
    // New agents know only the first master, which therefore gets all streams of endpoints.
    let (connections, fit) = (2 + u32::from(has_standbys), files / 2);
    if fit < wanted {
        eprintln!("a master may open {files} connections, which suffice for {fit} agents");
    }
    let count = fit.min(wanted);
    let processes = (count * connections).div_ceil(files.max(1));
    let mut roles = Vec::new();
    for number in 0..processes {
        let name = format!("agents-{number}");
        let share = format!("--simulate={}", (count + number) / processes);
        let flags = [&share, "--simulate-streams", "--hostname", &name, RESOURCES];
        roles.push(cluster.start_agents_in(&name, &flags)?);
    }
    cluster.until_agents(count).await?;
    let are_connected = async |_: &Cluster| {
        let open: usize = roles.iter().map(|it| it.open_files().unwrap_or(0)).sum();
        open >= (count * connections) as usize
    };
    cluster.until("the agents have all their connections", are_connected).await?;
    Ok(roles)
}
