//! Pulls an image once for all containers that wait for it at the same time, and reports how far it is.
//!
//! Registries count pulls, and an app's tasks tend to start together.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use bollard::models::CreateImageInfo;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use meros_images::{Credentials, ImageName, Keychain};
use meros_plugin_api::pulls::{self, Progress};

use crate::daemon::{Daemon, Failure};

/// An image, its platform, and the task's own credentials.
pub(crate) type Key = (ImageName, String, Option<Credentials>);
type Pull = BoxFuture<'static, Result<(), Failure>>;

/// The pulls that are under way. One ends when nobody waits for it any more.
#[derive(Debug, Default)]
pub(crate) struct Pulls {
    shared: Mutex<HashMap<Key, WeakShared<Pull>>>,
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

impl Pulls {
    pub(crate) fn pull(&self, daemon: &Arc<Daemon>, keychain: &Keychain, key: Key) -> Shared<Pull> {
        let mut pulls = self.shared.lock().unwrap_or_else(PoisonError::into_inner);
        let under_way = pulls.get(&key).and_then(WeakShared::upgrade);
        // One that has ended gives its old result to those who still wait, and to nobody else.
        if let Some(pull) = under_way.filter(|pull| pull.peek().is_none()) {
            return pull;
        }
        pulls.retain(|_, pull| pull.upgrade().is_some());
        let report = self.reports.begin(key.0.to_string());
        let pull = pull(Arc::clone(daemon), keychain.clone(), key.clone(), report).boxed().shared();
        if let Some(weak) = pull.downgrade() {
            pulls.insert(key, weak);
        }
        pull
    }
}

async fn pull(
    daemon: Arc<Daemon>,
    keychain: Keychain,
    (image, platform, own): Key,
    report: pulls::Pull,
) -> Result<(), Failure> {
    let login = keychain.find(own.as_ref(), image.registry(), &image.repository()).await;
    let mut layers = Layers::default();
    let note = |message| {
        layers.note(message);
        report.update(|progress| layers.sum_up(progress));
    };
    let mut pulled = daemon.pull(&image, &platform, login.auth.as_ref(), note).await;
    if let Err(Failure::Refused(refusal)) = &mut pulled {
        refusal.message = [vec![refusal.to_string()], login.problems].concat().join("; ");
    }
    pulled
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
