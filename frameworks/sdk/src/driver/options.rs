//! The configuration of a driver.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meros_proto::v1;
use meros_proto::wire::Encoding;

use super::address::{Address, AddressError};

/// How and where to subscribe.
///
/// [`Options::new`] sets the defaults for most frameworks.
#[derive(Debug, Clone)]
pub struct Options {
    /// The masters as `HOST:PORT`, with IPv6 addresses in brackets and `https://` for TLS. At least
    /// one.
    pub masters: Vec<String>,
    /// The framework's description. With an `id`, the driver subscribes as the existing framework.
    pub framework: v1::FrameworkInfo,
    /// The encoding of calls and events.
    pub encoding: Encoding,
    /// Roles that are suppressed from the start of each subscription.
    pub suppressed_roles: Vec<String>,
    /// Constraints by which the master selects the agents to offer.
    pub offer_constraints: Option<v1::scheduler::OfferConstraints>,
    /// The credential for HTTP basic authentication.
    pub credential: Option<Credential>,
    /// The number of heartbeat intervals without an event after which a master is considered lost.
    /// Default 2, in Mesos's own library 5.
    pub missed_heartbeats: u32,
    /// The masters' election timeout, by default 1 s. After the leader is lost, a master is asked
    /// every 100 ms for twice this time, then all of them with backoff.
    pub election_timeout: Duration,
    /// The timeout for the response to SUBSCRIBE, and for SUBSCRIBED after that. Default 15 s,
    /// because a standby master may delay the response during an election.
    pub subscribe_timeout: Duration,
    /// The maximum number of waiting calls, and also of waiting acknowledgements. More are
    /// rejected.
    pub call_queue: usize,
    /// The maximum number of waiting events. If the queue is full, the driver stops reading the
    /// master's stream.
    pub event_queue: usize,
    /// The seed for random delays. `None`: a random one.
    pub seed: Option<u64>,
}

impl Options {
    /// Options to subscribe `framework` to `masters` with the protobuf encoding and the defaults
    /// above.
    pub fn new<M: Into<String>>(
        masters: impl IntoIterator<Item = M>,
        framework: v1::FrameworkInfo,
    ) -> Self {
        Self {
            masters: masters.into_iter().map(Into::into).collect(),
            framework,
            encoding: Encoding::Protobuf,
            suppressed_roles: Vec::new(),
            offer_constraints: None,
            credential: None,
            missed_heartbeats: 2,
            election_timeout: Duration::from_secs(1),
            subscribe_timeout: Duration::from_secs(15),
            call_queue: 4_096,
            event_queue: 1_024,
            seed: None,
        }
    }

    /// Parses the masters' addresses.
    ///
    /// # Errors
    /// There is none, or one isn't `HOST:PORT`.
    pub(super) fn addresses(&self) -> Result<Vec<Address>, AddressError> {
        if self.masters.is_empty() {
            return Err(AddressError::NoMaster);
        }
        self.masters.iter().map(|master| Address::parse(master)).collect()
    }
}

/// A principal and its secret.
#[derive(Clone)]
pub struct Credential {
    /// The principal.
    pub principal: String,
    /// The secret. Never printed.
    pub secret: String,
}

impl Credential {
    /// The value of the `Authorization` header.
    pub fn basic(&self) -> String {
        let pair = format!("{}:{}", self.principal, self.secret);
        format!("Basic {}", STANDARD.encode(pair))
    }
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credential").field("principal", &self.principal).finish_non_exhaustive()
    }
}
