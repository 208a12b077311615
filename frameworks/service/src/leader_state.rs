//! The current leader, for requests: this process, another one, or none.

use std::sync::Arc;
use std::time::Duration;

use meros_runtime::client::role::RoleClient;
use meros_runtime::tls::accept::TlsMode;
use tokio::sync::watch;

use crate::framework::Handler;
use crate::term::Term;
use crate::tls::Certificates;

/// How long a request waits for a leader while there is none.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(2_500);
/// How long a leader may still take for an answer after it was replaced.
const LAST_ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Which process answers requests.
#[derive(Clone)]
pub(crate) enum Leadership {
    /// This process answers.
    Leading(Arc<Term>, Arc<dyn Handler>),
    /// The process at this `host:port` does.
    Following(Arc<str>),
    /// There is no leader yet.
    Electing,
}

/// The current leader, and a client to forward requests to it.
pub(crate) struct LeaderState {
    leadership: watch::Sender<Leadership>,
    /// Where this process is reached: `host:port`.
    pub(crate) own: String,
    /// Forwards requests.
    pub(crate) client: RoleClient,
    /// Whether they are forwarded with TLS.
    pub(crate) tls: TlsMode,
}

impl LeaderState {
    /// For the process at `own`, before a leader is known.
    pub(crate) fn new(own: String, certificates: &Certificates) -> Self {
        let (client, tls) =
            (RoleClient::new(certificates.identities()), certificates.mode_among_peers());
        Self { leadership: watch::Sender::new(Leadership::Electing), own, client, tls }
    }

    /// This process leads from now on.
    pub(crate) fn lead(&self, term: Arc<Term>, handler: Arc<dyn Handler>) {
        self.leadership.send_replace(Leadership::Leading(term, handler));
    }

    /// Another process leads, at this address, or none.
    pub(crate) fn follow(&self, leader: Option<&str>) {
        // Requests would come back here.
        let other = leader.filter(|leader| *leader != self.own);
        let leadership =
            other.map_or(Leadership::Electing, |leader| Leadership::Following(leader.into()));
        self.leadership.send_replace(leadership);
    }

    /// Returns a moment after `leader` has stopped leading: one that abdicates still finishes its answers.
    pub(crate) async fn replaced(&self, leader: &str) {
        let is_replaced = |leadership: &Leadership| match leadership {
            Leadership::Following(current) => **current != *leader,
            Leadership::Leading(..) | Leadership::Electing => true,
        };
        // Can't fail: this has the sender.
        let _ = self.leadership.subscribe().wait_for(is_replaced).await;
        tokio::time::sleep(LAST_ANSWER_TIMEOUT).await;
    }

    /// The current leader. Waits for an election, within a limit.
    pub(crate) async fn leadership(&self) -> Leadership {
        let mut leadership = self.leadership.subscribe();
        let elected = leadership.wait_for(|leadership| !matches!(leadership, Leadership::Electing));
        match tokio::time::timeout(ELECTION_TIMEOUT, elected).await {
            Ok(Ok(leadership)) => leadership.clone(),
            _ => Leadership::Electing,
        }
    }
}
