//! Clusters for tests: `meros dev`, or separate roles.

use meros_sdk::http::HttpClient;
use meros_test_kit::until;
use rustix::process::Signal;

use crate::home::Home;
use crate::http::{Api, list};
use crate::leftovers::cgroups_of;
use crate::process::{Ended, Process};

/// Warnings that depend on the host and that a healthy cluster may log: limits that can't be
/// enforced here. All processes get the registry of the tests, which only agents read.
const ALLOWED: &[&str] = &[
    "tasks are not limited in ",
    "not running as root",
    "can't create namespaces",
    "MEROS_DOCKER_REGISTRY is ignored",
];

/// A cluster in one process.
pub(crate) struct Dev {
    pub(crate) process: Process,
    pub(crate) master: Api,
    pub(crate) marathon: Api,
    pub(crate) agents: Vec<Api>,
    pub(crate) home: Home,
}

impl Dev {
    /// Starts `meros dev` on free ports, and waits until all roles listen. It has no networks, which
    /// would change the routes of this machine.
    pub(crate) async fn start(arguments: &[&str]) -> Self {
        Self::start_in(Home::new(), arguments).await
    }

    /// The same in a directory that may have been used before.
    pub(crate) async fn start_in(home: Home, arguments: &[&str]) -> Self {
        let ports = ["dev", "--no-networks", "--master-port", "0", "--marathon-port", "0"];
        // Most tests count frameworks and offers.
        let batch: &[&str] =
            if arguments.contains(&"--batch-port") { &[] } else { &["--no-batch"] };
        let mut process = Process::start(&home, &[&ports, batch, arguments].concat());
        let master = Api::at(&process.says("master    ").await);
        let marathon = Api::at(&process.says("marathon  ").await);
        let wanted = arguments.iter().skip_while(|word| **word != "--agents").nth(1);
        let wanted = wanted.map_or(3, |count| count.parse().expect("a number of agents"));
        let mut agents = Vec::new();
        for number in 1..=wanted {
            agents.push(Api::at(&process.says(&format!("agent {number}   ")).await));
        }
        Self { process, master, marathon, agents, home }
    }

    /// Waits until all agents are registered and Marathon is subscribed.
    pub(crate) async fn is_whole(&self) {
        registered(&self.master, self.agents.len()).await;
        subscribed(&self.master).await;
    }

    /// Runs a `meros` command against the cluster.
    pub(crate) async fn verb(&self, arguments: &[&str]) -> Ended {
        let (master, marathon) =
            (self.master.address.to_string(), self.marathon.address.to_string());
        let mut line = arguments.to_vec();
        line.extend(["--master", &master, "--marathon", &marathon]);
        // The default port of the batch framework may be another cluster's.
        Process::start_with(&self.home, &line, &[("MEROS_BATCH", "127.0.0.1:0")]).ended().await
    }

    /// Sends SIGINT, and checks that the cluster stops gracefully, leaves nothing behind and logged
    /// no unexpected warning. Returns the directory, for a second start.
    pub(crate) async fn stop(self) -> Home {
        self.stop_allowing(&[]).await
    }

    /// The same, but the log may contain warnings with these words.
    pub(crate) async fn stop_allowing(mut self, allowed: &[&str]) -> Home {
        let ports = self.agents.iter().map(|agent| agent.address.port());
        let groups = ports.flat_map(|port| cgroups_of(self.home.path(), port)).collect();
        self.process.signal(Signal::INT);
        let ended = self.process.ended().await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
        if let Some((_, with_volumes)) = ended.stdout.split_once("  to delete all:  rm -r ") {
            meros_agent::remove_tree(with_volumes.trim_end().as_ref()).expect("it can be deleted");
        }
        self.home.assert_nothing_left(groups);
        assert_log_is_clean(&ended.stderr, allowed);
        self.home
    }
}

/// One role as a separate process.
pub(crate) struct Role {
    pub(crate) process: Process,
    pub(crate) api: Api,
}

impl Role {
    /// Starts a role on a free port of 127.0.0.1 (unless `arguments` name one), and waits until it
    /// listens.
    pub(crate) async fn start(home: &Home, verb: &str, arguments: &[&str]) -> Self {
        let port = home.ports.next().to_string();
        let mut line = vec![verb, "--ip", "127.0.0.1"];
        if !arguments.contains(&"--port") {
            line.extend(["--port", &port]);
        }
        line.extend(arguments);
        Self::listening(Process::start(home, &line)).await
    }

    /// Waits until a started role listens.
    pub(crate) async fn listening(mut process: Process) -> Self {
        Self { api: Api::at(&process.own_address().await), process }
    }

    /// Ends the role for good, an agent with its tasks. Checks that it stops gracefully and logged
    /// no unexpected warning.
    pub(crate) async fn stop(self) {
        self.stop_allowing(&[]).await;
    }

    /// The same, but the log may contain warnings with these words.
    pub(crate) async fn stop_allowing(mut self, allowed: &[&str]) {
        let ended = match self.process.is_agent() {
            true => self.process.left().await,
            false => self.process.terminated().await,
        };
        assert_eq!(ended.code, Some(0), "{ended:?}");
        assert_log_is_clean(&ended.stderr, allowed);
    }

    /// `host:port`, as an argument.
    pub(crate) fn address(&self) -> String {
        self.api.address.to_string()
    }
}

/// Warnings that roles may log while another role is killed and restarted.
pub(crate) const AWAY: &[&str] =
    &["the agent's link", "lost the master", "can't register with the master", "launcher"];

/// How long tasks are kept without an agent: longer than a restart takes on a busy machine.
pub(crate) const RECOVERY_TIMEOUT: &str = "20secs";

/// A master and agents as separate processes. Tests add what else they need.
pub(crate) struct Roles {
    pub(crate) agents: Vec<Role>,
    pub(crate) master: Role,
    pub(crate) home: Home,
}

impl Roles {
    /// Starts a master and agents, and waits until they are registered.
    pub(crate) async fn start(agents: usize) -> Self {
        let mut roles = Self::with_master(Home::new(), &[]).await;
        for number in 1..=agents {
            let agent = roles.agent(number, &[]).await;
            roles.agents.push(agent);
        }
        registered(&roles.master.api, agents).await;
        roles
    }

    /// Starts only a master, with additional arguments.
    pub(crate) async fn with_master(home: Home, arguments: &[&str]) -> Self {
        let line = ["--work-dir", &home.join("master")];
        let master = Role::start(&home, "master", &[&line, arguments].concat()).await;
        Self { agents: Vec::new(), master, home }
    }

    /// Starts the agent with this number and additional arguments.
    pub(crate) async fn agent(&self, number: usize, arguments: &[&str]) -> Role {
        let (master, work_dir) =
            (self.master.address(), self.home.join(&format!("agent-{number}")));
        let hostname = format!("127.0.0.{number}");
        let mut line = vec!["--master", &master, "--work-dir", &work_dir, "--hostname", &hostname];
        if !arguments.contains(&"--recovery-timeout") {
            line.extend(["--recovery-timeout", RECOVERY_TIMEOUT]);
        }
        if !arguments.contains(&"--resources") {
            line.extend(["--resources", "cpus:4;mem:2048;disk:4096"]);
        }
        line.extend(arguments);
        Role::start(&self.home, "agent", &line).await
    }

    /// Starts a Marathon that stores its state in a file.
    pub(crate) async fn marathon(&self) -> Role {
        self.marathon_with(&["--state", "file"]).await
    }

    /// Starts a Marathon with additional arguments.
    pub(crate) async fn marathon_with(&self, arguments: &[&str]) -> Role {
        let (master, work_dir) = (self.master.address(), self.home.join("marathon"));
        let line = ["--master", &master, "--work-dir", &work_dir, "--hostname", "127.0.0.1"];
        Role::start(&self.home, "marathon", &[&line, arguments].concat()).await
    }

    /// Starts a command against the cluster and this Marathon. `line` is split at spaces.
    pub(crate) fn run(&self, marathon: &str, line: &str) -> Process {
        let master = self.master.address();
        // The default port of the batch framework may be another cluster's.
        let variables = [
            ("MEROS_MASTER", &*master),
            ("MEROS_MARATHON", marathon),
            ("MEROS_BATCH", "127.0.0.1:0"),
        ];
        Process::start_with(&self.home, &Vec::from_iter(line.split(' ')), &variables)
    }

    /// Removes the agents, stops the master, and checks that nothing is left behind.
    pub(crate) async fn stop(self) {
        self.stop_allowing(&[]).await;
    }

    /// The same, but the master's log may contain warnings with these words.
    pub(crate) async fn stop_allowing(self, allowed: &[&str]) {
        let ports = self.agents.iter().map(|agent| agent.api.address.port());
        let groups = ports.flat_map(|port| cgroups_of(self.home.path(), port)).collect();
        for agent in self.agents {
            agent.stop().await;
        }
        self.master.stop_allowing(allowed).await;
        self.home.assert_nothing_left(groups);
    }
}

/// Waits until this number of agents is registered and active.
pub(crate) async fn registered(master: &Api, count: usize) {
    until(&format!("{count} agents"), async || {
        let agents = master.get("/slaves").await;
        let active = list(&agents["slaves"]).iter().filter(|agent| agent["active"] == true);
        if active.count() == count { Ok(()) } else { Err(agents) }
    })
    .await;
}

/// Waits until a framework is subscribed.
pub(crate) async fn subscribed(master: &Api) {
    until("a framework", async || {
        let frameworks = master.get("/frameworks").await;
        let found = list(&frameworks["frameworks"]).iter().any(|one| one["active"] == true);
        if found { Ok(()) } else { Err(frameworks) }
    })
    .await;
}

/// Checks a log for unexpected warnings and errors. Agents that had left the cluster, for example,
/// used to log a lost master.
///
/// # Panics
/// When there are any.
#[track_caller]
pub(crate) fn assert_log_is_clean(log: &str, allowed: &[&str]) {
    let loud = |line: &&str| {
        line.contains(" WARN ") || line.contains(" ERROR ") || line.contains("panicked")
    };
    let expected = |line: &&str| ALLOWED.iter().chain(allowed).any(|words| line.contains(words));
    let unexpected: Vec<&str> = log.lines().filter(loud).filter(|line| !expected(line)).collect();
    assert!(unexpected.is_empty(), "the log holds {unexpected:#?}");
}

/// Whether an address answers HTTP at all.
pub(crate) async fn answers(url: &str) -> bool {
    HttpClient::new().get(url).await.is_ok()
}
