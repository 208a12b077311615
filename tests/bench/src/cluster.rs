//! A master and agents of the release binary on loopback, which are ended when dropped.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail};
use meros_sdk::http::{HttpClient, Method};
use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
use serde_json::Value;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use crate::masters::Masters;
use crate::role::Role;

/// How long roles may take to start.
const UP_WITHIN: Duration = Duration::from_secs(120);
/// How often they are checked meanwhile: with thousands of agents a check is expensive.
const AGAIN: Duration = Duration::from_millis(200);

/// The binary and the directory for clusters.
#[derive(Debug)]
pub(crate) struct Place {
    binary: PathBuf,
    dir: TempDir,
}

/// The running roles. They are dropped in this order: agents first.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) agents: Option<Role>,
    pub(crate) masters: Masters,
    /// The address of the leading master.
    pub(crate) address: SocketAddr,
    pub(crate) http: HttpClient,
    binary: PathBuf,
    pub(crate) dir: TempDir,
}

impl Place {
    /// Uses this binary, and directories below `below` or in the default place for temporary files.
    pub(crate) fn new(binary: PathBuf, below: Option<&Path>) -> anyhow::Result<Self> {
        let dir = match below {
            Some(below) => tempfile::tempdir_in(below),
            None => tempfile::tempdir(),
        };
        let dir = dir.context("make a work directory")?;
        // Asks ext4 to spread the directories over the disk. Near thousands of files that the
        // previous run has deleted, creating a file takes ten times as long. Other file systems
        // ignore it.
        if let Ok(folder) = File::open(dir.path())
            && let Ok(flags) = ioctl_getflags(&folder)
        {
            let _ = ioctl_setflags(&folder, flags | IFlags::TOPDIR);
        }
        Ok(Self { binary, dir })
    }

    pub(crate) fn binary(&self) -> &Path {
        &self.binary
    }

    /// Creates a directory that is removed when dropped.
    pub(crate) fn folder(&self) -> anyhow::Result<TempDir> {
        tempfile::tempdir_in(self.dir.path()).context("make a work directory")
    }

    /// Starts a single master.
    pub(crate) async fn master(&self) -> anyhow::Result<Cluster> {
        self.master_with(&[]).await
    }

    /// Starts a cluster with three masters.
    pub(crate) async fn three_masters(&self) -> anyhow::Result<Cluster> {
        let mut cluster = self.master_with(&["--init"]).await?;
        cluster.masters.invite_two(&cluster.http).await?;
        Ok(cluster)
    }

    pub(crate) async fn master_with(&self, flags: &[&str]) -> anyhow::Result<Cluster> {
        let dir = self.folder()?;
        let masters = Masters::start(&self.binary, dir.path(), flags)?;
        let address = masters.first();
        let (http, binary) = (HttpClient::new(), self.binary.clone());
        let cluster = Cluster { agents: None, masters, address, http, binary, dir };
        cluster
            .until("the master answers", async |cluster| cluster.get("/health").await.is_ok())
            .await?;
        Ok(cluster)
    }

    /// Starts a master and a real agent with these additional flags.
    pub(crate) async fn with_agent(&self, flags: &[&str]) -> anyhow::Result<Cluster> {
        let mut cluster = self.master().await?;
        // The launcher exits soon after its agent.
        let own = [&["--recovery-timeout", "1secs"], flags].concat();
        cluster.agents = Some(cluster.start_agents(&own)?.stopped_in_order());
        cluster.until_agents(1).await?;
        Ok(cluster)
    }

    /// Starts a master and simulated agents, each with these resources.
    pub(crate) async fn with_hollow(&self, count: u32, resources: &str) -> anyhow::Result<Cluster> {
        let mut cluster = self.master().await?;
        cluster.add_hollow(count, resources).await?;
        Ok(cluster)
    }
}

impl Cluster {
    /// Adds simulated agents to a master without agents, and waits until all are registered.
    pub(crate) async fn add_hollow(&mut self, count: u32, resources: &str) -> anyhow::Result<()> {
        let count_text = count.to_string();
        let flags = ["--simulate", &count_text, "--resources", resources];
        // Real agents would subscribe, which makes the master derive endpoints. Earlier releases have none.
        let _ = self.get("/services").await;
        self.agents = Some(self.start_agents(&flags)?);
        self.until_agents(count).await
    }

    pub(crate) fn start_agents(&self, flags: &[&str]) -> anyhow::Result<Role> {
        self.start_agents_in("agent", flags)
    }

    /// `folder`: the name of their work directory.
    pub(crate) fn start_agents_in(&self, folder: &str, flags: &[&str]) -> anyhow::Result<Role> {
        let work_dir = self.dir.path().join(folder).display().to_string();
        let way_in = self.masters.for_agents();
        let usual = ["agent", "--ip", "127.0.0.1", "--port", "0", "--work-dir", &work_dir];
        let way_in = [way_in[0].as_str(), way_in[1].as_str()];
        let arguments = [&usual[..], &way_in, flags].concat();
        Role::start(&self.binary, &arguments)
    }

    /// Starts a process of a built-in framework.
    pub(crate) fn start_framework(&self, verb: &str, port: u16) -> anyhow::Result<Role> {
        let work_dir = format!("--work-dir={}", self.dir.path().join(verb).display());
        let (master, port) = (format!("--master={}", self.address), format!("--port={port}"));
        Role::start(&self.binary, &[verb, "--ip=127.0.0.1", &port, &master, &work_dir])
    }

    /// The agents' process.
    pub(crate) fn agents(&mut self) -> anyhow::Result<&mut Role> {
        self.agents.as_mut().context("the cluster has agents")
    }

    pub(crate) async fn until_agents(&self, count: u32) -> anyhow::Result<()> {
        self.until("all agents are registered", async |cluster| {
            let connected = cluster.metric("master/slaves_connected").await;
            connected.is_ok_and(|connected| connected >= f64::from(count))
        })
        .await
    }

    pub(crate) async fn until(
        &self,
        what: &str,
        mut holds: impl AsyncFnMut(&Self) -> bool,
    ) -> anyhow::Result<()> {
        let deadline = Instant::now() + UP_WITHIN;
        while !holds(self).await {
            if Instant::now() > deadline {
                bail!("waited in vain until {what}");
            }
            sleep(AGAIN).await;
        }
        Ok(())
    }

    /// Reads one of the master's metrics.
    pub(crate) async fn metric(&self, name: &str) -> anyhow::Result<f64> {
        let all: Value = serde_json::from_slice(&self.get("/metrics/snapshot").await?)?;
        all[name].as_f64().with_context(|| format!("the master has no {name}"))
    }

    /// Sends the master a GET request.
    pub(crate) async fn get(&self, path: &str) -> anyhow::Result<bytes::Bytes> {
        let url = format!("http://{}{path}", self.address);
        let answer = self.http.request(Method::GET, &url, &self.masters.headers(), "").await?;
        if !answer.status.is_success() {
            bail!("GET {path}: {}", answer.status);
        }
        Ok(answer.body)
    }
}

/// An unused address on loopback.
pub(crate) fn free_address() -> anyhow::Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("find a free port")?;
    listener.local_addr().context("read the port")
}
