//! Creates groups with a single member: to restore a backup, and to recover a master after the
//! majority was lost.

use std::fs;
use std::path::PathBuf;

use meros_master_core::registry::{State, VERSION};
use meros_master_raft::PersistedState;
use meros_proto::raft::Member;
use meros_runtime::clock::Clock;
use meros_runtime::work_dir::WorkDir;

use super::state_machine::StateMachine;
use super::storage::{MemberStorage, StorageError};
use super::{REGISTRY, Registry, STORE, folder, new_member_id, saved};

pub fn has_registry(work_dir: &WorkDir) -> bool {
    MemberStorage::exists_in(&folder(work_dir, REGISTRY))
}

/// Creates a master that is the only one of its cluster. It publishes its address when it runs.
pub fn create_single(work_dir: &WorkDir, state: &State) -> Result<(), StorageError> {
    let mut state = state.clone();
    state.skip_lost_ids(Clock::start().now().wall);
    let member = Member { id: new_member_id(), address: String::new() };
    MemberStorage::create(
        &folder(work_dir, REGISTRY),
        REGISTRY,
        &PersistedState::founding(member, Registry::encode(&state)),
    )
}

/// The registry with all entries of the member of `work_dir`. Some of them may be uncommitted: only
/// the lost masters knew that.
pub fn read_for_recovery(work_dir: &WorkDir) -> Result<State, StorageError> {
    // The new member wouldn't know that a store is missing.
    saved(&folder(work_dir, STORE), STORE)?;
    let groups = folder(work_dir, REGISTRY);
    let invalid = |why| StorageError::Inconsistent { path: groups.clone(), why };
    let (storage, saved) = MemberStorage::open(&groups, REGISTRY)?;
    drop(storage);
    if !saved.is_whole() {
        return Err(invalid("entries are missing".to_owned()));
    }
    let mut registry = Registry::open(&saved.snapshot, VERSION).map_err(invalid)?;
    let rest = saved.committed().filter(|entry| entry.index > saved.snapshot.index);
    registry.apply(rest.collect()).map_err(invalid)?;
    Ok(registry.state().clone())
}

/// Replaces the member of `work_dir` by the only member of a new group, with a new ID. Returns
/// where the previous files are.
pub fn replace_by_single(work_dir: &WorkDir, state: &State) -> Result<PathBuf, StorageError> {
    let groups = folder(work_dir, REGISTRY);
    let former = (1..).map(|number| groups.with_extension(format!("before-recovery-{number}")));
    let former = former.into_iter().find(|path| !path.exists()).expect("some number is free");
    let moved = |path: &PathBuf| {
        let path = path.clone();
        move |error| StorageError::Io { path, error }
    };
    fs::rename(&groups, &former).map_err(moved(&groups))?;
    if let Err(error) = create_single(work_dir, state) {
        // Restores the previous files.
        let _ = fs::remove_dir_all(&groups);
        fs::rename(&former, &groups).map_err(moved(&former))?;
        return Err(error);
    }
    Ok(former)
}
