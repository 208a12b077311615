//! One master or three, which can be stopped and restarted.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use meros_sdk::http::{HttpClient, Method};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::cluster::free_address;
use crate::role::Role;

const PATIENCE: Duration = Duration::from_secs(60);
const AGAIN: Duration = Duration::from_millis(20);

/// The masters of a cluster.
#[derive(Debug)]
pub(crate) struct Masters {
    binary: PathBuf,
    dir: PathBuf,
    all: Vec<Master>,
    /// The token with which agents join; `None`: agents need none.
    for_agents: Option<String>,
    /// The header `Authorization` of the cluster's admin, with `--access cluster`.
    pub(crate) admin: Option<String>,
}

#[derive(Debug)]
struct Master {
    role: Role,
    address: SocketAddr,
    arguments: Vec<String>,
}

impl Masters {
    /// Starts one master with these additional flags. Its files are below `dir`.
    pub(crate) fn start(binary: &Path, dir: &Path, flags: &[&str]) -> anyhow::Result<Self> {
        let (binary, dir) = (binary.to_owned(), dir.to_owned());
        let mut masters = Self { binary, dir, all: Vec::new(), for_agents: None, admin: None };
        masters.add(flags)?;
        Ok(masters)
    }

    fn add(&mut self, flags: &[&str]) -> anyhow::Result<()> {
        let address = free_address()?;
        let work_dir = self.dir.join(format!("master-{}", self.all.len()));
        let (port, work_dir) = (address.port().to_string(), work_dir.display().to_string());
        let own = ["master", "--port", &port, "--work-dir", &work_dir];
        let mut arguments = [&own[..], flags].concat();
        if !flags.contains(&"--ip") {
            arguments.extend(["--ip", "127.0.0.1"]);
        }
        let role = Role::start(&self.binary, &arguments)?;
        let arguments = arguments.into_iter().map(str::to_owned).collect();
        self.all.push(Master { role, address, arguments });
        Ok(())
    }

    /// Lets two more masters join, and waits until all have a vote.
    pub(crate) async fn invite_two(&mut self, http: &HttpClient) -> anyhow::Result<()> {
        let invitation = self.invite(http).await?;
        let access: &[&str] = if self.admin.is_some() { &["--access", "cluster"] } else { &[] };
        for _ in 0..2 {
            self.add(&[&["--join", &invitation], access].concat())?;
        }
        self.until_whole(http).await
    }

    /// Gets the tokens with which hosts join. Returns that of servers.
    pub(crate) async fn invite(&mut self, http: &HttpClient) -> anyhow::Result<String> {
        let url = format!("http://{}/masters/tokens", self.first());
        let answer = http.request(Method::POST, &url, &self.headers(), "{}").await?;
        let tokens: Value = serde_json::from_slice(&answer.body).context("read the tokens")?;
        let token = |party: &str| tokens[party].as_str().map(str::to_owned).context("a token");
        self.for_agents = Some(token("agent")?);
        token("master")
    }

    /// What a request of the cluster's admin needs.
    pub(crate) fn headers(&self) -> Vec<(&str, &str)> {
        self.admin.iter().map(|it| ("Authorization", it.as_str())).collect()
    }

    /// A file in the first one's work directory.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.dir.join("master-0").join(name)
    }

    /// The address of the first one.
    pub(crate) fn first(&self) -> SocketAddr {
        self.all[0].address
    }

    /// All addresses.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.all.iter().map(|master| master.address.to_string()).collect()
    }

    /// The process of a single master.
    pub(crate) fn only(&self) -> &Role {
        &self.all[0].role
    }

    /// The flag for agents that selects these masters, and its value.
    pub(crate) fn for_agents(&self) -> [String; 2] {
        match &self.for_agents {
            Some(invitation) => ["--join".to_owned(), invitation.clone()],
            None => ["--master".to_owned(), self.first().to_string()],
        }
    }

    /// Kills the master at `address`, or stops it gracefully.
    pub(crate) fn lose(&mut self, address: SocketAddr, in_order: bool) -> anyhow::Result<()> {
        let lost = self.all.iter_mut().find(|master| master.address == address);
        lost.context("it is one of them")?.role.end(in_order);
        Ok(())
    }

    /// Restarts the lost master, and waits until the cluster has recovered.
    pub(crate) async fn restore(
        &mut self,
        address: SocketAddr,
        http: &HttpClient,
    ) -> anyhow::Result<()> {
        let lost = self.all.iter_mut().find(|master| master.address == address);
        let lost = lost.context("it is one of them")?;
        let arguments: Vec<&str> = lost.arguments.iter().map(String::as_str).collect();
        // Its port and work directory are locked until then.
        lost.role.until_ended();
        lost.role = Role::start(&self.binary, &arguments)?;
        self.until_whole(http).await
    }

    /// The leader and its term.
    pub(crate) async fn leader(&self, http: &HttpClient) -> anyhow::Result<(SocketAddr, u64)> {
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline {
            for master in &self.all {
                let Ok(known) = self.known(http, master.address).await else { continue };
                let leads = |it: &&Value| it["role"] == "leader";
                let all = known["masters"].as_array().map(Vec::as_slice).unwrap_or_default();
                if let (Some(leader), Some(term)) = (all.iter().find(leads), known["term"].as_u64())
                {
                    let address = leader["address"].as_str().context("it has an address")?;
                    return Ok((address.parse()?, term));
                }
            }
            sleep(AGAIN).await;
        }
        bail!("no master came to lead")
    }

    async fn until_whole(&self, http: &HttpClient) -> anyhow::Result<()> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let (leader, _) = self.leader(http).await?;
            let known = self.known(http, leader).await.unwrap_or_default();
            let all = known["masters"].as_array().map(Vec::as_slice).unwrap_or_default();
            let is_there = |it: &&Value| {
                it["role"] != "observer" && it["active"] == true && it["lag"].as_u64() < Some(10)
            };
            if all.iter().filter(is_there).count() == self.all.len() {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "the masters didn't come together: {known}");
            sleep(AGAIN).await;
        }
    }

    /// A master's list of all masters, if it leads.
    async fn known(&self, http: &HttpClient, master: SocketAddr) -> anyhow::Result<Value> {
        let url = format!("http://{master}/masters");
        let answer = http.request(Method::GET, &url, &self.headers(), "").await?;
        ensure!(answer.status.is_success(), "it doesn't lead");
        Ok(serde_json::from_slice(&answer.body)?)
    }
}
