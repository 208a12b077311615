//! A real master and real agents on this host, which a test can kill.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, thread};

use serde_json::Value;
use uuid::Uuid;

use crate::context::Context;

const PATIENCE: Duration = Duration::from_secs(60);
const RESOURCES: &str = "cpus:2;mem:2048;disk:1024;ports:[]";

/// It is open to all users of this host. Its agents are called `agent-0`, `agent-1`, …, and run commands without images.
/// One that is away for 5 seconds is unreachable. All processes and tasks end when it is dropped.
///
/// It runs `MEROS_BINARY`, or else the `meros` of the test's target folder or of the PATH. Its methods block, and panic
/// if something fails.
#[derive(Debug)]
pub struct LocalCluster {
    /// Its only master.
    pub master: Process,
    /// In the order of their names.
    pub agents: Vec<Process>,
    address: String,
    folder: PathBuf,
}

/// A program of the test, which can be killed and started again. It is killed when it is dropped.
#[derive(Debug)]
pub struct Process {
    line: Vec<OsString>,
    master: Option<String>,
    log: PathBuf,
    child: Option<Child>,
}

/// Returns the first result of `check`.
///
/// # Panics
/// There is none within a minute.
pub fn wait_for<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(result) = check() {
            return result;
        }
        assert!(began.elapsed() < PATIENCE, "waited {PATIENCE:?} for {what}");
        thread::sleep(Duration::from_millis(100));
    }
}

#[allow(clippy::missing_panics_doc, reason = "the type says so")]
impl LocalCluster {
    /// With so many agents, each of which has 2 CPUs and 2 GiB.
    pub fn start(agents: usize) -> Self {
        let folder =
            env::temp_dir().join(format!("meros-test-{:08x}", Uuid::new_v4().as_fields().0));
        fs::DirBuilder::new().mode(0o755).create(&folder).expect("the folder is created");
        let patience = ["--agent-ping-timeout", "1secs", "--max-agent-ping-timeouts", "5"];
        let (master, address) = start_role("master", &folder.join("master"), &patience);
        let mut cluster = Self { master, agents: Vec::new(), address, folder };
        (0..agents).for_each(|_| cluster.add_agent(""));
        cluster
    }

    /// For a framework in the test's own process.
    pub fn context(&self) -> Context {
        Context::open(&self.address)
    }

    /// `attributes` is written as `rack:r1;kind:fast`.
    pub fn add_agent(&mut self, attributes: &str) {
        let name = format!("agent-{}", self.agents.len());
        let mut flags = vec!["--master", &self.address, "--hostname", &name];
        flags.extend(["--resources", RESOURCES, "--containerizers", "mesos"]);
        if !attributes.is_empty() {
            flags.extend(["--attributes", attributes]);
        }
        self.agents.push(start_role("agent", &self.folder.join(&name), &flags).0);
        wait_for(&name, || self.agent_names().into_values().find(|it| *it == name));
    }

    /// Starts a program that finds this cluster without any setting.
    pub fn start_program(&self, line: &[&str]) -> Process {
        let log = self.folder.join(format!("{:08x}.log", Uuid::new_v4().as_fields().0));
        Process::new(line.iter().map(Into::into).collect(), Some(self.address.clone()), log)
    }

    /// The output of a command, such as `["why", "pool"]`.
    pub fn meros(&self, arguments: &[&str]) -> String {
        let mut command = command(&binary(), &self.folder, Some(&self.address));
        let done = command.args(arguments).output().expect("meros starts");
        assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8_lossy(&done.stdout).into_owned()
    }

    /// The agent's name for each task with this name that the master knows to run.
    pub fn running(&self, name: &str) -> BTreeMap<String, String> {
        let (tasks, agents) = (self.list("task"), self.agent_names());
        let running = tasks.iter().filter(|it| it["name"] == name && it["state"] == "TASK_RUNNING");
        let placed =
            |it: &Value| Some((text(&it["id"]), agents.get(&text(&it["slave_id"]))?.clone()));
        running.filter_map(placed).collect()
    }

    fn agent_names(&self) -> BTreeMap<String, String> {
        self.list("agent").iter().map(|it| (text(&it["id"]), text(&it["hostname"]))).collect()
    }

    fn list(&self, noun: &str) -> Vec<Value> {
        serde_json::from_str(&self.meros(&[noun, "list", "--json"])).expect("it is a list")
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        self.master.kill();
        for agent in &mut self.agents {
            // Only an agent knows the processes of its tasks.
            agent.kill();
            let _ = agent.command().args(["--recover", "cleanup"]).status();
        }
        if thread::panicking() {
            eprintln!("the cluster's logs are in {}", self.folder.display());
        } else {
            let _ = fs::remove_dir_all(&self.folder);
        }
    }
}

impl Process {
    fn new(line: Vec<OsString>, master: Option<String>, log: PathBuf) -> Self {
        let mut process = Self { line, master, log, child: None };
        process.start();
        process
    }

    /// Starts it again, after killing it if it runs.
    ///
    /// # Panics
    /// It can't be started.
    pub fn start(&mut self) {
        self.kill();
        let started = self.command().spawn();
        self.child = Some(started.unwrap_or_else(|error| panic!("{:?}: {error}", self.line[0])));
    }

    /// With SIGKILL. An agent's tasks keep running.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Both streams of all its runs.
    pub fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    fn command(&self) -> Command {
        let log = || {
            File::options()
                .create(true)
                .append(true)
                .open(&self.log)
                .map_or(Stdio::null(), Stdio::from)
        };
        let mut command =
            command(&self.line[0], &self.log.with_file_name(""), self.master.as_deref());
        command.args(&self.line[1..]).stdin(Stdio::null()).stdout(log()).stderr(log());
        command
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Without the user's own contexts and variables.
fn command(program: &OsStr, folder: &Path, master: Option<&str>) -> Command {
    let others = env::vars_os().filter(|(name, _)| !name.as_encoded_bytes().starts_with(b"MEROS_"));
    let mut command = Command::new(program);
    command.env_clear().envs(others).env("XDG_CONFIG_HOME", folder);
    command.envs(master.map(|address| ("MEROS_MASTER", address)));
    command
}

fn binary() -> OsString {
    // Cargo puts a test into `build/PACKAGE/HASH/out`, below the folder with the programs.
    let beside = || {
        let test = env::current_exe().ok()?;
        let mut candidates = test.ancestors().skip(2).take(4).map(|it| it.join("meros"));
        candidates.find(|it| it.is_file()).map(OsString::from)
    };
    env::var_os("MEROS_BINARY").or_else(beside).unwrap_or("meros".into())
}

/// Also returns its address.
fn start_role(role: &str, folder: &Path, flags: &[&str]) -> (Process, String) {
    let mut line = vec![binary(), role.into(), "--work-dir".into(), folder.into()];
    line.extend(flags.iter().chain(&["--ip", "127.0.0.1", "--port", "0"]).map(Into::into));
    let mut process = Process::new(line, None, folder.with_extension("log"));
    let port = wait_for(role, || {
        let output = process.output();
        let runs = process.child.as_mut().is_some_and(|it| matches!(it.try_wait(), Ok(None)));
        assert!(runs, "the {role} has ended: {output}");
        let rest = output.split_once(" address=127.0.0.1:")?.1;
        Some(rest.split_once(|it: char| !it.is_ascii_digit())?.0.to_owned())
    });
    // It comes back on the same port.
    process.line.pop();
    process.line.push(port.clone().into());
    (process, format!("127.0.0.1:{port}"))
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
