//! Makes the folder of a volume from a snapshot. It appears by one rename, when all of it is on the disk.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use meros_images::{owner, tree};
use meros_link::volumes as link;
use meros_restic::{Restic, Saved};
use meros_runtime::{private, whole_file};

use super::holes;
use super::survey::Survey;
use crate::volumes::folder::{Folder, Name, Record};
use crate::volumes::state::Volumes;

impl Volumes {
    pub(super) async fn restore(
        &self,
        restic: &Restic,
        snapshot: &str,
        (namespace, name): Name,
        id: String,
    ) -> Result<(), String> {
        let record = Record::of(&link::Volume { id, namespace, name, spec: "{}".to_owned() })?;
        let id = record.id.clone();
        let stage = self.new_stage();
        let entries = stage.0.path.join("entries");
        let entries =
            stage.0.run(move |_| private::make_folder(&entries).map(|()| entries)).await?;
        let key = record.key();
        let replaces = self.folder.run(move |folder| Ok(has_data(folder, &key))).await?;
        let arrival = self.arrival((!replaces).then(|| record.key().0));
        arrival.admit(restic.size(snapshot).await?).map_err(|refusal| refusal.to_string())?;
        let has_holes = tokio::select! {
            biased;
            refusal = arrival.until_refused() => return Err(refusal.to_string()),
            restored = restic.restore(snapshot, &entries) => restored?,
        };
        let complete = move |stage: &Folder| {
            let (restored, data) = (only_directory_in(&entries)?, stage.data(&record.id));
            stage.note_arrival(&record, meros_volumes::History::default())?;
            stage.write(&record)?;
            owner::act(|| fs::rename(restored, &data))?;
            if !has_holes {
                owner::act(|| holes::punch_below(&data))?;
            }
            Ok(rustix::fs::syncfs(File::open(&stage.path)?)?)
        };
        stage.0.run(complete).await?;
        let [from, to] = [&stage.0, &self.folder].map(|it| it.data(&id).with_file_name(""));
        let publish = move |_: &Folder| {
            let _stage = stage;
            fs::rename(from, &to).and_then(|()| whole_file::sync_folder(&to))
        };
        self.folder.run(publish).await
    }

    /// Restores the latest snapshot of a volume into a scratch folder, and removes that again.
    pub(super) async fn try_restore(&self, restic: &Restic, volume: &str) -> Result<Saved, String> {
        let latest = restic.latest(volume).await?;
        let stage = self.new_stage();
        let measure_room = |stage: &Folder| {
            private::make_folder(&stage.path)?;
            let disk = rustix::fs::statvfs(&stage.path)?;
            Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
        };
        // The volume itself is on this disk, and its tasks go on writing.
        let (free, needed) = (stage.0.run(measure_room).await?, latest.bytes.saturating_mul(2));
        if free < needed {
            let [free, needed] = [free, needed].map(|bytes| bytes >> 20);
            return Err(format!("a trial restore needs {needed} MiB, and {free} MiB are free"));
        }
        restic.restore(&latest.snapshot, &stage.0.path).await?;
        let measure_and_remove = |stage: &Folder| {
            let bytes = owner::act(|| Survey::of(&only_directory_in(&stage.path)?))?.bytes;
            tree::remove(&stage.path).map(|()| bytes)
        };
        Ok(Saved { bytes: stage.0.run(measure_and_remove).await?, ..latest })
    }
}

fn has_data(folder: &Folder, volume: &Name) -> bool {
    let mut copies = folder.records_named(&volume.1).into_iter();
    copies.any(|copy| copy.key() == *volume && !copy.is_retired && folder.data(&copy.id).exists())
}

fn only_directory_in(folder: &Path) -> io::Result<PathBuf> {
    match &fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?[..] {
        [entry] if entry.file_type()?.is_dir() => Ok(entry.path()),
        _ => Err(io::Error::other("the snapshot is not that of a volume")),
    }
}
