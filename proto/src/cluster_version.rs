//! The cluster's version, which decides what all roles may store.
//!
//! A new cluster has the version of its release. An upgraded one keeps its version until an operator finalizes the
//! upgrade, so that the previous release can still read everything. Code that writes a new format asks for its
//! [`Gate`] first.
//!
//! The registry holds the version. Masters and frameworks read it from their table of objects. Agents and gateways
//! store a gated format only when the leader orders it. For tests, `--registry-version` makes a master behave like
//! an older release.

/// The version of a cluster. The default is that of a role that hasn't heard from a master yet, and opens no gate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterVersion(pub u32);

/// Something that the previous release can't read, would misread, or can't take part in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gate {
    /// The first version that allows it.
    since: ClusterVersion,
    /// Names it for operators, so that it can follow "the cluster has no".
    pub description: &'static str,
}

/// Something was asked for that has to wait until the upgrade is finalized.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster's upgrade isn't finalized, so it has no {}: upgrade all hosts, and run `meros upgrade --finalize`",
    .0.description
)]
pub struct NotFinalized(pub Gate);

impl ClusterVersion {
    /// The version of the oldest release whose roles work beside this one. A leader raises a lower version to it at
    /// once, so the formats up to this version need no gate.
    pub const OLDEST: Self = Self(6);
    /// The version of this release.
    pub const LATEST: Self = Self(7);

    /// Whether a cluster of this version may store what `gate` stands for.
    pub fn allows(self, gate: Gate) -> bool {
        self >= gate.since
    }

    /// As [`ClusterVersion::allows`], for refusing a request.
    ///
    /// # Errors
    /// The refusal, which names the remedy.
    pub fn require(self, gate: Gate) -> Result<(), NotFinalized> {
        self.allows(gate).then_some(()).ok_or(NotFinalized(gate))
    }

    /// The descriptions of what a cluster of this version lacks.
    pub fn waiting(self) -> impl Iterator<Item = &'static str> {
        Gate::ALL.iter().filter(move |gate| !self.allows(**gate)).map(|gate| gate.description)
    }
}

impl Gate {
    /// Instances keep the files of their images' `VOLUME`s, and stay with their host paths.
    pub const KEPT_STATE: Self = Self::of_version_7("protection of data outside named volumes");
    /// A backup holds one instant, and says so if it doesn't or is on its volume's host.
    pub const JUDGED_BACKUPS: Self = Self::of_version_7("backups that hold one instant");
    /// An update keeps the old instance until the new one listens.
    pub const LISTENING_UPDATES: Self =
        Self::of_version_7("updates that wait until the new instance listens");
    /// The instances of dead hosts are replaced, unless the admin has turned that off.
    pub const DEAD_HOSTS: Self = Self::of_version_7("replacement of dead hosts by default");
    /// Quotas are enforced on tasks that start from now on, unless the admin has turned that off.
    pub const ENFORCED_QUOTAS: Self = Self::of_version_7("enforcement of quotas by default");
    /// Agents without `--container-log-max-size` rotate the output of tasks, which deletes its oldest part.
    pub const ROTATED_OUTPUT: Self = Self::of_version_7("rotation of tasks' output by default");
    /// The masters keep the protected rules of an app that has lost its last domain.
    pub const WITHDRAWN_ROUTES: Self =
        Self::of_version_7("logins that outlast an app's last domain");

    /// Each gate is a public constant of this type, and is listed here.
    const ALL: &[Self] = &[
        Self::KEPT_STATE,
        Self::JUDGED_BACKUPS,
        Self::LISTENING_UPDATES,
        Self::DEAD_HOSTS,
        Self::ENFORCED_QUOTAS,
        Self::ROTATED_OUTPUT,
        Self::WITHDRAWN_ROUTES,
    ];

    const fn of_version_7(description: &'static str) -> Self {
        Self { since: ClusterVersion(7), description }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gate_opens_with_its_version() {
        let gate = Gate { since: ClusterVersion(9), description: "wings" };
        assert_eq!(ClusterVersion(9).require(gate), Ok(()));
        for version in [ClusterVersion::default(), ClusterVersion(8)] {
            let refusal = version.require(gate).unwrap_err().to_string();
            assert!(refusal.contains("has no wings") && refusal.contains("--finalize"));
        }
    }

    #[test]
    fn each_gate_is_closed_in_the_oldest_cluster_and_open_in_a_finalized_one() {
        assert_eq!(ClusterVersion::OLDEST.waiting().count(), Gate::ALL.len());
        assert_eq!(ClusterVersion::LATEST.waiting().count(), 0);
    }
}
