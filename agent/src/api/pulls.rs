//! `GET /pulls?images=NAME,...`: how far the pulls of these images are, as server-sent events.
//!
//! Each event has all of them. It follows a change, at most two a second, and nothing goes through the core.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::select_all;
use http::{Method, StatusCode};
use meros_api::hosts::{Pull, PullEvent};
use meros_images::ImageName;
use meros_plugin_api::authz::{Action, Object};
use meros_plugin_api::pulls::{Progress, Pulls};
use meros_runtime::http::media;
use meros_runtime::spawn::spawn;
use serde_json::json;
use tokio::sync::{Semaphore, mpsc, watch};

use super::answer::{invalid, lacks};
use super::{Answer, Api, Request};
use crate::api::Route;

const FOLLOWERS_MAX: usize = 256;
const PAUSE: Duration = Duration::from_millis(500);

/// The places for open streams.
pub(super) struct Followers(Arc<Semaphore>);

impl Default for Followers {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(FOLLOWERS_MAX)))
    }
}

impl Api {
    /// The caller has to name the images, so that it learns of no other user's.
    pub(super) fn pulls(&self, request: &Request) -> Answer {
        if request.method != Method::GET {
            let refusal = media::unexpected_method("GET", &request.method);
            return Answer::text(StatusCode::METHOD_NOT_ALLOWED, refusal).with("allow", "GET");
        }
        if !self.may(request, Action::GetEndpoint, &Object::Path(Route::Containers.path())) {
            return lacks(Action::GetEndpoint, "read this endpoint");
        }
        let names = request.query.get("images").unwrap_or_default().split(',');
        let mut images: HashSet<String> =
            match names.map(|it| ImageName::parse(it).map(|it| it.canonical())).collect() {
                Ok(images) => images,
                Err(error) => return invalid(format!("images: {error}")),
            };
        // A pull doesn't tell whose it is.
        if self.viewer(request).is_confined() {
            images.clear();
        }
        let Ok(place) = Arc::clone(&self.pull_followers.0).try_acquire_owned() else {
            return Answer::text(StatusCode::SERVICE_UNAVAILABLE, "Too many clients follow pulls");
        };
        let built_in = self.access.iter().map(|access| access.containerizer.pulls());
        let sources = built_in.chain(self.runtimes.pulls()).map(Pulls::watch).collect();
        let (events, stream) = mpsc::channel(1);
        spawn(request.stopping.clone().run_until_cancelled_owned(async move {
            let _place = place;
            tokio::select! {
                () = events.closed() => {}
                _ = report(sources, &images, &events) => {}
            }
        }));
        Answer::events("text/event-stream", stream)
    }
}

/// Ends with the client or with a runtime.
async fn report(
    mut sources: Vec<watch::Receiver<BTreeMap<u64, Progress>>>,
    images: &HashSet<String>,
    events: &mpsc::Sender<Bytes>,
) -> Option<()> {
    let is_wanted = |it: &&Progress| {
        ImageName::parse(&it.image).is_ok_and(|it| images.contains(&it.canonical()))
    };
    let mut last = None;
    loop {
        let mut pulls = Vec::new();
        for source in &mut sources {
            pulls.extend(source.borrow_and_update().values().filter(is_wanted).map(describe));
        }
        if last.as_ref() != Some(&pulls) {
            let event = PullEvent { pulls };
            events.send(format!("data: {}\n\n", json!(event)).into()).await.ok()?;
            last = Some(event.pulls);
        }
        // A simulated agent has none.
        sources.first()?;
        tokio::time::sleep(PAUSE).await;
        select_all(sources.iter_mut().map(|it| Box::pin(it.changed()))).await.0.ok()?;
    }
}

fn describe(pull: &Progress) -> Pull {
    Pull {
        image: pull.image.clone(),
        layers: pull.layers,
        layers_unpacked: pull.layers_unpacked,
        bytes: pull.bytes,
        bytes_downloaded: pull.bytes_downloaded,
        retry: pull.retry.clone(),
    }
}
