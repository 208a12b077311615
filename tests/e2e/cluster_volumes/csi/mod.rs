//! Volumes of CSI drivers, with `driver.py` on Debian's grpcio.

mod apps;
mod faults;
mod resize;
mod tasks;

use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use meros_test_kit::until;
use rustix::process::Signal;

use crate::cluster::{AWAY, Role, Roles};
use crate::http::Api;
use crate::process::Process;
use crate::scheduler::Scheduler;
use crate::secret_tasks::{framework, meros};

const PYTHON: &str = "/usr/bin/python3";

/// A master, and the driver `disk` for some agents.
struct Site {
    driver: Option<Process>,
    roles: Roles,
}

impl Site {
    /// The driver has a node for each of `zones`, with the number of its agent. The first serves the controller too,
    /// which is a second socket for the others. `None`: this machine lacks a package.
    async fn start(zones: &[&str], without: &[&str]) -> Option<Self> {
        let succeeds = |command: &mut Command| command.output().is_ok_and(|it| it.status.success());
        if !succeeds(Command::new(PYTHON).args(["-c", "import grpc, google.protobuf"]))
            || !succeeds(Command::new("protoc").arg("--version"))
        {
            eprintln!("skipped: needs python3-grpcio, python3-protobuf and protobuf-compiler");
            return None;
        }
        let mut site = Self { driver: None, roles: Roles::start(0).await };
        let home = &site.roles.home;
        fs::set_permissions(home.path(), Permissions::from_mode(0o755)).expect("it is ours");
        home.write("csi.proto", include_str!("../../../../plugins/csi/proto/csi.proto"));
        assert!(succeeds(
            Command::new("protoc").args(["--python_out=.", "csi.proto"]).current_dir(home.path())
        ));
        let mut line = vec![home.write("driver.py", include_str!("driver.py"))];
        for (number, zone) in (1..).zip(zones) {
            let socket = |number| format!("{}/csi/disk.sock", site.plugins(number));
            let services = if number == 1 { "Node+Controller" } else { "Node" };
            line.push(format!("{number},{zone},{services},{}", socket(number)));
            if number > 1 {
                symlink(socket(1), socket(number).replace(".sock", ".controller.sock"))
                    .expect("it is new");
            }
        }
        if !zones.is_empty() {
            let line =
                Vec::from_iter(line.iter().map(String::as_str).chain(without.iter().copied()));
            site.driver
                .insert(Process::start_program(home, Path::new(PYTHON), &line))
                .says("listening")
                .await;
        }
        Some(site)
    }

    /// The directory of an agent's plugins.
    fn plugins(&self, number: usize) -> String {
        let path = self.roles.home.join(&format!("plugins-{number}"));
        DirBuilder::new()
            .recursive(true)
            .mode(0o755)
            .create(format!("{path}/csi"))
            .expect("it is ours");
        path
    }

    async fn add_agent(&mut self, number: usize, flags: &[&str]) {
        let plugins = self.plugins(number);
        let agent = self.roles.agent(number, &[&["--plugins-dir", &plugins], flags].concat()).await;
        self.roles.agents.push(agent);
    }

    /// Kills the agent that was added last.
    async fn kill_agent(&mut self) {
        let Role { mut process, .. } = self.roles.agents.pop().expect("there is one");
        process.signal(Signal::KILL);
        process.ended().await;
    }

    fn master(&self) -> &Api {
        &self.roles.master.api
    }

    async fn scheduler(&self) -> Scheduler {
        Scheduler::subscribe(self.master().address, framework("*")).await
    }

    /// Runs a command, which must end with this code and print `part`.
    async fn meros(&self, line: &str, code: i32, part: &str) {
        let ended = meros(&self.roles.home, self.master(), line).await;
        let has_part = ended.stdout.contains(part) || ended.stderr.contains(part);
        assert!(ended.code == Some(code) && has_part, "{line}: {ended:?}");
    }

    /// Waits until a command that also asks Marathon prints `part`.
    async fn shows(&self, marathon: &str, line: &str, part: &str) {
        let master = self.roles.master.address();
        let variables = [
            ("MEROS_MASTER", &*master),
            ("MEROS_MARATHON", marathon),
            ("MEROS_BATCH", "127.0.0.1:0"),
        ];
        until(part, async || {
            let words = Vec::from_iter(line.split(' '));
            let ended = Process::start_with(&self.roles.home, &words, &variables).ended().await;
            ended.stdout.contains(part).then_some(()).ok_or(format!("{ended:?}"))
        })
        .await;
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.roles.home.join(file)).unwrap_or_default()
    }

    fn remove(&self, file: &str) {
        fs::remove_file(self.roles.home.join(file)).expect("it was written");
    }

    async fn has(&self, file: &str, text: &str) {
        until(&format!("{text:?} in {file}"), async || {
            (self.read(file) == text)
                .then_some(())
                .ok_or_else(|| self.read(file) + &self.read("calls"))
        })
        .await;
    }

    /// What the driver has done to a volume.
    fn calls(&self, label: &str) -> String {
        assert_eq!(self.read("violations"), "");
        let all = self.read("calls");
        Vec::from_iter(all.lines().filter_map(|it| it.strip_prefix(label)?.strip_prefix(' ')))
            .join(" ")
    }

    /// Waits until that ends with `last`.
    async fn did(&self, label: &str, last: &str) {
        until(last, async || {
            let calls = format!(" {}", self.calls(label));
            calls.ends_with(&format!(" {last}")).then_some(()).ok_or(calls)
        })
        .await;
    }

    async fn stop(mut self, warnings: &[&str]) {
        for agent in std::mem::take(&mut self.roles.agents) {
            agent.stop_allowing(&[AWAY, warnings].concat()).await;
        }
        assert_eq!(self.read("violations"), "");
        if let Some(driver) = &mut self.driver {
            driver.terminated().await;
        }
        self.roles.stop_allowing(AWAY).await;
    }
}

/// The name and the options of a volume that the driver creates.
fn disk(name: &str) -> String {
    format!("{name} driver=csi:disk opt.label={name}")
}
