//! The commands of restic, from release 0.14 on.

use std::path::Path;
use std::process::Output;
use std::time::{Duration, SystemTime};

use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::process::{OUTPUT_BYTES, complaint};
use crate::{Restic, Saved, Snapshot};

/// How long it may take to open a repository, or to list it. restic itself tries for much longer.
const OPEN_WAIT_MAX: Duration = Duration::from_secs(120);
/// The pauses in seconds between attempts to get a lock.
const LOCK_PAUSES: [u64; 3] = [0, 5, 20];
/// restic's exit status for a snapshot that lacks files.
const INCOMPLETE: i32 = 3;
/// What it says if it can't read a repository's first file.
const NO_REPOSITORY: [&str; 2] = ["Is there a repository", "does not exist"];
/// restic's exit status doesn't tell damage from other failures.
const AFTER_FAILED_CHECK: &str =
    "if the repository is damaged, move it aside, and start a new one with `meros backup run`";
const AFTER_FAILED_RESTORE: &str =
    "if the snapshot is damaged, another one may be whole: `meros backup snapshots` lists them";

impl Restic {
    /// Checks that the repository takes snapshots, and creates a missing one.
    pub(crate) async fn open(&self) -> Result<(), String> {
        let opening = async {
            match self.run_with_lock(&["cat", "config"]).await {
                // It replaces no repository.
                Err(why) if NO_REPOSITORY.iter().any(|it| why.contains(it)) => {
                    self.run(&["init"]).await
                }
                opened => opened,
            }
        };
        in_time(opening).await.map(drop)
    }

    /// Makes a snapshot whose only entry is `directory`, so that it has its owner and mode too.
    pub async fn save(&self, new: &Snapshot, directory: &Path) -> Result<Saved, String> {
        let parts = directory.parent().zip(directory.file_name().and_then(|it| it.to_str()));
        let (parent, name) = parts.ok_or("its directory has no name")?;
        let tags = new.tags.join(",");
        let arguments = ["backup", "--json", "--host", &new.volume, "--tag", &tags, "--", name];
        let began = SystemTime::now();
        let output = self.output(parent, &arguments).await?;
        let saved = summary(&output)?;
        if !output.status.success()
            && let Err(why) = check_only_deleted_are_missing(parent, &output, began).await
        {
            return Err(self.discard(&saved, why).await);
        }
        Ok(saved)
    }

    /// Makes a snapshot of these entries of `folder`. A new hard link to a file isn't taken for a change.
    pub async fn save_entries(
        &self,
        new: &Snapshot,
        folder: &Path,
        names: &[&str],
    ) -> Result<Saved, String> {
        let tags = new.tags.join(",");
        let options =
            ["backup", "--json", "--ignore-inode", "--host", &new.volume, "--tag", &tags, "--"];
        let output = self.output(folder, &[&options, names].concat()).await?;
        let saved = summary(&output)?;
        match output.status.success() {
            true => Ok(saved),
            false => Err(self.discard(&saved, complaint(&output)).await),
        }
    }

    /// Removes a snapshot that must not be restored.
    pub async fn forget(&self, Saved { snapshot, .. }: &Saved) -> Result<(), String> {
        let forgotten = in_time(self.run_with_lock(&["forget", snapshot])).await;
        forgotten.map(drop).map_err(|why| format!("don't restore the snapshot {snapshot} ({why})"))
    }

    /// The same after a failure. Returns `why`, with a failure of the removal.
    pub async fn discard(&self, saved: &Saved, why: String) -> String {
        match self.forget(saved).await {
            Ok(()) => why,
            Err(error) => format!("{why}; {error}"),
        }
    }

    /// Reads all data, and checks it and the repository's structure.
    pub async fn check(&self) -> Result<(), String> {
        // A lock would make another cluster's runs fail. Those of this one wait anyway.
        let checked = self.run(&["check", "--read-data", "--no-lock"]).await;
        checked.map(drop).map_err(|why| format!("{why}; {AFTER_FAILED_CHECK}"))
    }

    /// The latest snapshot of a volume, unless restoring that would prove nothing.
    pub async fn latest(&self, volume: &str) -> Result<Saved, String> {
        let latest = self.snapshots().await?.into_iter().rfind(|it| it.volume == volume);
        let latest = latest.ok_or("it has no snapshot")?;
        if latest.has_torn_database() {
            let id = latest.short_id();
            return Err(format!(
                "snapshot {id} is not of one instant: its database may be damaged"
            ));
        }
        let (snapshot, bytes) = (latest.short_id().to_owned(), self.size_of(&latest).await?);
        Ok(Saved { snapshot, bytes, ..Saved::default() })
    }

    /// The bytes of the snapshot with this id, including holes.
    pub async fn size(&self, id: &str) -> Result<u64, String> {
        let found = self.snapshots().await?.into_iter().find(|snapshot| snapshot.id == id);
        self.size_of(&found.ok_or("the snapshot no longer exists")?).await
    }

    /// Without a tag that tells, this reads all folders of the snapshot.
    pub(crate) async fn size_of(&self, snapshot: &Snapshot) -> Result<u64, String> {
        if let Some(bytes) = snapshot.bytes() {
            return Ok(bytes);
        }
        let printed = self.run(&["stats", "--json", "--no-lock", "--", &snapshot.id]).await?;
        let bytes = lines(&printed).find_map(|it: Value| it["total_size"].as_u64());
        bytes.ok_or_else(|| "restic has printed no size".to_owned())
    }

    /// Oldest first.
    pub async fn snapshots(&self) -> Result<Vec<Snapshot>, String> {
        let printed = in_time(self.run(&["snapshots", "--json", "--no-lock"])).await?;
        let all: Option<Vec<Snapshot>> = lines(&printed).next();
        let mut all = all.ok_or("restic has printed no list of snapshots")?;
        all.sort_by(|one, other| one.time.cmp(&other.time));
        Ok(all)
    }

    /// Writes a snapshot's entries into `folder`. Returns false if this restic can't make holes.
    pub async fn restore(&self, snapshot: &str, folder: &Path) -> Result<bool, String> {
        let help = self.run(&["restore", "--help"]).await?;
        let has_holes = String::from_utf8_lossy(&help).contains("--sparse");
        // A lost host may have left a lock. A prune at the same time can only make this fail.
        let mut arguments = vec!["restore", "--no-lock", "--target=."];
        arguments.extend(has_holes.then_some("--sparse").into_iter().chain(["--", snapshot]));
        let output = self.output(folder, &arguments).await?;
        match output.status.success() {
            true => Ok(has_holes),
            false => Err(format!("{}; {AFTER_FAILED_RESTORE}", complaint(&output))),
        }
    }

    /// Writes one entry of a snapshot into `folder`.
    pub async fn restore_entry(
        &self,
        snapshot: &str,
        name: &str,
        folder: &Path,
    ) -> Result<(), String> {
        let only = format!("--include=/{name}");
        let output = self
            .output(folder, &["restore", "--no-lock", "--target=.", &only, "--", snapshot])
            .await?;
        let failed = || format!("{}; {AFTER_FAILED_RESTORE}", complaint(&output));
        output.status.success().then_some(()).ok_or_else(failed)
    }

    /// `unlock` removes the locks of this host's ended processes, and those that nobody has renewed for 30 minutes.
    pub(crate) async fn run_with_lock(&self, arguments: &[&str]) -> Result<Vec<u8>, String> {
        for pause in LOCK_PAUSES {
            match self.run(arguments).await {
                Err(why) if why.contains("already locked") => {
                    sleep(Duration::from_secs(pause)).await;
                }
                ended => return ended,
            }
            self.run(&["unlock"]).await?;
        }
        self.run(arguments).await
    }
}

async fn in_time<T>(work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let late = |_| format!("the destination has not answered within {OPEN_WAIT_MAX:?}");
    timeout(OPEN_WAIT_MAX, work).await.map_err(late)?
}

fn lines<T: DeserializeOwned>(printed: &[u8]) -> impl Iterator<Item = T> {
    printed.split(|it| *it == b'\n').filter_map(|it| serde_json::from_slice(it).ok())
}

fn summary(output: &Output) -> Result<Saved, String> {
    let saved = lines(&output.stdout).find_map(|it: Value| {
        let snapshot = format!("{:.8}", it["snapshot_id"].as_str()?);
        Some(Saved { snapshot, bytes: it["total_bytes_processed"].as_u64()?, ..Saved::default() })
    });
    saved.ok_or_else(|| complaint(output))
}

/// A running program deletes files between their listing and their reading, and may create them again.
/// restic 0.14 names no cause.
async fn check_only_deleted_are_missing(
    folder: &Path,
    output: &Output,
    began: SystemTime,
) -> Result<(), String> {
    let items =
        lines(&output.stderr).filter_map(|it: Value| Some(folder.join(it["item"].as_str()?)));
    let (items, is_cut) = (Vec::from_iter(items), output.stderr.len() == OUTPUT_BYTES);
    if output.status.code() != Some(INCOMPLETE) || items.is_empty() || is_cut {
        return Err(complaint(output));
    }
    for path in items {
        let found = tokio::fs::symlink_metadata(&path).await;
        let is_new = found.as_ref().is_ok_and(|it| it.created().is_ok_and(|it| it > began));
        if !is_new && !found.is_err_and(|it| it.kind() == std::io::ErrorKind::NotFound) {
            let name = path.strip_prefix(folder).unwrap_or(&path);
            return Err(format!("restic could not read {name:?}"));
        }
    }
    Ok(())
}
