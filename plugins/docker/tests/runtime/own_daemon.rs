//! A daemon of a test's own, which it can stop and pause.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use meros_test_kit::until_true;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::real::docker;

pub(crate) struct OwnDaemon {
    directory: TempDir,
    process: Child,
    options: Vec<&'static str>,
}

impl OwnDaemon {
    /// Starts a daemon with the image of another one.
    pub(crate) async fn start(other: &Path, options: &[&'static str]) -> Self {
        let directory = tempfile::Builder::new().prefix("dockerd").tempdir().expect("a directory");
        let process = spawn(directory.path(), options);
        let daemon = Self { directory, process, options: options.to_vec() };
        daemon.answers().await;
        let image = daemon.directory.path().join("image.tar");
        let image = image.to_str().expect("a path of ASCII");
        docker(other, &["save", "--output", image, "busybox"]);
        docker(&daemon.socket(), &["load", "--input", image]);
        daemon
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.directory.path().join("docker.sock")
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.process.id()).ok().and_then(Pid::from_raw).expect("a process");
        kill_process(pid, signal).expect("the daemon is a child");
    }

    /// Ends the daemon by a signal, and waits for it and for its containerd: the next one would take that for its own,
    /// even if it is a zombie.
    pub(crate) async fn end(&mut self, signal: Signal) {
        let containerd = self.directory.path().join("exec/containerd/containerd.pid");
        let containerd = std::fs::read_to_string(containerd).expect("containerd runs");
        self.signal(signal);
        let is_over = async || {
            let is_over = self.process.try_wait().expect("a child").is_some();
            is_over && !Path::new("/proc").join(&containerd).exists()
        };
        until_true("the daemon ends", is_over).await;
    }

    pub(crate) async fn restart(&mut self) {
        self.process = spawn(self.directory.path(), &self.options);
        self.answers().await;
    }

    async fn answers(&self) {
        let host = format!("unix://{}", self.socket().display());
        let version = || {
            let mut version = Command::new("docker");
            version
                .args(["--host", &host, "version"])
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .status()
        };
        until_true("the daemon answers", async || version().expect("docker runs").success()).await;
    }

    /// Ends the daemon and checks that it had no containers, processes and mounts any more.
    pub(crate) async fn finish(mut self) {
        let socket = self.socket();
        assert_eq!(docker(&socket, &["ps", "--all", "--quiet"]), "");
        let shims = processes(self.directory.path(), "containerd-shim-runc-v2");
        assert!(shims.is_empty(), "{shims:?}");
        let path = self.directory.path().to_str().expect("a path of ASCII").to_owned();
        let mounts = std::fs::read_to_string("/proc/mounts").expect("mounts");
        let left: Vec<&str> = mounts
            .lines()
            .filter(|line| line.contains(&path) && line.contains("/merged"))
            .collect();
        assert!(left.is_empty(), "{left:?}");
        self.end(Signal::TERM).await;
    }
}

impl Drop for OwnDaemon {
    /// Ends what a failed test leaves, and the mount that a daemon makes for its data.
    fn drop(&mut self) {
        if let Ok(None) = self.process.try_wait() {
            self.signal(Signal::CONT);
            self.signal(Signal::TERM);
            let _ = self.process.wait();
        }
        for shim in processes(self.directory.path(), "containerd-shim-runc-v2") {
            let children = std::fs::read_to_string(format!("/proc/{shim}/task/{shim}/children"));
            let children = children.unwrap_or_default();
            let pids = children.split_whitespace().filter_map(|pid| pid.parse().ok()).chain([shim]);
            for pid in pids.filter_map(Pid::from_raw) {
                let _ = kill_process(pid, Signal::KILL);
            }
        }
        let _ = Command::new("umount")
            .arg("--lazy")
            .arg(self.directory.path().join("data"))
            .stderr(Stdio::null())
            .status();
    }
}

/// The processes of a program that have the directory on their command line.
fn processes(directory: &Path, program: &str) -> Vec<i32> {
    let directory = directory.to_str().expect("a path of ASCII");
    let is_one = |pid: &i32| {
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line).into_owned();
        let name = line.split('\0').next().and_then(|path| path.rsplit('/').next());
        name == Some(program) && line.contains(directory)
    };
    let all = std::fs::read_dir("/proc").expect("processes").flatten();
    all.filter_map(|process| process.file_name().to_str()?.parse().ok()).filter(is_one).collect()
}

fn spawn(directory: &Path, options: &[&str]) -> Child {
    let log = std::fs::OpenOptions::new().create(true).append(true).open(directory.join("log"));
    let log = log.expect("a log file");
    std::fs::write(directory.join("daemon.json"), "{}").expect("a new file");
    let path = |name: &str| directory.join(name).display().to_string();
    Command::new("dockerd")
        .args(["--host", &format!("unix://{}", path("docker.sock"))])
        .args([
            "--data-root",
            &path("data"),
            "--exec-root",
            &path("exec"),
            "--pidfile",
            &path("pid"),
        ])
        .args([
            "--config-file",
            &path("daemon.json"),
            "--bridge",
            "none",
            "--iptables=false",
            "--ip6tables=false",
        ])
        .args(options)
        .stdin(Stdio::null())
        .stdout(log.try_clone().expect("a second handle"))
        .stderr(log)
        .spawn()
        .expect("dockerd starts")
}
