//! A master and an agent without Docker, on a host of their own.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::process::Command;

use nix::sched::{CloneFlags, unshare};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::{AWAY, Role, registered};
use crate::home::Home;
use crate::http::{Answer, Api};
use crate::image::Image;
use crate::process::Process;
use crate::{leaks, leftovers};

const NOBODY: u32 = 65_534;
pub(crate) const RANGE: &str = "nobody:300000:65536\n";
/// The host's own address, beside loopback.
pub(crate) const ADDRESS: &str = "198.51.100.1";

pub(crate) struct Host {
    pub(crate) agent: Role,
    pub(crate) master: Role,
    frameworks: Vec<Role>,
    line: Vec<String>,
    pub(crate) home: Home,
}

/// Moves the test's thread, and so all that it starts, into new namespaces. `None` skips the test.
pub(crate) fn enter() -> Option<Home> {
    if unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).is_err()
        || fs::metadata("/bin/busybox").is_err()
    {
        eprintln!("skipped: needs root and busybox");
        return None;
    }
    // Shared as under systemd, so that a container's mount would show up here.
    shell(&format!(
        "mount --make-rprivate /; mount --make-rshared /; ip link set lo up; ip address add {ADDRESS} dev lo"
    ));
    let home = Home::new();
    fs::set_permissions(home.path(), fs::Permissions::from_mode(0o755)).expect("it is ours");
    Image::busybox().save(&home, "busybox");
    Some(home)
}

/// Only for the test's mount namespace.
pub(crate) fn set_subordinate_ids(home: &Home, ranges: &str) {
    let file = home.write("subid", ranges);
    shell(&format!(
        "for it in /etc/sub[ug]id; do umount -q $it || true; [ ! -e $it ] || mount --bind {file} $it; done"
    ));
}

#[track_caller]
pub(crate) fn shell(script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).output().expect("a shell");
    assert!(output.status.success(), "{script}: {output:?}");
    words(&String::from_utf8_lossy(&output.stdout))
}

pub(crate) fn words(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

/// A `ContainerInfo` with parameters as in `user=guest`.
pub(crate) fn docker(image: &str, parameters: &[&str]) -> Value {
    let parameters = parameters
        .iter()
        .filter_map(|it| it.split_once('='))
        .map(|(key, value)| json!({"key": key, "value": value}));
    json!({"type": "DOCKER", "docker": {"image": image, "parameters": Value::from_iter(parameters)}})
}

pub(crate) fn mesos(image: &str) -> Value {
    json!({"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": image}}}})
}

pub(crate) fn with(mut object: Value, key: &str, value: Value) -> Value {
    object[key] = value;
    object
}

#[track_caller]
pub(crate) fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{text:?} lacks {part:?}");
}

impl Host {
    pub(crate) async fn start(flags: &[&str]) -> Option<Self> {
        Some(Self::start_in(enter()?, flags).await)
    }

    pub(crate) async fn start_in(home: Home, flags: &[&str]) -> Self {
        Self::start_by(home, &[env!("CARGO_BIN_EXE_meros")], flags).await
    }

    pub(crate) async fn start_rootless() -> Option<Self> {
        Self::start_rootless_with("", &[]).await
    }

    /// `ranges`: the contents of `/etc/subuid` and `/etc/subgid`.
    pub(crate) async fn start_rootless_with(ranges: &str, flags: &[&str]) -> Option<Self> {
        let home = enter()?;
        set_subordinate_ids(&home, ranges);
        let (program, work_dir) = (home.join("meros"), home.join("agent"));
        shell(&format!("mkdir {work_dir}; cp {} {program}", env!("CARGO_BIN_EXE_meros")));
        chown(work_dir, Some(NOBODY), Some(NOBODY)).expect("we are root");
        let id = NOBODY.to_string();
        Some(
            Self::start_by(
                home,
                &["setpriv", "--reuid", &id, "--regid", &id, "--clear-groups", &program],
                flags,
            )
            .await,
        )
    }

    /// `program` is the agent's, with a wrapper before it if there is one.
    pub(crate) async fn start_by(home: Home, program: &[&str], flags: &[&str]) -> Self {
        let master =
            Role::start(&home, "master", &["--work-dir", &home.join("master"), "--port", "5050"])
                .await;
        let resources = match flags.contains(&"--resources") {
            true => "",
            false => " --resources cpus:40;mem:8000;disk:4000;ports:[21000-21999]",
        };
        let runtimes =
            if flags.contains(&"--containerizers") { "" } else { " --containerizers mesos" };
        let own = format!(
            "agent --master 127.0.0.1 --work-dir {} --advertise-ip 127.0.0.1 --hostname 127.0.0.1 --anonymous-exec \
             --allow-anonymous --kill-delay 0secs --recovery-timeout 20secs{runtimes}{resources}",
            home.join("agent")
        );
        let line: Vec<String> = [program, &Vec::from_iter(own.split(' ')), flags]
            .concat()
            .into_iter()
            .map(str::to_owned)
            .collect();
        let agent = start_agent(&home, &line).await;
        registered(&master.api, 1).await;
        Self { agent, master, frameworks: Vec::new(), line, home }
    }

    pub(crate) async fn kill_agent(&mut self) {
        self.agent.process.signal(Signal::KILL);
        self.agent.process.ended().await;
    }

    pub(crate) async fn restart_agent(&mut self) {
        self.agent = start_agent(&self.home, &self.line).await;
    }

    /// Starts `marathon` or `batch` on its usual port.
    pub(crate) async fn framework(&mut self, name: &str) -> Api {
        let port = if name == "marathon" { "8080" } else { "0" };
        let flags = [
            "--master",
            "127.0.0.1:5050",
            "--hostname",
            "127.0.0.1",
            "--port",
            port,
            "--mesos-role",
            "web",
            "--work-dir",
            &self.home.join(name),
        ];
        let role = Role::start(&self.home, name, &flags).await;
        crate::cluster::subscribed(&self.master.api).await;
        let api = Api::new(role.api.address);
        self.frameworks.push(role);
        api
    }

    /// Runs `meros ARGUMENTS` in a shell, and returns its output and exit code.
    pub(crate) async fn cli(&self, script: &str) -> String {
        let script = format!(
            "meros() {{ {} \"$@\"; }}; exec 2>&1; {script}; echo $?",
            env!("CARGO_BIN_EXE_meros")
        );
        words(
            &Process::start_program(&self.home, "sh".as_ref(), &["-c", &script])
                .ended()
                .await
                .stdout,
        )
    }

    /// A call of the agent's API for a container such as `parent.child`.
    pub(crate) async fn call(&self, kind: &str, id: &str, fields: Value) -> Answer {
        let id = id
            .split('.')
            .fold(Value::Null, |parent, name| json!({"value": name, "parent": parent}));
        self.agent
            .api
            .post(
                "/api/v1",
                &json!({"type": kind, kind.to_lowercase(): with(fields, "container_id", id)}),
            )
            .await
    }

    /// `command` is a script or a `CommandInfo`.
    pub(crate) async fn launch(
        &self,
        id: &str,
        container: &Value,
        command: impl Into<Value>,
    ) -> Answer {
        let command = match command.into() {
            Value::String(script) => json!({"value": script}),
            info => info,
        };
        let scalar =
            |(name, value)| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
        let resources = [("cpus", 1), ("mem", 128), ("disk", 20)].map(scalar);
        let limits = json!({"cpus": {"value": 1.5}, "mem": {"value": 256}});
        self.call("LAUNCH_CONTAINER", id, json!({"container": container, "command": command, "resources": resources, "limits": limits})).await
    }

    pub(crate) async fn wait(&self, id: &str) -> Value {
        self.call("WAIT_CONTAINER", id, json!({})).await.expect(200)["wait_container"].take()
    }

    /// Standard output and then standard error.
    pub(crate) fn output(&self, id: &str) -> String {
        let sandbox =
            self.home.join(&format!("agent/containers/{}", id.replace('.', "/containers/")));
        words(
            &["stdout", "stderr"]
                .map(|name| fs::read_to_string(format!("{sandbox}/{name}")).unwrap_or_default())
                .join(" "),
        )
    }

    /// Runs a standalone container. Returns its output, or why it wasn't started.
    pub(crate) async fn run(&self, container: &Value, command: impl Into<Value>) -> String {
        let id = uuid::Uuid::new_v4().to_string();
        let launched = self.launch(&id, container, command).await;
        if launched.status != 200 {
            return launched.text.trim().to_owned();
        }
        self.wait(&id).await;
        let output = self.output(&id);
        self.call("REMOVE_CONTAINER", &id, json!({})).await.expect(200);
        output
    }

    /// Removes all apps, and checks for leaks before and after the agent stops.
    pub(crate) async fn stop(mut self) {
        for marathon in self.frameworks.iter().filter(|it| it.api.address.port() == 8080) {
            marathon.api.delete("/v2/groups?force=true").await.expect(200);
        }
        let cgroups = leftovers::cgroups_of(self.home.path(), self.agent.api.address.port());
        leaks::until_idle(&self.home, self.agent.process.pid(), &cgroups).await;
        self.frameworks.clear();
        self.agent
            .stop_allowing(
                &[AWAY, &["overlayfs", "no NAT", "another platform", "CNI network"]].concat(),
            )
            .await;
        drop(self.master);
        shell(&format!("! mountpoint -q {0} || umount {0}", self.home.join("agent")));
        self.home.assert_nothing_left(cgroups);
        assert_eq!(
            shell(
                "ip -o link show type bridge; nft list ruleset | grep -e meros -e accept$ || true"
            ),
            ""
        );
    }
}

async fn start_agent(home: &Home, line: &[String]) -> Role {
    let arguments = Vec::from_iter(line[1..].iter().map(String::as_str));
    let role = Role::listening(Process::start_program(home, line[0].as_ref(), &arguments)).await;
    Role { api: Api::at("127.0.0.1:5051"), ..role }
}
