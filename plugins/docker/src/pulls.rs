//! Pulls an image once for all containers that wait for it at the same time, and reports how far it is.
//!
//! Registries count pulls, and an app's tasks tend to start together.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::{Arc, Mutex};

use bollard::models::CreateImageInfo;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use meros_images::{Credentials, ImageName, Keychain, PullRequest};
use meros_plugin_api::pulls::{self, Progress};
use meros_runtime::sync::lock;

use crate::confined::ConfinedImages;
use crate::daemon::{Daemon, Failure, Refusal};

/// What the containers that share a pull have in common.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    pub(crate) image: ImageName,
    /// Empty for the host's.
    pub(crate) platform: String,
    /// The task's own.
    pub(crate) credentials: Option<Credentials>,
    pub(crate) is_confined: bool,
}

/// Gives the image's name at the daemon.
type Pull = BoxFuture<'static, Result<String, Failure>>;

/// The pulls that are under way. One ends when nobody waits for it any more.
#[derive(Debug)]
pub(crate) struct Pulls {
    shared: Mutex<HashMap<Key, WeakShared<Pull>>>,
    keychain: Keychain,
    pub(crate) confined: Arc<ConfinedImages>,
    pub(crate) reports: pulls::Pulls,
}

/// The layers that the daemon lacks, by their ids in its messages.
#[derive(Default)]
struct Layers(BTreeMap<String, Layer>);

#[derive(Default)]
struct Layer {
    /// Unknown until its download begins.
    bytes: u64,
    downloaded: u64,
    is_unpacked: bool,
    is_retried: bool,
}

impl Key {
    /// The same for the agent's own client.
    pub(crate) fn request(&self) -> Result<PullRequest, Refusal> {
        let platform = Some(&self.platform).filter(|it| !it.is_empty()).map(|it| it.parse());
        Ok(PullRequest {
            name: self.image.clone(),
            platform: platform.transpose().map_err(|why: String| Refusal::new(400, why))?,
            credentials: self.credentials.clone(),
            force: true,
            is_confined: self.is_confined,
        })
    }
}

impl Pulls {
    pub(crate) fn new(work_dir: &Path, registries: meros_images::Settings) -> Self {
        Self {
            shared: Mutex::default(),
            keychain: registries.keychain.clone(),
            confined: Arc::new(ConfinedImages::new(work_dir, registries)),
            reports: pulls::Pulls::default(),
        }
    }

    pub(crate) fn pull(&self, daemon: &Arc<Daemon>, key: Key) -> Shared<Pull> {
        let mut pulls = lock(&self.shared);
        let under_way = pulls.get(&key).and_then(WeakShared::upgrade);
        // One that has ended gives its old result to those who still wait, and to nobody else.
        if let Some(pull) = under_way.filter(|pull| pull.peek().is_none()) {
            return pull;
        }
        pulls.retain(|_, pull| pull.upgrade().is_some());
        let report = self.reports.begin(key.image.to_string());
        let (daemon, own) = (Arc::clone(daemon), key.clone());
        let pull = if key.is_confined {
            let confined = Arc::clone(&self.confined);
            async move { confined.pull(&daemon, &own.request()?, report).await }.boxed()
        } else {
            pull(daemon, self.keychain.clone(), own, report).boxed()
        };
        let pull = pull.shared();
        if let Some(weak) = pull.downgrade() {
            pulls.insert(key, weak);
        }
        pull
    }
}

async fn pull(
    daemon: Arc<Daemon>,
    keychain: Keychain,
    Key { image, platform, credentials, .. }: Key,
    report: pulls::Pull,
) -> Result<String, Failure> {
    let login = keychain.find(credentials.as_ref(), image.registry(), &image.repository()).await;
    let mut layers = Layers::default();
    let note = |message| {
        layers.note(message);
        report.update(|progress| layers.sum_up(progress));
    };
    let mut pulled = daemon.pull(&image, &platform, login.auth.as_ref(), note).await;
    if let Err(Failure::Refused(refusal)) = &mut pulled {
        refusal.message = [vec![refusal.to_string()], login.problems].concat().join("; ");
    }
    pulled.map(|()| image.to_string())
}

impl Layers {
    fn note(&mut self, message: CreateImageInfo) {
        let (Some(id), Some(status)) = (message.id, message.status) else { return };
        if status == "Pulling fs layer" {
            self.0.entry(id).or_default();
            return;
        }
        let Some(layer) = self.0.get_mut(&id) else { return };
        let detail = message.progress_detail.unwrap_or_default();
        let bytes = |number: Option<i64>| number.and_then(|it| u64::try_from(it).ok()).unwrap_or(0);
        match &*status {
            "Downloading" => {
                (layer.downloaded, layer.bytes) = (bytes(detail.current), bytes(detail.total));
            }
            "Download complete" => layer.downloaded = layer.bytes,
            "Pull complete" | "Already exists" => {
                (layer.downloaded, layer.is_unpacked) = (layer.bytes, true);
            }
            _ => {}
        }
        layer.is_retried = status.starts_with("Retrying");
    }

    fn sum_up(&self, progress: &mut Progress) {
        let all = || self.0.values();
        progress.layers = self.0.len();
        progress.layers_unpacked = all().filter(|it| it.is_unpacked).count();
        progress.bytes = all().map(|it| it.bytes.max(it.downloaded)).fold(0, u64::saturating_add);
        progress.bytes_downloaded = all().map(|it| it.downloaded).fold(0, u64::saturating_add);
        progress.retry = all().any(|it| it.is_retried).then(|| "a download has failed".to_owned());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_messages_of_the_daemon_add_up_to_the_progress() {
        let (mut layers, mut progress) = (Layers::default(), Progress::default());
        for (id, status, current, expected) in [
            ("latest", "Pulling from library/a", 0, "0/0 0/0"),
            ("base", "Already exists", 0, "0/0 0/0"),
            ("a", "Pulling fs layer", 0, "0/1 0/0"),
            ("b", "Pulling fs layer", 0, "0/2 0/0"),
            ("a", "Downloading", 30, "0/2 30/100"),
            ("b", "Retrying in 5 seconds", 0, "0/2 30/100 retry"),
            ("b", "Downloading", 10, "0/2 40/200"),
            ("a", "Download complete", 0, "0/2 110/200"),
            ("a", "Extracting", 5, "0/2 110/200"),
            ("a", "Pull complete", 0, "1/2 110/200"),
        ] {
            let detail = json!({"current": current, "total": 100});
            let message = json!({"id": id, "status": status, "progressDetail": detail});
            layers.note(serde_json::from_value(message).expect("a message"));
            layers.sum_up(&mut progress);
            let Progress { layers, layers_unpacked, bytes, bytes_downloaded, retry, .. } =
                &progress;
            let retry = if retry.is_some() { " retry" } else { "" };
            assert_eq!(
                format!("{layers_unpacked}/{layers} {bytes_downloaded}/{bytes}{retry}"),
                expected
            );
        }
    }
}
