//! What we claim to be, to whom.
//!
//! Clients choose features by version, so each imitated system's version stands here once. pymesos
//! compares it by integers: three dotted numbers, no suffix.

use crate::link::Hello;

/// The Mesos version that the master, the agent and their infos claim.
pub const MESOS_VERSION: &str = "1.11.0";

/// The Marathon version that `/v2/info` claims.
pub const MARATHON_VERSION: &str = "1.11.0";

/// Our own version: `meros --version` and the `Server` header.
pub const MEROS_VERSION: &str = env!("CARGO_PKG_VERSION");

/// The oldest release whose roles work beside this one's.
pub const OLDEST_RELEASE: &str = "0.4.0";

/// The value of the `Server` header of every component.
pub const SERVER_HEADER: &str = concat!("Meros/", env!("CARGO_PKG_VERSION"));

/// The header in which a master that doesn't lead tells an agent the leader's `host:port`.
pub const LEADER_HEADER: &str = "meros-leader";

/// The header in which a master names all masters to frameworks: `host:port`, separated by commas.
pub const MASTERS_HEADER: &str = "meros-masters";

/// The header in which Marathon names a key of the request that it ignored, once for each.
pub const WARNING_HEADER: &str = "meros-warning";

/// The header in which an agent tells which master it has lost: whoever believes that this one still leads
/// is to look again before it sends the agent back there.
pub const LOST_HEADER: &str = "meros-lost-leader";

/// The header in which an agent's `/health` says whether it is registered: `true` or `false`.
pub const REGISTERED_HEADER: &str = "meros-registered";

/// The least and the greatest version of the internal protocols that this build speaks.
pub const PROTOCOL_MIN: u32 = 1;
/// See [`PROTOCOL_MIN`].
pub const PROTOCOL_MAX: u32 = 1;

/// The feature in the Hello of an agent that answers `Fetch`.
pub const FETCH_AHEAD: &str = "fetch-ahead";

/// The feature in the Hello of agents and masters without which release 0.4.0 leaves out `RoutedTasks`.
pub const ROUTED_TASKS: &str = "routed-tasks";

/// The feature in the Hello of a master that lets frameworks outside of namespaces run tasks as root.
pub const ALLOWS_ROOT: &str = "allows-root";

/// Begins the features in an agent's Hello that describe its container runtimes. The master passes them on to
/// frameworks; see `Agent.runtimes` in `extension.proto`.
pub const RUNTIME_PREFIX: &str = "runtime:";
/// What the master adds to them while the agent's Docker daemon doesn't answer.
pub const DOCKER_DOWN: &str = "docker-down";
/// What the master adds to them while it presumes that the agent's host is dead.
pub const HOST_DEAD: &str = "host-dead";
/// The master cuts what follows that prefix to this length.
pub const RUNTIME_FEATURE_CHARS_MAX: usize = 512;

/// How this build opens a stream.
pub fn hello() -> Hello {
    Hello {
        protocol_min: PROTOCOL_MIN,
        protocol_max: PROTOCOL_MAX,
        version: MEROS_VERSION.to_owned(),
        features: Vec::new(),
    }
}

/// Checks that whoever said hello can work beside this build.
///
/// # Errors
/// It can't, or said nothing. The reason makes sense in the logs of both ends.
pub fn greeted(hello: Option<&Hello>) -> Result<(), String> {
    let (min, max) = hello.map_or((0, 0), |hello| (hello.protocol_min, hello.protocol_max));
    if agree(min, max).is_none() {
        return Err(format!(
            "the protocol versions {min} to {max} don't overlap with {PROTOCOL_MIN} to {PROTOCOL_MAX} \
             of release {MEROS_VERSION}"
        ));
    }
    hello.map_or(Ok(()), |hello| check_release(&hello.version))
}

/// Checks that a role of `release` works beside this build. A text that names no release passes.
///
/// # Errors
/// It is older than [`OLDEST_RELEASE`]: the reason names the upgrade step.
pub fn check_release(release: &str) -> Result<(), String> {
    let numbers = numbers_of(release);
    match numbers.is_empty() || numbers >= numbers_of(OLDEST_RELEASE) {
        true => Ok(()),
        false => Err(too_old(&format!("release {release:.32}"))),
    }
}

/// The refusal of a role that runs `what`, which is older than [`OLDEST_RELEASE`].
pub fn too_old(what: &str) -> String {
    format!(
        "{what} doesn't work beside release {MEROS_VERSION}: upgrade all hosts to {OLDEST_RELEASE} first, \
         while their tasks keep running"
    )
}

/// The numbers at the beginning of a release's name, by which releases are ordered.
pub fn numbers_of(release: &str) -> Vec<u64> {
    release.split(['.', '-', '+']).map_while(|number| number.parse().ok()).collect()
}

/// The version that two ends speak: the greatest that both know.
fn agree(peer_min: u32, peer_max: u32) -> Option<u32> {
    let (low, high) = (PROTOCOL_MIN.max(peer_min), PROTOCOL_MAX.min(peer_max));
    (low <= high).then_some(high)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_ends_speak_the_greatest_version_that_both_know() {
        assert_eq!(agree(1, 1), Some(1));
        assert_eq!(agree(0, 7), Some(PROTOCOL_MAX));
        assert_eq!(agree(2, 7), None);
        assert_eq!(agree(0, 0), None);
    }

    #[test]
    fn only_releases_before_the_oldest_are_refused() {
        let greet = |release: &str| greeted(Some(&Hello { version: release.into(), ..hello() }));
        for release in [OLDEST_RELEASE, MEROS_VERSION, "0.10.0", "1.0.0-rc1", ""] {
            assert_eq!(greet(release), Ok(()), "{release}");
        }
        for release in ["0.1.0", "0.3.0", "0.3.12"] {
            let refusal = greet(release).unwrap_err();
            assert!(refusal.contains(release) && refusal.contains("to 0.4.0 first"), "{refusal}");
        }
        assert!(greeted(None).is_err());
    }
}
