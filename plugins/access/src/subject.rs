//! A caller that the masters know, with its grants.

use std::net::SocketAddr;

use meros_objects::{Grant, Policy};
use meros_proto::caller::Caller;
use serde::{Deserialize, Serialize};

/// The claims of such a caller. Both are lists with spaces.
const GRANTS_CLAIM: &str = "grants";
const GROUPS_CLAIM: &str = "groups";

/// Who holds an API token or an assertion.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Subject {
    pub principal: String,
    pub groups: Vec<String>,
    /// Its own and those of its groups, as in `deployer:shop`.
    pub grants: Vec<String>,
}

impl Subject {
    /// Who can read a master's key. No token or password has this principal, because of its colon.
    pub fn key_holder() -> Self {
        let (principal, grants) = ("meros:identity".to_owned(), vec!["cluster-admin".to_owned()]);
        Self { principal, groups: Vec::new(), grants }
    }

    /// `None` if the caller is anonymous, an executor, or known from a file.
    pub fn of(caller: &Caller) -> Option<Self> {
        let list =
            |claim| Some(caller.claims.get(claim)?.split_whitespace().map(Into::into).collect());
        let principal = caller.principal.clone()?;
        Some(Self { principal, groups: list(GROUPS_CLAIM)?, grants: list(GRANTS_CLAIM)? })
    }

    /// Whether it has this policy of the whole cluster, or is the cluster's admin.
    pub fn holds(&self, policy: Policy) -> bool {
        let mut grants = self.grants.iter().filter_map(|it| Grant::parse(it).ok());
        grants
            .any(|it| it == Grant { policy, namespace: None } || it.policy == Policy::ClusterAdmin)
    }

    pub fn into_caller(self, peer: Option<SocketAddr>) -> Caller {
        let claims = [(GROUPS_CLAIM, self.groups), (GRANTS_CLAIM, self.grants)];
        let claims = claims.map(|(claim, list)| (claim.to_owned(), list.join(" "))).into();
        Caller { principal: Some(self.principal), claims, peer }
    }
}

/// The grants of a [`Subject`], without copying: views ask for each task. Those of later releases are left out.
pub(crate) fn grants_of(caller: &Caller) -> Option<impl Iterator<Item = Grant<'_>>> {
    let grants = caller.principal.as_ref().and(caller.claims.get(GRANTS_CLAIM))?;
    Some(grants.split_whitespace().filter_map(|it| Grant::parse(it).ok()))
}
