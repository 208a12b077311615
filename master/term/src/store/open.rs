//! Starts this master's replica of the store.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;

use bytes::Bytes;
use meros_integrity::Damage;
use meros_master_raft::PersistedState;
use meros_master_store::Limits;
use meros_proto::raft::Member;
use meros_runtime::private;
use meros_runtime::spawn::{spawn, spawn_blocking};
use meros_runtime::whole_file;
use meros_runtime::work_dir::WorkDir;
use tokio::sync::oneshot;

use super::database::{StoreDatabase, StoreError};
use super::handle::StoreHandle;
use super::repair::repair;
use super::replica::Replica;
use super::state_machine::StoreStateMachine;
use super::worker::{Shared, StoreWorker, WorkerInput};
use super::{database_transfer, members};
use crate::log::raft::{self, MemberInfo, Node, RaftStatus, Registry, STORE};

/// The database's file, in the folder of the group.
const DATABASE: &str = "rows.redb";

/// The result of the store's threads.
pub(super) type Ended = oneshot::Receiver<Result<(), StoreError>>;

/// Opens the store in `work_dir` and starts its threads. Its group follows the members of
/// `registry`.
///
/// The first start of a single master creates a group of one, with the store of a group whose other
/// members were lost, if there is one. One of several masters waits for the leader.
///
/// If the database is damaged, this waits until another master has sent a copy.
///
/// # Errors
/// See [`StoreError`].
pub async fn open(
    work_dir: &WorkDir,
    registry: Node<Registry>,
    info: MemberInfo,
    limits: Limits,
) -> Result<(StoreHandle, Ended), StoreError> {
    let folder = raft::folder(work_dir, STORE);
    let saved = raft::saved(&folder, STORE)?;
    let id = registry.id();
    if saved.as_ref().is_none_or(|saved| saved.member != id) {
        private::make_folder(&folder).map_err(StoreError::io(&folder))?;
        if registry.sole_member_term().is_some() {
            let member = Member { id, address: info.address.internal.clone() };
            let begun = begin(&folder, member, &saved.unwrap_or_default(), limits.clone());
            begun.map_err(|error| match error {
                StoreError::Damaged { path, damage } => StoreError::NoCopy { path, damage },
                other => other,
            })?;
        } else {
            let database = folder.join(DATABASE);
            if database.exists() {
                // It belongs to another group or to a removed member. The leader sends a new one.
                fs::remove_file(&database).map_err(StoreError::io(&database))?;
            }
            raft::create(&folder, STORE, &PersistedState::joining(id))?;
        }
    }
    raft::expect_store(work_dir)?;
    let (handle, ended) = match start(&folder, info.clone(), limits.clone()) {
        Err(StoreError::Damaged { path, damage }) => {
            let saved = raft::saved(&folder, STORE)?.unwrap_or_default();
            let masters = registry.members().map_err(StoreError::io(&folder))?.all;
            let masters = masters.into_iter().map(|it| it.member).collect();
            repair(&path, damage, saved, masters, &info).await?;
            start(&folder, info, limits)?
        }
        started => started?,
    };
    spawn(members::follow(registry, handle.node()));
    Ok((handle, ended))
}

/// Writes the database of a backup, from which the first start of the master creates a group.
/// Replaces what an interrupted restore has left.
///
/// # Errors
/// The chunks are invalid or can't be written, or a master has used the store in `work_dir`.
/// `is_dropped` names keys of the [reserved rows](super::ReservedRows) that aren't restored.
pub fn restore(
    work_dir: &WorkDir,
    chunks: &[&[u8]],
    mut is_dropped: impl FnMut(&str) -> bool,
) -> Result<(), StoreError> {
    let folder = raft::folder(work_dir, STORE);
    if raft::saved(&folder, STORE)?.is_some() {
        return Err(StoreError::io(&folder)(std::io::ErrorKind::AlreadyExists.into()));
    }
    let path = folder.join(DATABASE);
    private::make_folder(&folder)
        .and_then(|()| private::write(&path, ""))
        .map_err(StoreError::io(&path))?;
    let database = StoreDatabase::open(&path)?;
    for chunk in chunks {
        let is_dropped =
            |namespace: &str, key: &str| namespace == super::reserved::NAMESPACE && is_dropped(key);
        database_transfer::import(&database, Bytes::copy_from_slice(chunk), is_dropped)
            .map_err(StoreError::io(&path))?;
    }
    database.sync()?;
    whole_file::sync_folder(&path).map_err(StoreError::io(&path))
}

/// Creates a group of one in `folder`, with the content of the database and log of another group.
pub(super) fn begin(
    folder: &Path,
    member: Member,
    former: &PersistedState,
    limits: Limits,
) -> Result<(), StoreError> {
    let mut replica = Replica::open(&folder.join(DATABASE), limits)?;
    if replica.applied() < former.snapshot.index {
        let found = former.snapshot.index + 1;
        return Err(StoreError::Gap { found, applied: replica.applied() });
    }
    let applied = replica.apply(former.committed().collect())?;
    replica.write(applied)?;
    // The new log starts where the database ends, so this can be repeated after a crash.
    let (index, term) = (replica.begin()?, former.ballot.term.max(1));
    let mut saved = PersistedState::founding(member, Bytes::new());
    (saved.snapshot.index, saved.snapshot.term) = (index, term);
    (saved.ballot.commit, saved.ballot.term) = (index, term);
    Ok(raft::create(folder, STORE, &saved)?)
}

pub(super) fn start(
    folder: &Path,
    info: MemberInfo,
    limits: Limits,
) -> Result<(StoreHandle, Ended), StoreError> {
    database_transfer::remove_leftovers(folder).map_err(StoreError::io(folder))?;
    let database = folder.join(DATABASE);
    let replica = Replica::open(&database, limits.clone())?;
    let shared = Arc::new(Shared::new(&replica));
    // The memory that each call reserves in `StoreHandle` bounds the queue.
    let (inputs, received) = channel();
    let state_machine = StoreStateMachine::new(inputs.clone(), &shared, database.clone());
    let mut gap = None;
    let started = Node::start(folder, STORE, info, |snapshot| {
        let (applied, needed) = (replica.applied(), snapshot.index);
        gap = (applied < needed)
            .then(|| format!("it ends at entry {applied}, and its log begins after {needed}"));
        gap.clone().map_or(Ok(state_machine), Err)
    });
    if let Some(gap) = gap {
        return Err(StoreError::Damaged { path: database, damage: Damage(gap) });
    }
    let (node, group) = started?;
    let handle = StoreHandle::new(inputs.clone(), node.clone(), Arc::clone(&shared), limits);
    let mut worker = StoreWorker::new(node.clone(), replica, shared);
    // A single master leads already and must answer as soon as this returns.
    worker.catch_up(&received).map_err(|error| match error {
        // The member runs now, so its files can't be repaired any more. The next start does that.
        StoreError::Damaged { .. } => StoreError::Group(error.to_string()),
        other => other,
    })?;
    let (report, mut worker_result) = oneshot::channel();
    let run = move || {
        let result = worker.run(&received);
        // Close the database before reporting, since it may be reopened immediately.
        drop(worker);
        // The receiver may have been dropped.
        let _ = report.send(result);
    };
    thread::Builder::new().name("store".to_owned()).spawn(run).map_err(StoreError::Thread)?;

    let (report, ended) = oneshot::channel();
    spawn(async move {
        let result = tokio::select! {
            result = &mut worker_result => result.unwrap_or(Err(StoreError::Died)),
            why = node.ended() => {
                let status = RaftStatus::Ended(why.clone());
                for last in [WorkerInput::StatusChanged(status), WorkerInput::Stop] {
                    // Fails only if the thread has ended.
                    let _ = inputs.send(last);
                }
                let _ = worker_result.await;
                Err(StoreError::Group(why))
            }
        };
        node.stop().await;
        let joined = spawn_blocking(|| group.join()).await;
        joined.expect("waiting does not panic").expect("the group's thread catches its panics");
        let _ = report.send(result);
    });
    Ok((handle, ended))
}
