//! Tells the masters every second that this host is alive, what its clock shows, and which of its parts fail.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, SystemTime};

use meros_proto::services::{FailedFrontend, Heartbeat, WatchRequest};
use meros_runtime::spawn::spawn;
use meros_runtime::tls::identity::Identities;
use meros_services::liveness::HEARTBEAT_INTERVAL;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

/// For the last heartbeat to leave the process. Masters don't acknowledge it.
const FAREWELL: Duration = Duration::from_millis(200);

/// What heartbeats say. Clones are the same one.
#[derive(Clone)]
pub struct Heartbeats(watch::Sender<Heartbeat>);

impl Heartbeats {
    /// `publish_address` is `None` without a load balancer.
    pub(crate) fn new(address: SocketAddr, publish_address: Option<Ipv4Addr>) -> Self {
        Self(watch::Sender::new(Heartbeat {
            address: address.to_string(),
            publish_address: publish_address.map(|it| it.to_string()).unwrap_or_default(),
            ..Heartbeat::default()
        }))
    }

    /// Sends them over a stream until the handle is dropped. A change is sent at once.
    pub(crate) fn send_over(
        &self,
        requests: mpsc::Sender<WatchRequest>,
        identities: Identities,
    ) -> AbortOnDropHandle<()> {
        let mut current = self.0.subscribe();
        AbortOnDropHandle::new(spawn(async move {
            while let Ok(permit) = requests.reserve().await {
                let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
                let until = identities.borrow().as_ref().map(|identity| identity.until());
                let heartbeats = vec![Heartbeat {
                    sent_ms: now.as_millis().try_into().unwrap_or_default(),
                    certificate_until: until.unwrap_or_default().as_secs(),
                    ..current.borrow_and_update().clone()
                }];
                permit.send(WatchRequest { heartbeats, ..WatchRequest::default() });
                if let Ok(Err(_)) = timeout(HEARTBEAT_INTERVAL, current.changed()).await {
                    return;
                }
            }
        }))
    }

    pub(crate) fn set_failed(&self, failed: Vec<FailedFrontend>) {
        self.0.send_if_modified(|it| std::mem::replace(&mut it.failed, failed) != it.failed);
    }

    /// Names the folder of a disk that hangs, and says whether the syslog server is out of reach.
    pub fn set_troubles(&self, hung_folder: Option<&Path>, syslog_fails: bool) {
        let hung_folder = hung_folder.map(|path| path.display().to_string()).unwrap_or_default();
        self.0.send_if_modified(|heartbeat| {
            (heartbeat.hung_folder, heartbeat.syslog_fails) = (hung_folder, syslog_fails);
            // The next regular one is early enough.
            false
        });
    }

    /// Asks the leader for a grace period.
    pub(crate) async fn announce_restart(&self) {
        self.0.send_modify(|heartbeat| heartbeat.restarting = true);
        if self.0.receiver_count() > 0 {
            sleep(FAREWELL).await;
        }
    }
}
