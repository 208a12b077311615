//! One role on a host of its own, which can be killed, paused, cut off and deprived of disk space.

use std::ffi::CString;
use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::fs::statvfs;
use rustix::mount::{MountFlags, UnmountFlags, mount, mount_remount, unmount};
use rustix::process::{Pid, Signal, kill_process};

use crate::nemesis::Fault;
use crate::network::Host;

/// The disk size of each host: more than a whole run writes.
const DISK: &str = "size=512m";

/// A role, running or not.
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) host: Host,
    /// The arguments for each start.
    arguments: Vec<String>,
    /// The mount point of its own disk, which is in memory.
    pub(crate) disk: PathBuf,
    log: PathBuf,
    child: Option<Child>,
    /// Whether its disk was ever full.
    was_full: bool,
    /// How it exited unexpectedly.
    gave_up: Option<ExitStatus>,
}

impl Member {
    /// Starts `role` on `host`. `folder` holds its disk and its log.
    pub(crate) fn start(folder: &Path, name: &str, host: Host, role: &str, more: &[&str]) -> Self {
        let disk = folder.join(name);
        fs::create_dir(&disk).expect("the folder is ours");
        let size = CString::new(DISK).expect("it has no zeros");
        mount("tmpfs", &disk, "tmpfs", MountFlags::empty(), Some(&*size)).expect("we are root");
        let work_dir = disk.join("work").display().to_string();
        let address = ["--ip", &host.address, "--hostname", &host.address];
        // All hosts have the same name, which Marathons must cope with.
        let address = address.iter().filter(|_| role != "marathon");
        let own = [role, "--allow-anonymous", "--work-dir", &work_dir];
        let arguments =
            own.iter().chain(address).chain(more).map(|argument| (*argument).to_owned()).collect();
        let log = folder.join(format!("{name}.log"));
        let mut member = Self {
            name: name.to_owned(),
            host,
            arguments,
            disk,
            log,
            child: None,
            was_full: false,
            gave_up: None,
        };
        member.spawn();
        member
    }

    fn spawn(&mut self) {
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        let log = log.expect("the folder is ours");
        let also = log.try_clone().expect("there are descriptors left");
        let mut command: Command = self.host.command(env!("CARGO_BIN_EXE_meros"));
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("MEROS_") {
                command.env_remove(name);
            }
        }
        command.args(&self.arguments).env("TMPDIR", &self.disk).current_dir(&self.disk);
        command.stdin(Stdio::null()).stdout(log).stderr(also);
        self.child = Some(command.spawn().expect("nsenter is there"));
    }

    /// The output of all its starts.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// The token for `role` that `meros master tokens` prints.
    pub(crate) async fn token(&self, role: &str) -> String {
        let begin = format!("meros {role} --join ");
        meros_test_kit::until(&begin, async || {
            let mut command = self.host.command(env!("CARGO_BIN_EXE_meros"));
            let asked = command.args(["master", "tokens", "--master", &self.host.address]).output();
            let said = String::from_utf8(asked.expect("nsenter is there").stdout).expect("text");
            let found = said.lines().find_map(|line| line.trim().strip_prefix(&begin));
            found.map(str::to_owned).ok_or_else(|| self.log())
        })
        .await
    }

    /// A panic or an exit that no fault explains.
    pub(crate) fn find_unexplained_exit(&self) -> Option<String> {
        let log = self.log();
        let panicked = log.lines().find(|line| line.contains("panicked at")).map(str::to_owned);
        let gave_up = || self.gave_up.map(|status| format!("ended by itself: {status}"));
        panicked.or_else(gave_up).map(|what| format!("{}: {what}", self.name))
    }

    /// `host:port` of its API.
    pub(crate) fn at(&self, port: u16) -> String {
        format!("{}:{port}", self.host.address)
    }

    /// Restarts it if it exited by itself, as an init system would.
    pub(crate) fn restart_if_exited(&mut self) {
        if let Some(child) = &mut self.child
            && let Ok(Some(status)) = child.try_wait()
        {
            println!("         {} ended by itself: {status}", self.name);
            if !self.was_full {
                self.gave_up = Some(status);
            }
            self.spawn();
        }
    }

    /// Starts it again after a kill, without a flag and all that follows it.
    pub(crate) fn restart_without(&mut self, flag: &str) {
        self.arguments.truncate(self.arguments.iter().take_while(|word| *word != flag).count());
        self.spawn();
    }

    pub(crate) fn apply_fault(&mut self, fault: Fault) {
        match fault {
            Fault::Kill => {
                self.signal(Signal::KILL);
                self.reap();
            }
            Fault::Pause => self.signal(Signal::STOP),
            Fault::Cut(cut) => self.host.cut(cut),
            Fault::FillDisk => {
                self.was_full = true;
                self.fill_disk();
            }
        }
    }

    pub(crate) fn end_fault(&mut self, fault: Fault) {
        match fault {
            Fault::Kill => self.spawn(),
            Fault::Pause => self.signal(Signal::CONT),
            Fault::Cut(cut) => self.host.mend(cut),
            Fault::FillDisk => self.size_disk(DISK).expect("it grows"),
        }
    }

    /// Fills its disk by reducing the size to what is in use.
    fn fill_disk(&self) {
        // A concurrent write may make the new size too small to be accepted.
        for _ in 0..100 {
            let disk = statvfs(&self.disk).expect("it is mounted");
            // Size 0 would mean no limit.
            let used = (disk.f_blocks - disk.f_bfree).max(1) * disk.f_frsize;
            if self.size_disk(&format!("size={used}")).is_ok() {
                return;
            }
        }
        panic!("{} writes too fast for its disk to be filled", self.name);
    }

    fn size_disk(&self, size: &str) -> rustix::io::Result<()> {
        mount_remount(&self.disk, MountFlags::empty(), size)
    }

    /// Stops it gracefully, an agent together with its tasks.
    pub(crate) fn stop(&mut self) {
        let is_agent = self.arguments[0] == "agent";
        self.signal(if is_agent { Signal::USR1 } else { Signal::TERM });
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(20) {
            match self.child.as_mut().map(Child::try_wait) {
                Some(Ok(None)) => std::thread::sleep(Duration::from_millis(20)),
                _ => return self.child = None,
            }
        }
        panic!("{} didn't end when it was told to", self.name);
    }

    fn signal(&self, signal: Signal) {
        let pid = self.child.as_ref().and_then(|child| Pid::from_raw(child.id().cast_signed()));
        if let Some(pid) = pid {
            // A child that wasn't waited for can be signalled, whether it runs or not.
            let _ = kill_process(pid, signal);
        }
    }

    fn reap(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.wait();
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        self.reap();
        let _ = unmount(&self.disk, UnmountFlags::DETACH);
    }
}
