//! Replaces a damaged database by a copy of another master's.
//!
//! The database holds only what committed entries have led to. This member's id, vote and log stay as they are, so it
//! keeps all its promises to the group. Any copy will do that reaches the start of its log; it skips entries that the
//! copy includes. The member doesn't run in the meantime.
//!
//! Opening the database verifies `redb`'s checksums of all pages, and checksums in memory cover each later
//! read (`proto/integrity`).
//!
//! A master that finds damage starts again within its process. A damaged log can't be repaired this way, and stops
//! the master.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Weak;
use std::time::Duration;

use meros_integrity::Damage;
use meros_master_raft::PersistedState;
use meros_proto::raft::Member;
use meros_proto::raft::entry::Payload;
use meros_runtime::backoff::Backoff;
use meros_runtime::spawn::spawn_blocking;
use tracing::{error, info, warn};

use super::database::StoreError;
use super::database_transfer::ReceivedDatabase;
use crate::log::raft::{MemberInfo, SnapshotReceiver, StoreCopy};

/// The file extension of the last damaged database, which is kept for the operator.
const DAMAGED: &str = "damaged";
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(15);

/// Returns when the database at `path` is replaced. `saved` is the log of its member, and `masters` are all
/// members of the cluster.
///
/// # Errors
/// There is no other master, or the file system has refused something.
pub(super) async fn repair(
    path: &Path,
    damage: Damage,
    saved: PersistedState,
    masters: Vec<Member>,
    info: &MemberInfo,
) -> Result<(), StoreError> {
    let file = path.display();
    if saved.snapshot.index == 0 {
        error!(%file, %damage, "the state store is damaged; this new master gets it again");
        return set_aside(path).map_err(StoreError::io(path));
    }
    if masters.iter().all(|master| master.id == saved.member) {
        return Err(StoreError::NoCopy { path: path.to_owned(), damage });
    }
    error!(%file, %damage, "the state store is damaged; copying it from another master");
    let (peers, mut backoff) =
        (addresses_of_peers(&saved, masters), Backoff::new(PAUSE_MIN, PAUSE_MAX));
    loop {
        let mut failures = Vec::new();
        for peer in &peers {
            match copy_from(peer, path, &saved, info).await {
                Ok(()) => {
                    info!(from = peer.address, "the state store is repaired");
                    return Ok(());
                }
                Err(error) => failures.push(format!("{}: {error}", peer.address)),
            }
        }
        warn!(
            why = failures.join("; "),
            "no other master sends a copy of the state store, so this one waits: start them, or \
             restore a backup if they are lost"
        );
        tokio::time::sleep(backoff.next_pause()).await;
    }
}

/// The other masters at all addresses that either log has for them. The registry's lacks that of a restored one.
fn addresses_of_peers(saved: &PersistedState, masters: Vec<Member>) -> Vec<Member> {
    let ids = BTreeSet::from_iter(masters.iter().map(|master| master.id));
    let changed = saved.entries.iter().filter_map(|entry| match &entry.payload {
        Some(Payload::Change(change)) => change.member.as_ref(),
        _ => None,
    });
    let in_store = saved.snapshot.voters.iter().chain(&saved.snapshot.learners).chain(changed);
    let all = masters.into_iter().chain(in_store.cloned()).map(|it| (it.id, it.address));
    let others =
        all.filter(|(id, address)| *id != saved.member && ids.contains(id) && !address.is_empty());
    BTreeSet::from_iter(others).into_iter().map(|(id, address)| Member { id, address }).collect()
}

async fn copy_from(
    peer: &Member,
    path: &Path,
    saved: &PersistedState,
    info: &MemberInfo,
) -> io::Result<()> {
    let mut copy = StoreCopy::request(saved.member, info, peer).await?;
    let folder = path.parent().expect("a file is in a folder");
    let mut received = ReceivedDatabase::create(folder, Weak::new())?;
    while let Some(chunk) = copy.next_chunk().await? {
        received = spawn_blocking(move || received.take(chunk).map(|()| received)).await??;
    }
    if received.applied < saved.snapshot.index {
        return Err(io::Error::other("its copy is incomplete, or older than this master's log"));
    }
    let path = path.to_owned();
    spawn_blocking(move || replace(&path, received)).await?
}

fn replace(path: &Path, mut received: ReceivedDatabase) -> io::Result<()> {
    received.database.sync().map_err(io::Error::other)?;
    set_aside(path)?;
    received.database.move_to(path).map_err(io::Error::other)
}

fn set_aside(path: &Path) -> io::Result<()> {
    match fs::rename(path, path.with_added_extension(DAMAGED)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
