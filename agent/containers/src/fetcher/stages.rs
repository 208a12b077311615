//! Directories into which URIs were fetched ahead of a launch. The next container of the same user with the same URIs
//! takes the files of one, so that nothing is fetched twice.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;
use std::{fs, io};

use meros_images::tree;
use meros_proto::v1::command_info::Uri;
use meros_runtime::spawn::spawn;
use meros_runtime::sync::lock;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::containerizer::LaunchSpec;

/// What a URI leads to may change, so files wait only for about as long as the old task needs to end.
const KEPT_FOR: Duration = Duration::from_secs(120);
const STAGES_MAX: usize = 64;
/// The fetcher's notes, and the task's output.
const NOT_FETCHED: [&str; 2] = ["stdout", "stderr"];

/// A directory that is removed when this is dropped.
#[derive(Debug)]
pub struct Stage {
    directory: PathBuf,
    user: Option<String>,
    uris: Vec<Uri>,
}

/// The complete ones, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Stages(Mutex<VecDeque<Arc<Stage>>>);

impl Stage {
    /// Owns the sandbox of `spec`, and the directory that it is in.
    pub fn of(spec: &LaunchSpec) -> Self {
        let (directory, user) = (spec.sandbox.clone(), spec.user.clone());
        Self { directory, user, uris: spec.command.uris.clone() }
    }

    /// Blocks. Moves nothing if a name is taken, as that of a volume may be.
    pub(super) fn move_into(&self, sandbox: &Path) -> io::Result<()> {
        let names = fs::read_dir(&self.directory)?.map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.retain(|name| NOT_FETCHED.iter().all(|other| name != other));
        if names.iter().any(|name| sandbox.join(name).symlink_metadata().is_ok()) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        for name in names {
            let (from, to) = (self.directory.join(&name), sandbox.join(&name));
            renameat_with(CWD, &from, CWD, &to, RenameFlags::NOREPLACE)?;
        }
        Ok(())
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        // What is left is removed when the agent starts.
        if let (Some(gate), Ok(runtime)) =
            (self.directory.parent().map(Path::to_owned), tokio::runtime::Handle::try_current())
        {
            runtime.spawn_blocking(move || tree::remove(&gate));
        }
    }
}

impl Stages {
    pub(super) fn keep(self: &Arc<Self>, stage: Stage) {
        let (stage, mut all) = (Arc::new(stage), self.lock());
        let (kept, own) = (Arc::downgrade(&stage), Arc::downgrade(self));
        all.push_back(stage);
        if all.len() > STAGES_MAX {
            all.pop_front();
        }
        spawn(async move {
            tokio::time::sleep(KEPT_FOR).await;
            if let Some(own) = own.upgrade() {
                own.lock().retain(|it| !Weak::ptr_eq(&Arc::downgrade(it), &kept));
            }
        });
    }

    /// The newest one that fits.
    pub(super) fn take(&self, spec: &LaunchSpec) -> Option<Arc<Stage>> {
        let mut all = self.lock();
        let at = all.iter().rposition(|it| it.user == spec.user && it.uris == spec.command.uris)?;
        all.remove(at)
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Arc<Stage>>> {
        lock(&self.0)
    }
}
