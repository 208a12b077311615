//! Pulls an image once for all containers that wait for it at the same time.
//!
//! Registries count pulls, and an app's tasks tend to start together.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use meros_images::ImageName;
use meros_images::RegistryAuth;

use crate::daemon::{Daemon, Failure};

type Key = (ImageName, String, Option<RegistryAuth>);
type Pull = BoxFuture<'static, Result<(), Failure>>;

/// The pulls that are under way. One ends when nobody waits for it any more.
#[derive(Debug, Default)]
pub(crate) struct Pulls(Mutex<HashMap<Key, WeakShared<Pull>>>);

impl Pulls {
    pub(crate) async fn pull(
        &self,
        daemon: &Arc<Daemon>,
        image: &ImageName,
        platform: &str,
        auth: Option<RegistryAuth>,
    ) -> Result<(), Failure> {
        self.join(daemon, (image.clone(), platform.to_owned(), auth)).await
    }

    fn join(&self, daemon: &Arc<Daemon>, key: Key) -> Shared<Pull> {
        let mut pulls = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let under_way = pulls.get(&key).and_then(WeakShared::upgrade);
        // One that has ended gives its old result to those who still wait, and to nobody else.
        if let Some(pull) = under_way.filter(|pull| pull.peek().is_none()) {
            return pull;
        }
        pulls.retain(|_, pull| pull.upgrade().is_some());
        let (daemon, (image, platform, auth)) = (Arc::clone(daemon), key.clone());
        let pull =
            async move { daemon.pull(&image, &platform, auth.as_ref()).await }.boxed().shared();
        if let Some(weak) = pull.downgrade() {
            pulls.insert(key, weak);
        }
        pull
    }
}
