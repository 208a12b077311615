//! Simulated agents with members. The benchmark has each one's stream to the leader, as a real agent would.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use meros_proto::networks::networks_client::NetworksClient;
use meros_proto::networks::{Member, Report, Tunnel, Update};
use meros_runtime::tls::connect::MasterConnector;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;

use super::lab::Lab;
use crate::role::Role;

const STREAMS_OF_A_CONNECTION: usize = 50;
/// No host has a route to these.
const FIRST_TUNNEL: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);

pub(super) struct Crowd {
    pub(super) hosts: Vec<Simulated>,
    _agents: Role,
}

pub(super) struct Simulated {
    pub(super) network: String,
    /// Those with any content.
    updates: Arc<AtomicU32>,
    reading: JoinHandle<()>,
}

impl Crowd {
    /// Each host has so many members of the app `/crowd-N`, in the network that `network_of(N)` names.
    pub(super) async fn gather(
        lab: &Lab,
        (hosts, members): (u32, u32),
        network_of: impl Fn(usize) -> String,
    ) -> anyhow::Result<Self> {
        let (cluster, before) = (lab.cluster(), agent_ids(lab).await?);
        let flags =
            ["--simulate", &hosts.to_string(), "--resources", "cpus:0;mem:0;disk:0;ports:[]"];
        let _agents = cluster.start_agents(&flags)?;
        cluster.until_agents(hosts + u32::try_from(before.len())?).await?;
        let ids = Vec::from_iter(&agent_ids(lab).await? - &before);
        for network in BTreeSet::from_iter((0..ids.len()).map(&network_of)) {
            lab.put(&format!("networks/{network}"), json!({})).await?;
        }
        let (master, mut channels) = (cluster.address.to_string(), Vec::new());
        for _ in ids.chunks(STREAMS_OF_A_CONNECTION) {
            let channel =
                MasterConnector::Plaintext.connect(&master, Duration::from_secs(30)).await;
            channels.push(channel.map_err(anyhow::Error::msg)?);
        }
        let joining = ids.into_iter().enumerate().map(|(number, id)| {
            let channel = channels[number / STREAMS_OF_A_CONNECTION].clone();
            Simulated::join(channel, (number, id), network_of(number), members)
        });
        Ok(Self { hosts: stream::iter(joining).buffered(64).try_collect().await?, _agents })
    }

    /// Waits until the leader has nothing more to send.
    pub(super) async fn settle(&self) -> anyhow::Result<()> {
        let mut last = None;
        loop {
            let now = Some(self.hosts.iter().map(Simulated::updates).sum::<u32>());
            if std::mem::replace(&mut last, now) == now {
                ensure!(
                    !self.hosts.iter().any(|it| it.reading.is_finished()),
                    "a stream has ended"
                );
                return Ok(());
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}

impl Simulated {
    pub(super) fn updates(&self) -> u32 {
        self.updates.load(Ordering::Relaxed)
    }

    async fn join(
        channel: Channel,
        (number, host): (usize, String),
        network: String,
        members: u32,
    ) -> anyhow::Result<Self> {
        let (reports, queued) = mpsc::unbounded_channel();
        let address = FIRST_TUNNEL.to_bits() + u32::try_from(number)?;
        let public_key = address.to_be_bytes().repeat(8).into();
        let tunnel = Some(Tunnel { address, port: 51_871, public_key, relays: false });
        let first = Report { sequence: 1, host, reset: true, tunnel, ..Report::default() };
        reports.send(Report { subnets_wanted: 1, ..first })?;
        let mut client = NetworksClient::new(channel).max_decoding_message_size(64 << 20);
        let mut stream = client.join(UnboundedReceiverStream::new(queued)).await?.into_inner();
        let subnet = loop {
            let update = stream.message().await?.context("the stream ended")?;
            if let Some(subnet) = update.assignment.and_then(|mut it| it.subnets.pop()) {
                break subnet;
            }
        };
        let member = |index: u32| Member {
            address: subnet.address + 2 + index,
            namespace: "default".to_owned(),
            networks: vec![format!("default/{network}")],
            app: format!("/crowd-{number}"),
            task: format!("crowd-{number}.{index}"),
            names: vec![format!("crowd-{number}")],
            ready: true,
            ..Member::default()
        };
        let members = (0..members).map(member).collect();
        reports.send(Report { sequence: 2, members, subnets_wanted: 1, ..Report::default() })?;
        loop {
            let update = stream.message().await?.context("the stream ended")?;
            ensure!(update.refusals.is_empty(), "{:?}", update.refusals.first());
            if update.acknowledged == 2 {
                break;
            }
        }
        let updates = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&updates);
        let reading = tokio::spawn(async move {
            let _open = reports;
            while let Ok(Some(update)) = stream.message().await {
                let has_content = Update { acknowledged: 0, ..update } != Update::default();
                counter.fetch_add(has_content.into(), Ordering::Relaxed);
            }
        });
        Ok(Self { network, updates, reading })
    }
}

impl Drop for Simulated {
    fn drop(&mut self) {
        self.reading.abort();
    }
}

/// A large cluster for the members of `front`: a rule for each port lets them reach an app of the crowd, whose
/// hosts have a network each. The first two hosts thus have all addresses and rules in their kernels.
pub(super) async fn with_rules(lab: &Lab, addresses: u32, rules: u16) -> anyhow::Result<Crowd> {
    const MEMBERS: u32 = 50;
    let hosts = (addresses / MEMBERS).min(rules.into());
    let crowd = Crowd::gather(lab, (hosts, addresses / hosts), |it| format!("crowd-{it}")).await?;
    for port in 1..=rules {
        let app = format!("/crowd-{}", u32::from(port) % hosts);
        let rule = json!({"effect": "allow", "from": {"networks": ["front"]}, "to": {"apps": [app]}, "ports": [port.to_string()]});
        lab.put(&format!("network-rules/crowd-{port}"), rule).await?;
    }
    crowd.settle().await?;
    Ok(crowd)
}

async fn agent_ids(lab: &Lab) -> anyhow::Result<BTreeSet<String>> {
    let shown: Value = serde_json::from_slice(&lab.cluster().get("/slaves").await?)?;
    let agents = shown["slaves"].as_array().context("a list of agents")?;
    Ok(agents.iter().filter_map(|it| Some(it["id"].as_str()?.to_owned())).collect())
}
