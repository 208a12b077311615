//! What volumes use, and who exceeds a limit or exhausts a host: `/usage/quotas`.

use meros_api::usage::{Problem, QuotaUse, VolumeUse};
use meros_objects::Key;

use crate::client::api::Api;
use crate::output::numbers::number;

#[derive(Debug, Default)]
pub struct Quotas(pub QuotaUse);

impl Quotas {
    /// Empty if the master doesn't say.
    pub async fn read(master: &Api) -> Self {
        master.get("/usage/quotas").await.map(Self).unwrap_or_default()
    }

    /// The MiB in a volume, if they are known.
    pub fn used_by(&self, volume: &Key) -> Option<f64> {
        self.volume(volume).map(|it| it.disk)
    }

    /// The same for a table, with the limit if there is one: `12.5/100`.
    pub fn cell_of(&self, volume: &Key) -> String {
        match self.volume(volume) {
            Some(VolumeUse { disk, limit: Some(limit), .. }) => {
                format!("{disk:.1}/{}", number(*limit))
            }
            Some(VolumeUse { disk, .. }) => format!("{disk:.1}"),
            None => String::new(),
        }
    }

    /// Sentences about an app itself, its namespace's quota, and whatever has exhausted one of its agents.
    pub fn concerning(&self, app: &str, agents: &[&str]) -> Vec<String> {
        let namespace = app.split('/').nth(1).unwrap_or_default();
        let concerns = |it: &&Problem| {
            it.name == app
                || it.name == namespace && it.namespace == namespace
                || it.agent_id.as_deref().is_some_and(|agent| agents.contains(&agent))
        };
        let sentence = |it: &Problem| format!("{} ({}): {}", it.name, it.state, it.detail);
        self.0.problems.iter().filter(concerns).map(sentence).collect()
    }

    fn volume(&self, key: &Key) -> Option<&VolumeUse> {
        self.0.volumes.iter().find(|it| it.namespace == key.namespace && it.name == key.name)
    }
}
