//! `/networks` and `/networks/why`.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Networks {
    pub enabled: bool,
    pub encrypted: bool,
    pub pools: Vec<String>,
    pub hosts: Vec<Host>,
    /// `None` in a summary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub members: Option<Vec<Member>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_agents: Option<bool>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Host {
    pub agent: String,
    pub address: Option<String>,
    pub subnets: Vec<String>,
    pub connected: bool,
    pub mtu: u32,
    pub members: usize,
    pub problems: Vec<String>,
    /// Read it with [`Host::problems_with_tunnels`].
    pub problem_tunnels: Vec<Vec<String>>,
    pub shortage: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Member {
    pub address: String,
    pub agent: String,
    pub namespace: String,
    pub networks: Vec<String>,
    pub app: String,
    pub task: String,
    pub names: Vec<String>,
    pub ready: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Explanation {
    pub allowed: bool,
    pub verdicts: Vec<Verdict>,
    pub problems: Vec<Problem>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Verdict {
    pub from: Party,
    pub to: Party,
    pub allowed: bool,
    pub reason: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub via: Option<Detour>,
}

/// One outside the networks has only an address.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Party {
    pub address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub app: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub networks: Option<Vec<String>>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct Detour {
    pub kind: String,
    pub address: String,
    pub target_port: u16,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Problem {
    pub agent: String,
    pub address: Option<String>,
    pub problem: String,
}

impl Host {
    /// Its address, or else its agent's id.
    pub fn name(&self) -> &str {
        self.address.as_deref().and_then(|it| it.split(':').next()).unwrap_or(&self.agent)
    }

    /// What its agent has reported, each with the addresses of the other hosts' tunnels that it is about.
    pub fn problems_with_tunnels(&self) -> impl Iterator<Item = (&str, Vec<&str>)> {
        self.problems.iter().enumerate().map(|(at, problem)| {
            let tunnels = self.problem_tunnels.get(at).into_iter().flatten();
            (problem.as_str(), tunnels.map(String::as_str).collect())
        })
    }

    /// Its lack of subnets, and what its agent has reported.
    pub fn faults(&self) -> impl Iterator<Item = &str> {
        self.shortage.iter().chain(&self.problems).map(String::as_str)
    }

    /// The same, after its lack of a connection.
    pub fn all_problems(&self) -> impl Iterator<Item = &str> {
        let outage = "the agent isn't connected to the cluster's networks, and learns of no change";
        (!self.connected).then_some(outage).into_iter().chain(self.faults())
    }
}
