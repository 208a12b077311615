//! Tells the leader which copies are here: all before each stream of duties, and later those that it asks for.

use std::collections::BTreeMap;

use meros_link::volumes::{Copies, CopyReport};
use meros_runtime::sync::lock;
use meros_volumes::DiskCopy;
use serde_json::json;
use tokio::time::timeout;
use tonic::Status;

use super::folder::Name;
use super::leader::Session;
use super::state::Volumes;

/// The leader takes each part in a few transactions at most, and has room for a part and one more name.
const NAMES_PER_CALL: usize = 100;
const PART_BYTES: usize = 128 << 10;
/// For one name. Those in the trash are left out first.
const COPIES_MAX: usize = 64;

impl Volumes {
    /// Reports these names in the current session. Returns whether the masters compare copies.
    pub(super) async fn report(&self, names: &[Name]) -> Result<bool, String> {
        let mut sessions = self.leader.session.subscribe();
        let session = sessions.borrow_and_update().clone().ok_or("no master leads")?;
        // A report isn't repeated, since the disk may have changed by then.
        tokio::select! {
            answer = self.report_in(&session, Some(names)) => answer.map_err(|it| it.message().to_owned()),
            _ = sessions.changed() => Err("the leader was lost".to_owned()),
        }
    }

    /// `None` means all names that have a copy.
    pub(super) async fn report_in(
        &self,
        session: &Session,
        names: Option<&[Name]>,
    ) -> Result<bool, Status> {
        let _turn = self.reporting.lock().await;
        let mut all = self.folder.run(|it| Ok(it.copies())).await.map_err(Status::internal)?;
        if let Some(names) = names {
            let take = |name: &Name| (name.clone(), all.get(name).cloned().unwrap_or_default());
            all = BTreeMap::from_iter(names.iter().map(take));
        }
        let (mut rest, mut is_compared) = (all.into_iter().peekable(), false);
        while rest.peek().is_some() {
            let (mut names, mut bytes) = (Vec::new(), 0);
            while names.len() < NAMES_PER_CALL
                && bytes < PART_BYTES
                && let Some((name, copies)) = rest.next()
            {
                let copies = self.describe(name, copies);
                bytes += copies.copies.iter().map(String::len).sum::<usize>();
                names.push(copies);
            }
            let (mut client, agent) = (session.client.clone(), Some(session.agent.clone()));
            let call = timeout(
                meros_link::volumes::KEEP_ALIVE,
                client.report_copies(CopyReport { agent, names }),
            );
            let answer = call.await.map_err(|_| Status::unavailable("the master is silent"))??;
            let answer = answer.into_inner();
            is_compared = answer.is_compared;
            let forget = self
                .folder
                .run(move |it| answer.outdated.iter().try_for_each(|id| it.forget_note(id)));
            // The next report names them again.
            let _ = forget.await;
        }
        Ok(is_compared)
    }

    fn describe(&self, name: Name, mut copies: Vec<DiskCopy>) -> Copies {
        copies.sort_by_key(|copy| copy.is_retired);
        copies.truncate(COPIES_MAX);
        let is_used = lock(&self.uses).has_volume(&name);
        for copy in &mut copies {
            copy.is_mounted =
                is_used && !copy.is_retired && !copy.is_unused && copy.sealed_for.is_none();
            if let Some(state) = copy.csi.as_mut().filter(|_| !is_used) {
                state.nodes.clear();
            }
        }
        let copies = copies.iter().map(|copy| json!(copy).to_string()).collect();
        Copies { namespace: name.0, name: name.1, copies }
    }
}
