//! Replaces this master's members by new ones if the log or snapshot of one is damaged.
//!
//! A damaged member has forgotten votes and entries that the others count on, so it never runs again. The files of the
//! other group say who it was, and where the other masters are. Its files stay in place until their leader has
//! committed the replacement, so a crash at any step repeats the repair, and never founds another cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use meros_master_raft::{MemberId, PersistedState};
use meros_proto::raft::Member;
use meros_proto::raft::change::Kind;
use meros_proto::raft::entry::Payload;
use meros_runtime::log_file::OpenError;
use meros_runtime::whole_file::sync_folder;
use meros_runtime::work_dir::WorkDir;
use tracing::{error, info};

use super::{
    GROUPS, LogError, MemberInfo, REGISTRY, STORE, StorageError, create, folder, join,
    new_member_id, saved,
};

/// The folder that takes the place of [`GROUPS`].
const NEW_GROUPS: &str = "raft.new";
/// The last damaged files, which are kept for the operator.
const DAMAGED_GROUPS: &str = "raft.damaged";

/// Waits for the other masters if there is damage. Does nothing if they are too few to repair it: opening the
/// groups reports it then. `shortened` is a group that has lost entries. Returns whether the members are replaced.
///
/// # Errors
/// The masters refuse the replacement, or the file system refuses something.
pub async fn replace_if_damaged(
    work_dir: &WorkDir,
    info: &MemberInfo,
    shortened: Option<&str>,
) -> Result<bool, LogError> {
    let (groups, new_groups) = (work_dir.file(GROUPS), work_dir.file(NEW_GROUPS));
    if !groups.exists() && new_groups.exists() {
        move_folder(&new_groups, groups)?;
        return Ok(true);
    }
    let Some((damage, intact)) = find_damage(work_dir, shortened) else { return Ok(false) };
    let Some(peers) = peers_with_a_majority(&intact) else { return Ok(false) };
    error!(%damage, "a log is damaged; this master joins the others again, under a new id");

    let id = create_successor(&new_groups.join(REGISTRY))?;
    let successor = Member { id, address: info.address.internal.clone() };
    let replaced = join::replace(intact.member, successor, info, &peers).await;
    replaced.map_err(|refusal| LogError::NotReplaced { damage, refusal })?;
    move_folder(&groups, work_dir.file(DAMAGED_GROUPS))?;
    move_folder(&new_groups, groups)?;
    info!(id, "this master is replaced, and gets the logs from the leader");
    Ok(true)
}

/// What is wrong with the files of one group, and the content of the other's. If the cause is a later release's
/// format, the leader refuses this release.
fn find_damage(work_dir: &WorkDir, shortened: Option<&str>) -> Option<(String, PersistedState)> {
    let inspect = |group| {
        let folder = folder(work_dir, group);
        let (path, why) = match saved(&folder, group) {
            Ok(Some(saved)) if saved.is_whole() && shortened != Some(group) => {
                return Some(Ok(saved));
            }
            Ok(Some(_)) => (folder, "entries are missing".to_owned()),
            // The registry's member is always created first.
            Ok(None) if group == REGISTRY => (folder, "the log is missing".to_owned()),
            Err(
                StorageError::Damaged { path, why, .. }
                | StorageError::Inconsistent { path, why }
                | StorageError::File(OpenError::Foreign { path, why }),
            ) => (path, why),
            // It is new, or may be readable next time.
            Ok(None) | Err(StorageError::File(_) | StorageError::Io { .. }) => return None,
        };
        Some(Err(format!("{}: {why}", path.display())))
    };
    match (inspect(REGISTRY)?, inspect(STORE)?) {
        (Ok(intact), Err(damage)) | (Err(damage), Ok(intact)) => Some((damage, intact)),
        _ => None,
    }
}

/// The addresses of the other voters, if those can elect a leader without this member.
fn peers_with_a_majority(saved: &PersistedState) -> Option<Vec<String>> {
    let mut voters = BTreeMap::from_iter(saved.snapshot.voters.iter().map(|it| (it.id, it)));
    for entry in saved.entries.iter().filter(|entry| entry.index > saved.snapshot.index) {
        let Some(Payload::Change(change)) = &entry.payload else { continue };
        let Some(member) = &change.member else { continue };
        match change.kind() {
            Kind::Voter => voters.insert(member.id, member),
            _ => voters.remove(&member.id),
        };
    }
    let majority = voters.len() / 2 + 1;
    voters.remove(&saved.member);
    // The registry's log lacks the address of a restored master.
    let addresses = voters.values().map(|it| it.address.clone()).filter(|it| !it.is_empty());
    Some(Vec::from_iter(addresses)).filter(|all| voters.len() >= majority && !all.is_empty())
}

/// An interrupted repair keeps its id, which the leader may know already.
fn create_successor(folder: &Path) -> Result<MemberId, StorageError> {
    if let Some(earlier) = saved(folder, REGISTRY)? {
        return Ok(earlier.member);
    }
    let id = new_member_id();
    create(folder, REGISTRY, &PersistedState::joining(id))?;
    let synced = folder.ancestors().take(2).try_for_each(sync_folder);
    synced.map(|()| id).map_err(|error| StorageError::Io { path: folder.to_owned(), error })
}

fn move_folder(from: &Path, to: PathBuf) -> Result<(), StorageError> {
    let moved = match fs::remove_dir_all(&to) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => fs::rename(from, &to).and_then(|()| sync_folder(&to)),
    };
    moved.map_err(|error| StorageError::Io { path: to, error })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use meros_proto::raft::{Change, Entry};

    use super::*;

    #[test]
    fn only_peers_that_are_a_majority_can_replace_a_member() {
        use Kind::{Learner, Removed, Voter};
        let member = |id: MemberId| Member { id, address: id.to_string() };
        for (me, changes, expected) in [
            (1, &[][..], None),
            (1, &[(Voter, 2)], None),
            (1, &[(Voter, 2), (Learner, 3)], None),
            (1, &[(Voter, 2), (Voter, 3)], Some("2,3")),
            (1, &[(Voter, 2), (Voter, 3), (Removed, 2)], None),
            (2, &[(Learner, 2)], Some("1")),
        ] {
            let mut saved = PersistedState::founding(member(1), Bytes::new());
            saved.member = me;
            for (index, (kind, id)) in (saved.snapshot.index + 1..).zip(changes) {
                let change = Change { kind: (*kind).into(), member: Some(member(*id)) };
                let payload = Some(Payload::Change(change));
                saved.entries.push(Entry { index, payload, ..Entry::default() });
            }
            let peers = peers_with_a_majority(&saved).map(|all| all.join(","));
            assert_eq!(peers.as_deref(), expected, "{changes:?}");
        }
    }
}
