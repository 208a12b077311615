//! Puts copies into the trash and takes them out again, as the leader orders, and answers its inquiries.
//!
//! A copy in the trash stays in its folder. Only its record has another name, so that no task gets it.

use std::collections::HashSet;
use std::time::Duration;

use meros_link::volumes::confirmation::Step;
use meros_link::volumes::{Duties, Volume};
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

use super::leader::name_of;
use super::state::Volumes;

const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Nobody tells this agent when another one deletes a driver's volume. So it has its notes checked this often.
const NOTES_INTERVAL: Duration = Duration::from_secs(3_600);

impl Volumes {
    pub(super) async fn tend_trash(&self) {
        let (mut all, mut retired) = (self.leader.duties.subscribe(), HashSet::new());
        let mut notes_checked = Instant::now();
        loop {
            let duties = all.borrow_and_update().clone();
            let is_retired = self.retire_copies(&duties, &mut retired).await;
            let is_done = self.answer_inquiries(&duties).await && is_retired;
            if notes_checked.elapsed() > NOTES_INTERVAL {
                notes_checked = Instant::now();
                self.check_notes().await;
            }
            let pause = if is_done { NOTES_INTERVAL } else { RETRY_PAUSE };
            if let Ok(Err(_)) = timeout(pause, all.changed()).await {
                return;
            }
        }
    }

    /// Whether a copy that the masters take for the remains of a move or a restore must stay. They may have lost the
    /// switch to it.
    pub(super) async fn withholds(&self, volume: &Volume) -> Result<bool, String> {
        let id = volume.id.clone();
        let Some((name, copy)) = self.folder.run(move |it| it.copy(&id)).await? else {
            return Ok(false);
        };
        let masters_compare = self.report(&[name]).await?;
        match copy.is_disposable(masters_compare) {
            true => Ok(false),
            false if masters_compare => Ok(true),
            false => Err(format!(
                "tasks have used this copy of {}, so it stays. The masters find it after `meros upgrade --finalize`",
                volume.name
            )),
        }
    }

    /// `retired` has the ids that need no further look. Returns false if it has to be repeated.
    async fn retire_copies(&self, duties: &Duties, retired: &mut HashSet<String>) -> bool {
        let ids = HashSet::<String>::from_iter(duties.retired.iter().map(|it| it.id.clone()));
        retired.retain(|id| ids.contains(id));
        duties.newly_retired.iter().for_each(|it| _ = retired.remove(&it.id));
        for id in &ids - &*retired {
            let own = id.clone();
            match self.folder.run(move |it| it.retire(&own)).await {
                Ok(()) => _ = retired.insert(id),
                Err(reason) => warn!(id, reason, "could not put a volume into the trash"),
            }
        }
        for volume in duties.newly_retired.iter().filter(|it| retired.contains(&it.id)) {
            if self.leader.confirm(volume, Step::Retired(true)).await.is_err() {
                return false;
            }
        }
        true
    }

    /// Returns false if it has to be repeated.
    async fn answer_inquiries(&self, duties: &Duties) -> bool {
        let mut names = Vec::new();
        for inquiry in &duties.inquiries {
            let Some(volume) = inquiry.volume.as_ref() else { continue };
            names.push(name_of(volume));
            let Some(history) = inquiry.reinstated.clone() else { continue };
            let id = volume.id.clone();
            match self
                .folder
                .run(move |it| it.reinstate(&id, serde_json::from_str(&history)?))
                .await
            {
                Ok(()) => info!(volume.namespace, volume.name, "reinstated a volume"),
                Err(reason) => warn!(volume.name, reason, "could not reinstate a volume"),
            }
        }
        names.is_empty() || self.report(&names).await.is_ok()
    }

    async fn check_notes(&self) {
        let notes = self.folder.run(|it| Ok(it.notes())).await.unwrap_or_default();
        if !notes.is_empty() {
            // The next check comes anyway.
            let _ = self.report(&Vec::from_iter(notes.into_iter().map(|(name, _)| name))).await;
        }
    }
}
