//! `meros master backup`, `recovery-key`, `restore` and `recover`: the commands that need the master's code.

use std::fs;
use std::io::{self, BufRead as _, IsTerminal as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::thread;

use meros_api::masters::RecoveryKeyOrder;
use meros_cli::{Api, Cluster, Failure, errln, outln};
use meros_master::backup::{self, RecoveryKey};
use meros_proto::error_code::ErrorCode;
use meros_runtime::{text_file, whole_file};
use meros_sdk::http::Method;
use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{set_thread_gid, set_thread_groups, set_thread_uid};

use crate::exposure::note::{self, Kind, Reach};

const PAUSED: &str =
    "backups, scheduled jobs, alerts and ACME orders are paused until `meros master resume`";

/// Arguments of `meros master backup`.
#[derive(Debug, clap::Args)]
pub(crate) struct Backup {
    /// The file to write. Without a recovery key it reveals the key of the cluster's certificate authority: keep it secret
    file: PathBuf,
    #[command(flatten)]
    cluster: Cluster,
}

/// Arguments of `meros master recovery-key`.
#[derive(Debug, clap::Args)]
pub(crate) struct NewKey {
    /// Replace the cluster's recovery key. Earlier backups still need the previous one
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    cluster: Cluster,
}

/// Arguments of `meros master restore`.
#[derive(Debug, clap::Args)]
pub(crate) struct Restore {
    /// A backup, written by `meros master backup`
    file: PathBuf,
    /// A file with the recovery key of an encrypted backup; - reads standard input
    #[arg(long, value_name = "FILE")]
    recovery_key_file: Option<PathBuf>,
    #[command(flatten)]
    master: Stopped,
}

/// A master that isn't running.
#[derive(Debug, clap::Args)]
pub(crate) struct Stopped {
    /// The master's work directory
    #[arg(
        long,
        env = "MEROS_WORK_DIR",
        value_name = "DIR",
        default_value = "/var/lib/meros/master"
    )]
    work_dir: PathBuf,
}

/// Writes a backup of registry and state store.
pub(crate) async fn backup(flags: Backup) -> Result<(), Failure> {
    let master = Api::master(&flags.cluster.master);
    let copy = master.bytes(Method::POST, "/masters/backup?format=2").await?;
    master.print_warnings(&|_| None);
    let failed =
        |error: &dyn std::fmt::Display| Failure::new(format!("{}: {error}", flags.file.display()));
    let contents = backup::check(&copy).map_err(|error| failed(&error))?;
    warn_if_incomplete(&contents);
    whole_file::replace(&flags.file, &copy, 0o600).map_err(|error| failed(&error))?;
    let what = if contents.is_encrypted() { "an encrypted backup" } else { "a backup" };
    outln!("{} has {what} of the cluster, {} bytes", flags.file.display(), copy.len());
    Ok(())
}

/// Creates a recovery key, and gives the cluster its public half.
pub(crate) async fn new_recovery_key(flags: NewKey) -> Result<(), Failure> {
    let key = RecoveryKey::generate();
    let order = serde_json::json!(RecoveryKeyOrder {
        public_key: key.recipient().to_string(),
        replace: flags.replace
    });
    let master = Api::master(&flags.cluster.master);
    master.call(Method::POST, "/masters/recovery-key", Some(&order)).await.map_err(|failure| {
        match failure.has_code(ErrorCode::RecoveryKeyExists) {
            true => failure
                .hint("--replace creates another one; earlier backups still need the previous one"),
            false => failure,
        }
    })?;
    outln!("{}", key.reveal());
    errln!(
        "Backups are encrypted from now on, and only this key restores them. The cluster doesn't have it:\n\
         keep it away from the hosts and from the backups. Its public half is {}.",
        key.recipient()
    );
    Ok(())
}

fn read_key(path: &Path) -> Result<RecoveryKey, Failure> {
    let text = if path == "-" { io::read_to_string(io::stdin()) } else { text_file::read(path) };
    let key = text.map_err(|error| error.to_string()).and_then(|text| text.parse());
    key.map_err(|why| Failure::new(format!("--recovery-key-file {}: {why}", path.display())))
}

/// Creates a master's work directory from a backup.
pub(crate) fn restore(flags: &Restore) -> Result<(), Failure> {
    let work_dir = &flags.master.work_dir;
    let backup = BackupFile::read(&flags.file, flags.recovery_key_file.as_deref())?;
    let invalidated = backup.restore_into(work_dir)?;
    // The master must count neither as one of an earlier release nor as a new one, which would listen on loopback.
    as_owner_of(work_dir, || note::write(Kind::Master, work_dir, Reach::Network))?;
    if invalidated.api_tokens {
        outln!(
            "all API tokens are removed, because some may have been revoked since: create new ones"
        );
    }
    if invalidated.join_tokens {
        outln!("earlier join tokens are invalid: `meros master tokens` prints the new ones");
    }
    outln!(
        "start the master with --work-dir {} at the address of one of the lost masters, where agents \
         and frameworks look for it\nother masters join it with empty work directories",
        work_dir.display()
    );
    Ok(())
}

/// A backup and its recovery key.
pub(crate) struct BackupFile<'a> {
    path: &'a Path,
    bytes: Vec<u8>,
    key: Option<RecoveryKey>,
}

impl<'a> BackupFile<'a> {
    pub(crate) fn read(path: &'a Path, key_file: Option<&Path>) -> Result<Self, Failure> {
        let bytes = fs::read(path).map_err(about(path))?;
        warn_if_incomplete(&backup::check(&bytes).map_err(about(path))?);
        Ok(Self { path, bytes, key: key_file.map(read_key).transpose()? })
    }

    /// Fails if it can't be restored on the disk of `folder`. Leaves nothing there.
    pub(crate) fn verify_in(&self, folder: &Path) -> Result<(), Failure> {
        let trial = tempfile::tempdir_in(folder).map_err(about(folder))?;
        backup::restore(trial.path(), &self.bytes, self.key.as_ref()).map_err(about(self.path))?;
        Ok(())
    }

    pub(crate) fn restore_into(&self, work_dir: &Path) -> Result<backup::Invalidated, Failure> {
        let restore = || backup::restore(work_dir, &self.bytes, self.key.as_ref());
        let invalidated = as_owner_of(work_dir, restore)?.map_err(about(self.path))?;
        restore_blobs(work_dir, &backup::blobs_beside(self.path));
        outln!("{PAUSED}; in a drill, leave them paused");
        Ok(invalidated)
    }
}

fn about<E: std::fmt::Display>(path: &Path) -> impl FnOnce(E) -> Failure {
    move |error| Failure::new(format!("{}: {error}", path.display()))
}

/// The cluster works without them, and `meros status` then lists the images that are lost.
fn restore_blobs(work_dir: &Path, folder: &Path) {
    let mut count = 0;
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        let restored = fs::File::open(&path).and_then(|saved| {
            as_owner_of(work_dir, || backup::restore_blob(work_dir, &name, saved))
                .map_err(|failure| io::Error::other(failure.to_string()))?
        });
        match restored {
            Ok(()) => count += 1,
            Err(error) => errln!("warning: {} isn't restored: {error}", path.display()),
        }
    }
    if count > 0 {
        outln!("{count} parts of images and sent files are restored from {}", folder.display());
    }
}

/// Runs `work` as the owner of a work directory, if this is root. The master couldn't open root's files.
fn as_owner_of<T: Send>(work_dir: &Path, work: impl FnOnce() -> T + Send) -> Result<T, Failure> {
    let found = fs::metadata(work_dir).ok().filter(|it| it.uid() != 0 && geteuid().is_root());
    let Some(found) = found else { return Ok(work()) };
    let as_owner = || {
        set_thread_groups(&[])?;
        set_thread_gid(Gid::from_raw(found.gid()))?;
        set_thread_uid(Uid::from_raw(found.uid())).map(|()| work())
    };
    let done = thread::scope(|scope| scope.spawn(as_owner).join());
    done.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).map_err(|error| {
        Failure::new(format!("can't act as the owner of {}: {error}", work_dir.display()))
    })
}

fn warn_if_incomplete(contents: &backup::Contents<'_>) {
    if !contents.has_store() {
        errln!(
            "warning: an earlier release made this backup, so it lacks Marathon's apps and the state \
             of other frameworks; `meros app list --json` saves the apps of a running cluster"
        );
    }
}

/// Makes a stopped master continue alone, after the majority was lost.
pub(crate) fn recover(master: &Stopped, is_sure: bool) -> Result<(), Failure> {
    let work_dir = &master.work_dir;
    errln!(
        "This is for a cluster that has lost most of its masters FOR GOOD.\n\
         \n\
         The master of {} will go on alone with what it has. What only the others had\n\
         is lost. NONE OF THEM MAY EVER BE STARTED AGAIN with the work directory that it\n\
         had: two clusters would fight over the agents. They can join anew with empty ones.\n",
        work_dir.display()
    );
    if !is_sure && !agrees().map_err(|error| Failure::new(error.to_string()))? {
        return Err(Failure::new("nothing was changed".to_owned())
            .hint("answer with: lost, or give --others-are-lost"));
    }
    let rescued = as_owner_of(work_dir, || backup::recover(work_dir))?
        .map_err(|error| Failure::new(error.to_string()))?;
    outln!(
        "cluster {} goes on with {} agents: start the master as before, without --join\n\
         what was there before is in {}",
        rescued.cluster,
        rescued.agents,
        rescued.former.display()
    );
    outln!("{PAUSED}");
    Ok(())
}

fn agrees() -> io::Result<bool> {
    let stdin = io::stdin();
    if !stdin.is_terminal() {
        return Ok(false);
    }
    write!(io::stderr(), "Type `lost` if the others are: ")?;
    io::stderr().flush()?;
    let mut line = String::new();
    stdin.lock().read_line(&mut line)?;
    Ok(line.trim() == "lost")
}
