//! The boots of its host that a work directory has seen. They tell an outdated copy of a disk from a host that has moved.
//!
//! The masters remember the boot in which an agent has registered last. A copy that was made before that boot lacks it.

use std::fs;
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use meros_agent_base::{host, work_dir};
use meros_proto::trust::enrolment_client::EnrolmentClient;
use meros_proto::trust::{LastBoot, LocateRequest};
use meros_runtime::tls::connect::MasterConnector;
use meros_runtime::tls::identity::Identity;
use meros_runtime::whole_file;
use tracing::warn;

use crate::link::Masters;

/// Masters that were restored from a backup remember an earlier boot.
const KEPT_MAX: usize = 200;
/// A boot waits for so long if no master answers.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Adds `boot` to the list. Call it before the agent registers.
pub(crate) fn note(work_dir: &Path, boot: &str) {
    let known = read(work_dir);
    if known.last().is_some_and(|last| last == boot) {
        return;
    }
    let kept = known[known.len().saturating_sub(KEPT_MAX - 1)..].iter().map(String::as_str);
    let text = String::from_iter(kept.chain([boot]).flat_map(|line| [line, "\n"]));
    let file = work_dir.join(work_dir::BOOTS);
    if let Err(error) = whole_file::replace(&file, text.as_bytes(), 0o600) {
        warn!(%error, "can't note this boot of the host");
        // Without a list, the host is never taken for a copy.
        let _ = fs::remove_file(file);
    }
}

/// The address of a host that has run as the agent `id` since this work directory did. `None` also if no master
/// answers, or the agent has already run in this boot.
pub async fn find_successor(work_dir: &Path, id: &str, identity: Identity) -> Option<String> {
    let known = read(work_dir);
    if *known.last()? == host::boot_id() {
        return None;
    }
    let connector = MasterConnector::Member(identity.into());
    let ask = async |master: &String| {
        let mut client =
            EnrolmentClient::new(connector.connect(master, ANSWER_TIMEOUT).await.ok()?);
        Some(client.locate(LocateRequest { agent_id: id.to_owned() }).await.ok()?.into_inner())
    };
    let masters = Masters::kept_in(Vec::new(), work_dir.join(work_dir::MASTERS));
    let asking = masters.all().map(|master| tokio::time::timeout(ANSWER_TIMEOUT, ask(master)));
    let answers = Vec::from_iter(join_all(asking).await.into_iter().flatten().flatten());
    successor(&known, answers)
}

/// A standby may lag behind, so a single master that knows this disk is enough.
fn successor(known: &[String], mut answers: Vec<LastBoot>) -> Option<String> {
    let is_current = answers.iter().any(|it| known.contains(&it.boot_id));
    answers.pop().filter(|_| !is_current).map(|it| it.ip)
}

fn read(work_dir: &Path) -> Vec<String> {
    let text = fs::read_to_string(work_dir.join(work_dir::BOOTS)).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_boots_are_kept_once_each() {
        let folder = tempfile::tempdir().expect("a folder");
        let sample = include_str!("../../tests/formats/0.4.0/boots-v1");
        fs::write(folder.path().join(work_dir::BOOTS), sample).expect("it is writable");
        for boot in (1..KEPT_MAX).flat_map(|number| [number, number]) {
            note(folder.path(), &boot.to_string());
        }
        let known = read(folder.path());
        assert_eq!((known.len(), Some(&*known[0])), (KEPT_MAX, sample.lines().last()));
    }

    #[test]
    fn a_disk_is_outdated_only_if_no_master_remembers_one_of_its_boots() {
        let of = |boots: &[&str]| {
            let answer =
                |boot: &&str| LastBoot { ip: "ip".to_owned(), boot_id: (*boot).to_owned() };
            successor(&["a".to_owned(), "b".to_owned()], boots.iter().map(answer).collect())
        };
        assert_eq!([of(&[]), of(&["a"]), of(&["b", "c"])], [None, None, None]);
        assert_eq!(of(&["c", "c"]).as_deref(), Some("ip"));
    }
}
