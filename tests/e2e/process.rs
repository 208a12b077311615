//! A process of the binary under test. Its output is captured, and it is ended when dropped.

use std::io::Read;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use meros_test_kit::{PATIENCE, until, until_within};
use rustix::process::{Pid, Signal, kill_process};

use crate::home::Home;

/// How long a dropped process may take to stop gracefully before it is killed.
const ENDS_WITHIN: Duration = Duration::from_secs(8);

/// A started process.
///
/// It is in the tests' process group, so that Ctrl-C ends it too.
pub(crate) struct Process {
    line: String,
    child: Child,
    stdout: Captured,
    stderr: Captured,
    /// How long [`ended`](Self::ended) waits.
    pub(crate) patience: Duration,
}

/// How a process ended.
#[derive(Debug)]
pub(crate) struct Ended {
    /// `None`: it was ended by a signal.
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Process {
    /// Starts `meros` with these arguments.
    pub(crate) fn start(home: &Home, arguments: &[&str]) -> Self {
        Self::start_with(home, arguments, &[])
    }

    /// Starts `meros` with these arguments and variables. `MEROS_*` variables of the tests' own
    /// environment are removed.
    pub(crate) fn start_with(home: &Home, arguments: &[&str], variables: &[(&str, &str)]) -> Self {
        Self::spawn(home, Path::new(env!("CARGO_BIN_EXE_meros")), arguments, variables)
    }

    /// Starts another program instead of the `meros` built for this test.
    pub(crate) fn start_program(home: &Home, program: &Path, arguments: &[&str]) -> Self {
        Self::spawn(home, program, arguments, &[])
    }

    fn spawn(home: &Home, program: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> Self {
        let mut command = Command::new(program);
        for (name, _) in
            std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("MEROS_"))
        {
            command.env_remove(name);
        }
        let mut arguments = Vec::from_iter(arguments.iter().map(ToString::to_string));
        if program.ends_with("meros") {
            add_task_ports(home, &mut arguments, &mut command);
            if arguments.first().is_some_and(|verb| verb == "agent" || verb == "dev") {
                // Ended tasks keep their files, also if the machine's disk is nearly full.
                command.env("MEROS_GC_DISK_HEADROOM", "0");
            }
        }
        command
            .args(&arguments)
            .env("TMPDIR", home.temporary())
            .env("XDG_CONFIG_HOME", home.path())
            // No test asks Docker Hub.
            .env("MEROS_DOCKER_REGISTRY", home.path())
            .envs(variables.iter().copied())
            .current_dir(home.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().expect("the binary was built for this test");
        Self {
            line: format!("{} {}", program.display(), arguments.join(" ")),
            stdout: Captured::start(child.stdout.take().expect("it is piped")),
            stderr: Captured::start(child.stderr.take().expect("it is piped")),
            child,
            patience: PATIENCE,
        }
    }

    /// Runs `meros` with these arguments until it exits.
    pub(crate) async fn run(home: &Home, arguments: &[&str]) -> Ended {
        Self::start(home, arguments).ended().await
    }

    /// Its standard output so far.
    pub(crate) fn stdout(&self) -> String {
        self.stdout.text()
    }

    /// Its standard error so far.
    pub(crate) fn stderr(&self) -> String {
        self.stderr.text()
    }

    /// Waits for a line on standard output with this beginning. Returns the rest of the line.
    pub(crate) async fn says(&mut self, begin: &str) -> String {
        self.find(&format!("a line {begin:?}"), |process| {
            let stdout = process.stdout();
            // The last line may be incomplete.
            let whole = &stdout[..stdout.rfind('\n').unwrap_or(0)];
            whole
                .lines()
                .find_map(|line| line.strip_prefix(begin))
                .map(|rest| rest.trim().to_owned())
        })
        .await
    }

    /// Waits for a line of the log that contains `part`. Returns it.
    pub(crate) async fn logs(&mut self, part: &str) -> String {
        self.find(&format!("a log line with {part:?}"), |process| {
            process.stderr().lines().find(|line| line.contains(part)).map(str::to_owned)
        })
        .await
    }

    /// Waits until a role logs where it listens. The addresses of other masters are in quotes, and may come first.
    pub(crate) async fn own_address(&mut self) -> String {
        self.find("a log line with its address", |process| {
            let log = process.stderr();
            let own = log.split(" address=").skip(1).find(|it| !it.starts_with('"'))?;
            Some(own.split_once(char::is_whitespace)?.0.to_owned())
        })
        .await
    }

    async fn find(&mut self, what: &str, look: impl Fn(&Self) -> Option<String>) -> String {
        let line = self.line.clone();
        until(&format!("{what} of `{line}`"), async || {
            // In this order, because output is complete once the process has ended.
            let ended = self.child.try_wait().expect("it is our child");
            match (look(self), ended) {
                (Some(found), _) => Ok(found),
                (None, None) => Err("none"),
                (None, Some(status)) => panic!("`{line}` ended with {status}, without {what}"),
            }
        })
        .await
    }

    /// Its process id.
    pub(crate) fn pid(&self) -> Pid {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        pid.expect("a child has a pid")
    }

    /// Sends a signal.
    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).expect("a child that was not waited for can be signalled");
    }

    /// Waits until it exits.
    pub(crate) async fn ended(&mut self) -> Ended {
        let line = self.line.clone();
        let status = until_within(self.patience, &format!("the end of `{line}`"), async || {
            self.child.try_wait().expect("it is our child").ok_or("that it runs on")
        })
        .await;
        // The pipe ends with its last writer. Only this process has it, because nothing inherits
        // it.
        until("the end of its output", async || match self.is_read() {
            true => Ok(()),
            false => Err("that somebody holds its pipes"),
        })
        .await;
        Ended { code: status.code(), stdout: self.stdout(), stderr: self.stderr() }
    }

    /// Sends SIGTERM and waits until it exits.
    pub(crate) async fn terminated(&mut self) -> Ended {
        self.signal(Signal::TERM);
        self.ended().await
    }

    /// Sends an agent SIGUSR1, so that it leaves the cluster for good, and waits until it exits.
    pub(crate) async fn left(&mut self) -> Ended {
        self.signal(Signal::USR1);
        self.ended().await
    }

    /// Whether it is an agent.
    pub(crate) fn is_agent(&self) -> bool {
        self.line.split(' ').any(|word| word == "agent")
    }

    fn is_read(&self) -> bool {
        [&self.stdout, &self.stderr].iter().all(|captured| captured.reader.is_finished())
    }

    fn end(&mut self) -> Option<ExitStatus> {
        if let Ok(Some(status)) = self.child.try_wait() {
            return Some(status);
        }
        self.signal(Signal::TERM);
        let began = Instant::now();
        while began.elapsed() < ENDS_WITHIN {
            if let Ok(Some(status)) = self.child.try_wait() {
                return Some(status);
            }
            thread::sleep(Duration::from_millis(20));
        }
        self.signal(Signal::KILL);
        self.child.wait().ok()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let running = matches!(self.child.try_wait(), Ok(None));
        let status = self.end();
        if thread::panicking() {
            let how = status.map_or_else(|| "unknown".to_owned(), |status| status.to_string());
            let when = if running { "at the test's end" } else { "by itself" };
            eprintln!("---- {}\n     ended {when}: {how}", self.line);
            eprintln!("---- its standard output:\n{}", self.stdout());
            eprintln!("---- its standard error:\n{}", self.stderr());
        }
    }
}

/// Gives ports of its own to an agent or `meros dev` that shares the machine's network with other tests, unless the test
/// has named some.
fn add_task_ports(home: &Home, arguments: &mut Vec<String>, command: &mut Command) {
    let place_of = |flag| Some(arguments.iter().position(|word| word == flag)? + 1);
    let value_of = |flag| Some(arguments.get(place_of(flag)?)?.as_str());
    let lease = || {
        let ports = home.ports.for_tasks(value_of("--work-dir").unwrap_or_default());
        format!("{}-{}", ports.start(), ports.end())
    };
    let has_task_ports = place_of("--task-ports").is_some();
    match arguments.first().map(String::as_str) {
        Some("dev") if value_of("--master-port") == Some("0") && !has_task_ports => {
            let ports = lease();
            arguments.splice(1..1, ["--task-ports".to_owned(), ports]);
        }
        Some("agent") if value_of("--ip") == Some("127.0.0.1") => match place_of("--resources") {
            None => drop(command.env("MEROS_RESOURCES", format!("ports:[{}]", lease()))),
            Some(place) if arguments[place].starts_with("cpus:") => {
                if !arguments[place].contains("ports") {
                    let ports = lease();
                    arguments[place] += &format!(";ports:[{ports}]");
                }
            }
            Some(_) => {}
        },
        _ => {}
    }
}

/// The output of a pipe, read by a thread.
struct Captured {
    bytes: Arc<Mutex<Vec<u8>>>,
    reader: JoinHandle<()>,
}

impl Captured {
    fn start(mut pipe: impl Read + Send + 'static) -> Self {
        let bytes = Arc::new(Mutex::new(Vec::new()));
        let kept = Arc::clone(&bytes);
        let reader = thread::spawn(move || {
            let mut piece = [0; 8 << 10];
            while let Ok(length) = pipe.read(&mut piece)
                && length > 0
            {
                kept.lock().expect("nobody panics with it").extend_from_slice(&piece[..length]);
            }
        });
        Self { bytes, reader }
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes.lock().expect("nobody panics with it")).into_owned()
    }
}
