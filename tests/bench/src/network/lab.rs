//! A master, Marathon and real agents with the cluster network, each agent on a host of its own.

use anyhow::Context;
use meros_sdk::http::Method;
use serde_json::{Value, json};

use super::hosts::{HUB, Node};
use crate::cluster::{Cluster, Place};
use crate::deploy::Marathon;
use crate::requests::Caller;
use crate::role::Role;

const AGENT_PORT: u16 = 5051;

/// Agents are dropped first.
pub(super) struct Lab {
    agents: Vec<(Role, Node)>,
    pub(super) marathon: Marathon,
    pub(super) master: Caller,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tunnel {
    WireGuard,
    Vxlan,
}

impl Lab {
    pub(super) async fn start(place: &Place, tunnel: Tunnel, hosts: usize) -> anyhow::Result<Self> {
        let cluster = place.master_with(&["--ip", "0.0.0.0", "--allow-anonymous"]).await?;
        let master = Caller::new(format!("http://{}", cluster.address), None);
        let mut lab =
            Self { agents: Vec::new(), marathon: Marathon::start(cluster).await?, master };
        let is_encrypted = tunnel == Tunnel::WireGuard;
        let pool = json!({"cidr": "10.64.0.0/11", "subnetLength": 25, "encrypted": is_encrypted});
        lab.put("network-pools/main", pool).await?;
        for _ in 0..hosts {
            lab.add_agent(place).await?;
        }
        Ok(lab)
    }

    pub(super) fn cluster(&self) -> &Cluster {
        &self.marathon.cluster
    }

    /// Returns once it is registered.
    pub(super) async fn add_agent(&mut self, place: &Place) -> anyhow::Result<()> {
        let (host, cluster) = (Node::new_host()?, self.cluster());
        let before = cluster.metric("master/slaves_connected").await?;
        let line = format!(
            "agent --master={HUB}:{} --ip={address} --hostname={address} --port={AGENT_PORT} \
             --allow-anonymous --cluster-network --no-cgroups --resources=cpus:20;mem:8000",
            cluster.address.port(),
            address = host.address,
        );
        let work_dir = cluster.dir.path().join(host.address.to_string());
        let work_dir = format!("--work-dir={}", work_dir.display());
        let arguments = Vec::from_iter(line.split(' ').chain([&*work_dir]));
        let agent = host.namespace.enter(|| Role::start(place.binary(), &arguments))?;
        self.agents.push((agent.stopped_in_order(), host));
        self.cluster().until_agents(before as u32 + 1).await
    }

    pub(super) async fn put(&self, object: &str, spec: Value) -> anyhow::Result<()> {
        let (path, body) = (format!("/objects/{object}"), json!({"spec": spec}));
        self.master.call(Method::PUT, &path, &body).await.map(drop)
    }

    /// A container without an image that only waits.
    pub(super) fn app(&self, id: &str, host: usize, network: &str) -> Value {
        json!({
            "id": id, "args": ["sleep", "86400"], "cpus": 0.01, "mem": 32, "taskKillGracePeriodSeconds": 0,
            "constraints": [["hostname", "IS", self.agents[host].1.address.to_string()]],
            "container": {"type": "MESOS"}, "networks": [{"mode": "container", "name": network}],
        })
    }

    /// Creates the network too.
    pub(super) async fn run(&self, id: &str, host: usize, network: &str) -> anyhow::Result<Node> {
        self.put(&format!("networks/{network}"), json!({})).await?;
        self.marathon.deploy("apps", &[self.app(id, host, network)]).await?;
        let agent = format!("http://{}:{AGENT_PORT}", self.agents[host].1.address);
        let all = Caller::new(agent, None).call(Method::GET, "/containers", &Value::Null).await?;
        let all: Vec<Value> = serde_json::from_slice(&all)?;
        let prefix = format!("{id}.");
        let is_own =
            |it: &&Value| it["executor_id"].as_str().is_some_and(|it| it.starts_with(&prefix));
        let pid = all.iter().find(is_own).and_then(|it| it["status"]["executor_pid"].as_u64());
        Node::of_process(pid.with_context(|| format!("find the process of {id}"))?)
    }

    /// A client and a server in the network `front`, on the first two hosts.
    pub(super) async fn pair(&self) -> anyhow::Result<[Node; 2]> {
        Ok([self.run("client", 0, "front").await?, self.run("server", 1, "front").await?])
    }
}
