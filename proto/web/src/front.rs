//! What masters, frameworks and the command line agree on, so that one address serves all of them.

use std::fmt;
use std::net::SocketAddr;

use meros_proto::v1;
use meros_proto::versions::MEROS_VERSION;
use meros_runtime::tls::Party;

/// On all responses of a master that is the only way to the other roles.
pub const FORWARDS_HEADER: &str = "meros-forwards";
/// The header `Server` of the role whose response a master relays.
pub const PEER_HEADER: &str = "meros-peer";
/// On a master's own response if the role that was meant didn't answer.
pub const UNREACHABLE_HEADER: &str = "meros-unreachable";
/// Has a framework render its page with the cluster's [`Menu`](crate::Menu).
pub const MENU_HEADER: &str = "meros-menu";

/// A label of Marathon or of the batch framework. It names a flag that `meros init` sets, and that the process lacks.
pub const LACKS_LABEL: &str = "meros.lacks";

const LABEL: &str = "meros.api";

/// Where a framework serves its API: a label of its `FrameworkInfo`, such as `marathon 0.0.0.0:8080 tls 0.4.0`.
/// The last word is the framework's release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Announcement {
    pub party: Party,
    /// Without an IP, that from which it subscribes.
    pub address: SocketAddr,
    /// Whether it can prove `party` with a certificate.
    pub has_tls: bool,
}

impl Announcement {
    pub fn add_to(self, framework: &mut v1::FrameworkInfo) {
        let label = v1::Label { key: Some(LABEL.to_owned()), value: Some(self.to_string()) };
        framework.labels.get_or_insert_default().labels.push(label);
    }

    pub fn of(framework: &v1::FrameworkInfo) -> Option<Self> {
        let mut words = words(framework)?;
        let party = Party::parse(words.next()?)?;
        let (address, has_tls) = (words.next()?.parse().ok()?, words.next() == Some("tls"));
        matches!(party, Party::Marathon | Party::Batch).then_some(Self { party, address, has_tls })
    }

    /// The release that a framework has announced.
    pub fn release_of(framework: &v1::FrameworkInfo) -> Option<&str> {
        words(framework)?.nth(3)
    }

    /// Checks that Marathon or the batch framework works beside this release. Other frameworks pass.
    ///
    /// # Errors
    /// It is too old: the reason names the upgrade step.
    pub fn check_release(framework: &v1::FrameworkInfo) -> Result<(), String> {
        // Only release 0.3.0 announces itself without its release.
        let release = Self::release_of(framework).unwrap_or("0.3.0");
        Self::of(framework).map_or(Ok(()), |_| meros_proto::versions::check_release(release))
    }
}

fn words(framework: &v1::FrameworkInfo) -> Option<impl Iterator<Item = &str>> {
    let label = framework.labels.as_ref()?.labels.iter().find(|it| it.key() == LABEL)?;
    Some(label.value().split(' '))
}

impl fmt::Display for Announcement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let transport = if self.has_tls { "tls" } else { "plain" };
        write!(f, "{} {} {transport} {MEROS_VERSION}", self.party.as_str(), self.address)
    }
}
