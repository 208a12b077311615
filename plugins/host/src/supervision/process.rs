//! One process of a program: started here, or found again by its record.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use meros_runtime::private;
use meros_runtime::spawn::spawn;
use rustix::fs::{CWD, Mode};
use rustix::process::{self, Pid, PidfdFlags, Signal};
use serde::{Deserialize, Serialize};
use tokio::net::unix::pipe;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::output;
use super::program::Program;
use super::socket::Socket;

/// From SIGTERM to SIGKILL.
pub(crate) const STOP_GRACE: Duration = Duration::from_secs(5);
/// How long the last output of an ended process is waited for. A process that has left its group may hold the pipe.
const OUTPUT_WAIT: Duration = Duration::from_secs(1);

const RECORD: &str = "process.json";
const OUTPUT: &str = "output";
const DATA: &str = "data";
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Runs the program once the role writes a line. If the role dies before, nothing is left that has no record.
const GATE: &str = r#"read -r _ && exec "$0" </dev/null"#;

/// Identifies a process, whose id alone may be another one's by now.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    pid: i32,
    boot_id: String,
    /// In clock ticks since the boot.
    start_time: u64,
    /// The stamp of its program.
    program: String,
}

/// Dropping it leaves the process running.
pub(super) struct Process {
    folder: PathBuf,
    /// Also the id of its process group.
    pid: Pid,
    /// No pipe, but this type waits for any descriptor without `unsafe`.
    pidfd: pipe::Receiver,
    stamp: String,
    /// `None` if an earlier role has started it.
    child: Option<Child>,
    output: Option<AbortOnDropHandle<()>>,
}

impl Process {
    /// The program gets none of the role's variables, which may have credentials, and its socket in `variable`.
    pub(super) fn start(folder: &Path, program: &Program, variable: &str) -> io::Result<Self> {
        let (data, socket, output) =
            (folder.join(DATA), Socket::in_folder(folder), folder.join(OUTPUT));
        private::make_folder(&data)?;
        for left in [&socket.path(), &output] {
            // It is usually missing. Otherwise the next step reports the error.
            let _ = fs::remove_file(left);
        }
        rustix::fs::mkfifoat(CWD, &output, Mode::RUSR | Mode::WUSR)?;
        // Also for reading, so that the program gets no SIGPIPE while no role runs.
        let output = File::options().read(true).write(true).open(output)?;
        let mut child = Command::new("/bin/sh")
            .args(["-c", GATE])
            .arg(&program.path)
            .env_clear()
            .envs([
                ("PATH", Path::new(PATH)),
                ("HOME", &*data),
                (variable, &*socket.path_for_program()),
            ])
            .current_dir(&data)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()?;
        match Self::record_and_release(folder, program, &mut child) {
            Ok(process) => Ok(Self { child: Some(child), ..process }),
            Err(error) => {
                let _ = child.kill().and_then(|()| child.wait());
                Err(error)
            }
        }
    }

    fn record_and_release(folder: &Path, program: &Program, child: &mut Child) -> io::Result<Self> {
        let pid = Pid::from_child(child);
        let record = Record {
            pid: pid.as_raw_nonzero().get(),
            boot_id: boot_id()?,
            start_time: start_time(pid)?,
            program: program.stamp.clone(),
        };
        // Not synced: the process doesn't outlive the host.
        private::write(&folder.join(RECORD), serde_json::to_vec(&record)?)?;
        let process = Self::open(folder, pid, record.program)?;
        child.stdin.take().map_or(Ok(()), |mut gate| gate.write_all(b"\n"))?;
        Ok(process)
    }

    /// The process that an earlier role has left, if it still exists.
    pub(super) fn find(folder: &Path) -> Option<Self> {
        let file = File::open(folder.join(RECORD)).ok()?;
        let author = file.metadata().ok()?.uid();
        let record: Record = serde_json::from_reader(io::BufReader::new(file)).ok()?;
        let pid = Pid::from_raw(record.pid.max(0)).filter(|it| !it.is_init())?;
        // Opened first, so that it stands for the process that is then checked.
        let process = Self::open(folder, pid, record.program).ok()?;
        let user = fs::metadata(format!("/proc/{}", record.pid)).ok()?.uid();
        // `meros leave` reads the records of other users as root.
        let is_authors = author == 0 || author == user;
        (is_authors
            && boot_id().ok()? == record.boot_id
            && start_time(pid).ok()? == record.start_time)
            .then_some(process)
    }

    fn open(folder: &Path, pid: Pid, stamp: String) -> io::Result<Self> {
        let pidfd = process::pidfd_open(pid, PidfdFlags::empty())?;
        let pidfd = pipe::Receiver::from_owned_fd_unchecked(pidfd)?;
        Ok(Self { folder: folder.to_owned(), pid, pidfd, stamp, child: None, output: None })
    }

    pub(super) fn pid(&self) -> i32 {
        self.pid.as_raw_nonzero().get()
    }

    pub(super) fn runs(&self, program: &Program) -> bool {
        self.stamp == program.stamp
    }

    /// Passes each line of its output to `log`, unless that is done already.
    pub(super) fn follow_output(&mut self, log: impl Fn(&str) + Send + 'static) {
        if self.output.is_none()
            && let Ok(pipe) = pipe::OpenOptions::new().open_receiver(self.folder.join(OUTPUT))
        {
            self.output = Some(AbortOnDropHandle::new(spawn(output::forward(pipe, log))));
        }
    }

    pub(super) async fn exited(&self) {
        // Fails only when the runtime is stopping.
        let _ = self.pidfd.readable().await;
    }

    /// Ends it and its process group. Returns how it has ended, if that is known.
    pub(super) async fn end(&mut self) -> Option<String> {
        for signal in [Signal::TERM, Signal::KILL] {
            // Both fail if nothing is left.
            let _ = process::kill_process_group(self.pid, signal);
            if signal == Signal::KILL {
                let _ = process::pidfd_send_signal(&self.pidfd, signal);
            }
            // A process in the kernel, such as on a hanging mount, may outlast SIGKILL too.
            let _ = timeout(STOP_GRACE, self.exited()).await;
        }
        if let Some(output) = self.output.take() {
            let _ = timeout(OUTPUT_WAIT, output).await;
        }
        let _ = fs::remove_file(self.folder.join(RECORD));
        // Reaped last: until then no other process can get its id.
        Some(self.child.take()?.try_wait().ok()??.to_string())
    }
}

fn boot_id() -> io::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

fn start_time(pid: Pid) -> io::Result<u64> {
    let stat = fs::read(format!("/proc/{}/stat", pid.as_raw_nonzero()))?;
    let stat = String::from_utf8_lossy(&stat);
    // Field 22. The second one is a name in parentheses, which may have anything in it.
    let field = stat.rsplit_once(')').and_then(|it| it.1.split_whitespace().nth(19));
    field.and_then(|it| it.parse().ok()).ok_or_else(|| io::Error::other("no start time in /proc"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_sample_is_read_completely() {
        let sample = include_str!("../../../../tests/formats/0.3.0/plugin-process.json");
        let record: Record = serde_json::from_str(sample).expect("it is valid");
        assert_eq!(serde_json::to_string(&record).expect("it is JSON"), sample.trim());
    }
}
