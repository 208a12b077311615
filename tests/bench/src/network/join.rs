//! What the agents of a large cluster receive when a real one joins and starts a container.

use super::Flags;
use super::crowd::{Crowd, Simulated};
use super::lab::{Lab, Tunnel};
use crate::cluster::Place;
use crate::report::{Figure, Must, Report};

const HOSTS_OF_A_NETWORK: usize = 50;

pub(super) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let mut lab = Lab::start(place, Tunnel::Vxlan, 0).await?;
    let network_of = |host: usize| format!("team-{}", host / HOSTS_OF_A_NETWORK);
    let (crowd, shared) =
        (Crowd::gather(&lab, (flags.agents, 1), network_of).await?, network_of(0));
    crowd.settle().await?;
    let before = Vec::from_iter(crowd.hosts.iter().map(Simulated::updates));
    lab.add_agent(place).await?;
    lab.run("new", 0, &shared).await?;
    crowd.settle().await?;
    let updated = |is_in_its_network: bool| {
        let hosts = crowd.hosts.iter().zip(&before);
        let updated = hosts.filter(|(host, before)| host.updates() > **before);
        vec![updated.filter(|(host, _)| (host.network == shared) == is_in_its_network).count()
            as f64]
    };
    for (name, is_in_its_network, must) in [
        ("updated_in_its_network", true, Must::AtLeast(HOSTS_OF_A_NETWORK as f64)),
        ("updated_elsewhere", false, Must::AtMost(0.0)),
    ] {
        report.add(Figure { must, ..Figure::alone(name, "agents", updated(is_in_its_network)) });
    }
    Ok(())
}
