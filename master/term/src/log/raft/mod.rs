//! Replicated logs: runs [`meros_master_raft`] with threads, files and connections.
//!
//! ```text
//! core ──operations──▶ LeaderLog ──▶ Driver ──▶ MemberStorage, StateMachine
//!                                    ▲    └───▶ Peers ──▶ PeerConnection ──▶ other masters
//! other masters ──▶ RaftService ──▶ Node
//! ```
//!
//! Start at [`node`]. A group is a name, a folder ([`storage`]) and a state machine
//! ([`state_machine`]). There are two, so that neither waits for the other: the [`registry`] and the
//! state store for frameworks ([`crate::store`]).
//!
//! Commit latency is mostly the time for threads to wake up. A thread that has a message therefore
//! writes it to the other masters' connections itself, and a thread that reads one handles it at
//! once (`proto/runtime/src/tls`). A single master is a group of one: it commits on the core's own
//! thread with one write to the disk.

mod disk_watch;
mod driver;
pub mod entry;
mod inbox;
mod join;
mod moves;
mod node;
mod peer_connection;
mod peers;
mod record;
mod redirect;
mod registry;
mod replacement;
mod service;
mod single_member;
mod snapshot_transfer;
mod state_machine;
mod storage;
mod store_copy;
#[cfg(test)]
pub(crate) mod tests;

use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use meros_master_core::registry::State;
use meros_master_raft::{MemberId, PersistedState};
use meros_proto::raft::{Member, Snapshot};
use meros_runtime::whole_file::{self, sync_folder};
use meros_runtime::work_dir::WorkDir;

pub use disk_watch::DiskWatch;
pub use driver::Membership;
pub use join::join;
pub use moves::look_for_peers;
pub use node::{MasterAddress, MemberInfo, Members, Node, RaftStatus};
pub use redirect::{LeaderAddress, redirect_to_leader};
pub use registry::{LeaderLog, Registry};
pub use replacement::replace_if_damaged;
pub use service::RaftService;
pub use single_member::{create_single, has_registry, read_for_recovery, replace_by_single};
pub use snapshot_transfer::{SnapshotReceiver, SnapshotTransfer};
pub use state_machine::StateMachine;
pub use storage::StorageError;
pub use store_copy::StoreCopy;

/// The folder for all groups, in the work directory.
const GROUPS: &str = "raft";
pub const REGISTRY: &str = "registry";
pub const STORE: &str = "store";
/// An empty file in the registry's folder. It tells a lost store from one that has yet to be created.
const HAS_STORE: &str = "has-store-v1";

/// Each message is one line for the operator.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The log of this group is shorter than the leader knows it.
    #[error("the {0} log has lost entries")]
    LostEntries(&'static str),
    /// The other masters don't take a new member for the damaged one.
    #[error(
        "a log is damaged ({damage}), and {refusal}. `meros master remove` this one if they still list it, \
         and join it again with an empty work directory"
    )]
    NotReplaced { damage: String, refusal: String },
}

/// Starts this master's member of the registry's group.
///
/// The first start creates a group of one, or, if the master is to join others, a member that waits
/// for their leader.
///
/// # Errors
/// See [`LogError`].
pub fn open(
    work_dir: &WorkDir,
    info: MemberInfo,
    joins: bool,
) -> Result<(Node<Registry>, JoinHandle<()>), LogError> {
    meros_runtime::private::restrict(&work_dir.file(GROUPS));
    let has_store = folder(work_dir, STORE).exists();
    let folder = folder(work_dir, REGISTRY);
    if !storage::MemberStorage::exists_in(&folder) {
        // A store without a registry is what is left of a cluster, so this is no first start.
        if storage::MemberStorage::has_lost_log(&folder) || (has_store && !joins) {
            return Err(StorageError::missing_log(&folder).into());
        }
        let id = new_member_id();
        let saved = if joins {
            PersistedState::joining(id)
        } else {
            let member = Member { id, address: info.address.internal.clone() };
            PersistedState::founding(member, Registry::encode(&State::default()))
        };
        storage::MemberStorage::create(&folder, REGISTRY, &saved)?;
    }
    let version = info.registry_version;
    let open = |snapshot: &Snapshot| Registry::open(snapshot, version);
    Ok(Node::start(&folder, REGISTRY, info, open)?)
}

/// The folder with the files of this master's member of `group`.
pub fn folder(work_dir: &WorkDir, group: &str) -> PathBuf {
    work_dir.file(GROUPS).join(group)
}

/// Reads a member's files if they exist.
pub fn saved(folder: &Path, group: &str) -> Result<Option<PersistedState>, StorageError> {
    let has_existed = group == STORE && folder.with_file_name(REGISTRY).join(HAS_STORE).exists();
    match storage::MemberStorage::exists_in(folder) {
        true => Ok(Some(storage::MemberStorage::open(folder, group)?.1)),
        false if has_existed || storage::MemberStorage::has_lost_log(folder) => {
            Err(StorageError::missing_log(folder))
        }
        false => Ok(None),
    }
}

/// Records that the store's member exists. From then on, its absence is damage.
pub fn expect_store(work_dir: &WorkDir) -> Result<(), StorageError> {
    let path = folder(work_dir, REGISTRY).join(HAS_STORE);
    if path.exists() {
        return Ok(());
    }
    sync_folder(&folder(work_dir, STORE))
        .and_then(|()| whole_file::replace(&path, b"", 0o600))
        .map_err(|error| StorageError::Io { path, error })
}

/// Replaces a member's files by those of a new one.
pub fn create(folder: &Path, group: &str, saved: &PersistedState) -> Result<(), StorageError> {
    storage::MemberStorage::create(folder, group, saved)
}

/// A random ID, since IDs must never be reused. Zero means none.
fn new_member_id() -> MemberId {
    uuid::Uuid::new_v4().as_u64_pair().0.max(1)
}
