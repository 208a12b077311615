//! How many servers have each blob. The leader asks them when somebody wants to know.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use meros_api::images::Copies;
use meros_objects::Spec;
use meros_objects::kinds::blob::Blob;
use meros_objects::kinds::image::Image;
use tokio::time::{Instant, sleep};

use crate::Blobs;

/// How long the removal of a master waits for the others to fetch what it has.
const HANDOVER_WAIT: Duration = Duration::from_secs(20);
const HANDOVER_PAUSE: Duration = Duration::from_millis(500);

/// Each voter's address, with the blobs that it lacks if it has answered.
struct Survey(Vec<(String, Option<BTreeSet<String>>)>);

impl Blobs {
    /// The tags in the namespaces that `is_shown` takes, as far as too few servers have them.
    pub async fn copies(&self, is_shown: impl Fn(&str) -> bool) -> Copies {
        let mut copies = Copies::default();
        let Some(survey) = self.survey().await else { return copies };
        copies
            .silent_servers
            .extend(survey.0.iter().filter(|it| it.1.is_none()).map(|it| it.0.clone()));
        copies.incomplete_servers = survey.incomplete();
        self.objects.read(|contents| {
            let table = &contents.table;
            for tag in table.list(Image::KIND.name, None).filter(|it| is_shown(&it.key.namespace)) {
                let parts = table.blobs_below(&tag.key.namespace, tag.image_manifest());
                let fewest = parts.keys().map(|blob| survey.holders(blob, "")).min().unwrap_or(0);
                let name = format!("{}/{}", tag.key.namespace, tag.key.name);
                match fewest {
                    0 => copies.lost.push(name),
                    _ if fewest <= survey.0.len() / 2 => copies.endangered.push(name),
                    _ => {}
                }
            }
        });
        copies
    }

    /// Waits until a majority of the other voters has each blob that the master at `leaving` has.
    ///
    /// # Errors
    /// They haven't yet. The text is for the operator.
    pub async fn hand_over(&self, leaving: &str) -> Result<(), String> {
        let deadline = Instant::now() + HANDOVER_WAIT;
        loop {
            let Some(survey) = self.survey().await else { return Ok(()) };
            let needed = survey.needed_from(leaving);
            if needed == 0 {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(format!(
                    "Too few of the other masters have {needed} of its images' layers and files yet: \
                     try again when they have fetched them, and check that their disks have room"
                ));
            }
            sleep(HANDOVER_PAUSE).await;
        }
    }

    /// `None`: the cluster has no blobs.
    async fn survey(&self) -> Option<Survey> {
        self.objects.read(|it| it.table.list(Blob::KIND.name, None).next().map(drop))?;
        let members = self.masters.members().map(|it| it.all).unwrap_or_default();
        let silent = &Vec::from_iter(
            members.into_iter().filter(|it| !it.is_active).map(|it| it.member.address),
        );
        let ask = |address: String| async move {
            let missing =
                if silent.contains(&address) { None } else { self.missing_at(&address).await };
            (address, missing)
        };
        Some(Survey(join_all(self.voters().into_iter().map(ask)).await))
    }
}

impl Survey {
    fn holders(&self, blob: &str, except: &str) -> usize {
        let others = self.0.iter().filter(|it| it.0 != except).flat_map(|it| &it.1);
        others.filter(|missing| !missing.contains(blob)).count()
    }

    /// A blob that nobody has makes no server incomplete.
    fn incomplete(&self) -> Vec<String> {
        let can_fetch = |blob: &String| self.holders(blob, "") > 0;
        let lacking = self.0.iter().filter(|(_, missing)| missing.iter().flatten().any(can_fetch));
        lacking.map(|(address, _)| address.clone()).collect()
    }

    /// A master that doesn't answer takes no copy away.
    fn needed_from(&self, leaving: &str) -> usize {
        let Some((_, Some(own))) = self.0.iter().find(|it| it.0 == leaving) else { return 0 };
        let lacked = BTreeSet::from_iter(self.0.iter().flat_map(|it| &it.1).flatten());
        let is_needed = |blob: &&String| self.holders(blob, leaving) <= (self.0.len() - 1) / 2;
        lacked.into_iter().filter(|blob| !own.contains(*blob)).filter(is_needed).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_is_needed_until_a_majority_of_the_rest_has_what_it_has() {
        // For each master the blobs that it lacks; `?` doesn't answer. The first one leaves.
        for (masters, needed, incomplete) in [
            ("- - -", 0, ""),
            ("- a -", 1, "1"),
            ("- ab", 2, "1"),
            ("a a a", 0, ""),
            ("? a -", 0, "1"),
            ("- a - - -", 0, "1"),
            ("- a ? - -", 1, "1"),
        ] {
            let lacks = |word: &str| {
                (word != "?").then(|| word.matches(char::is_alphabetic).map(String::from).collect())
            };
            let all =
                masters.split(' ').enumerate().map(|(at, word)| (at.to_string(), lacks(word)));
            let survey = Survey(all.collect());
            assert_eq!(survey.needed_from("0"), needed, "{masters}");
            assert_eq!(survey.incomplete().concat(), incomplete, "{masters}");
        }
    }
}
