//! Three masters, five agents and two Marathons, each on a host of its own.

use std::path::Path;
use std::time::Duration;

use meros_sdk::http::{HttpClient, Limits};
use meros_test_kit::until;
use serde_json::{Value, json};

use crate::http::list;
use crate::member::Member;
use crate::nemesis::Group;
use crate::network::Network;

const MASTERS: usize = 3;
const AGENTS: usize = 5;
const MARATHONS: usize = 2;

/// Members that can have faults at the same time.
pub(crate) const GROUPS: [Group; 3] = [
    Group { first: 0, count: MASTERS, minority: 1 },
    Group { first: MASTERS, count: AGENTS, minority: 3 },
    Group { first: MASTERS + AGENTS, count: MARATHONS, minority: 1 },
];

/// Short timeouts, so that agents are given up within a run, and return.
const MASTER: [&str; 4] = ["--agent-ping-timeout", "1secs", "--max-agent-ping-timeouts", "4"];
/// Sandboxes are read at the end, also on a disk that was full, so they must not be deleted.
const AGENT: [&str; 4] = [
    "--resources",
    "cpus:4;mem:2048;disk:4096;ports:[21000-22000]",
    "--disk-watch-interval",
    "1days",
];

/// A short timeout for requests to members that may be away.
pub(crate) const REQUEST_TIMEOUT: Limits = Limits {
    connect: Duration::from_secs(1),
    answer: Duration::from_secs(3),
    body: 64 << 20,
    idle: Duration::from_secs(5),
};

/// All members: the masters first, then the agents, then the Marathons.
pub(crate) struct Members {
    pub(crate) all: Vec<Member>,
    /// `HOST:PORT,...` of the masters.
    pub(crate) masters: String,
    client: HttpClient,
}

impl Members {
    /// Starts all members with the commands that the first master prints.
    pub(crate) async fn start(network: &mut Network, folder: &Path) -> Self {
        let first = Member::start(
            folder,
            "master-1",
            network.host(),
            "master",
            &[&["--init"], &MASTER[..]].concat(),
        );
        let (for_masters, for_agents) = (first.token("master").await, first.token("agent").await);
        let mut all = vec![first];
        for number in 2..=MASTERS {
            let line = [&["--join", &for_masters], &MASTER[..]].concat();
            let name = format!("master-{number}");
            all.push(Member::start(folder, &name, network.host(), "master", &line));
        }
        for number in 1..=AGENTS {
            let line = [&["--join", &for_agents], &AGENT[..]].concat();
            let name = format!("agent-{number}");
            all.push(Member::start(folder, &name, network.host(), "agent", &line));
        }
        let masters: Vec<String> = all[..MASTERS].iter().map(|one| one.at(5050)).collect();
        let masters = masters.join(",");
        for number in 1..=MARATHONS {
            let line = ["--master", &masters, "--leader-timeout", "3000"];
            let name = format!("marathon-{number}");
            all.push(Member::start(folder, &name, network.host(), "marathon", &line));
        }
        let members = Self { all, masters, client: HttpClient::with_limits(REQUEST_TIMEOUT) };
        until("a whole cluster", async || members.find_difference().await.map_or(Ok(()), Err))
            .await;
        members
    }

    /// `HOST:PORT` of each Marathon.
    pub(crate) fn marathons(&self) -> Vec<String> {
        self.all[MASTERS + AGENTS..].iter().map(|one| one.at(8080)).collect()
    }

    /// A difference from a healthy cluster.
    pub(crate) async fn find_difference(&self) -> Option<String> {
        let mut leaders = Vec::new();
        for master in &self.all[..MASTERS] {
            let url = format!("http://{}/redirect", master.at(5050));
            match self.client.get(&url).await {
                Ok(answer) => {
                    let leader = answer.headers.get("location").and_then(|it| it.to_str().ok());
                    leaders.push(leader.unwrap_or_default().to_owned());
                }
                Err(error) => return Some(error.to_string()),
            }
        }
        if leaders[0].is_empty() || leaders.iter().any(|one| *one != leaders[0]) {
            return Some(format!("the masters don't agree who leads: {leaders:?}"));
        }
        let masters = self.asked(&leaders[0], "/masters").await;
        let with_vote = list(&masters["masters"]).iter().filter(|one| one["role"] != "observer");
        if with_vote.count() != MASTERS {
            return Some(format!("not all masters have a vote: {masters}"));
        }
        let agents = self.asked(&leaders[0], "/slaves").await;
        let active = list(&agents["slaves"]).iter().filter(|agent| agent["active"] == true).count();
        (active != AGENTS).then(|| format!("{active} agents are active"))
    }

    async fn asked(&self, leader: &str, path: &str) -> Value {
        let answer = self.client.get(&format!("http:{leader}{path}")).await;
        answer.map_or_else(
            |error| json!(error.to_string()),
            |answer| serde_json::from_str(&answer.text()).unwrap_or_else(|_| json!(answer.text())),
        )
    }
}
