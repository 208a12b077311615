//! The built-in policies, and their grants. What each one permits is decided in `meros-access`.

use meros_proto::spelling::suggestion;

use crate::{DEFAULT_NAMESPACE, check_label_name};

/// The most grants of one token or group.
const GRANTS_MAX: usize = 32;

/// A set of rights.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// Sees what belongs to a namespace.
    Viewer,
    /// Also changes its apps, jobs and objects, and enters its containers.
    Deployer,
    /// Sees a namespace, and runs tasks in it as a scheduler.
    Framework,
    /// All of these, and manages the namespace's tokens.
    Admin,
    /// Sees all namespaces, and the cluster's metrics.
    ClusterViewer,
    /// Runs tasks for all namespaces, as Marathon does.
    SystemFramework,
    /// May do everything.
    ClusterAdmin,
}

const POLICIES: [(&str, Policy); 7] = [
    ("viewer", Policy::Viewer),
    ("deployer", Policy::Deployer),
    ("framework", Policy::Framework),
    ("admin", Policy::Admin),
    ("cluster-viewer", Policy::ClusterViewer),
    ("system-framework", Policy::SystemFramework),
    ("cluster-admin", Policy::ClusterAdmin),
];

/// A policy with its namespace, written as `deployer:shop` or `cluster-admin`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Grant<'a> {
    /// The rights.
    pub policy: Policy,
    /// `None` for the policies of the whole cluster.
    pub namespace: Option<&'a str>,
}

impl<'a> Grant<'a> {
    /// # Errors
    /// What is wrong with the text.
    pub fn parse(text: &'a str) -> Result<Self, String> {
        let (name, namespace) = text.split_once(':').map_or((text, None), |it| (it.0, Some(it.1)));
        let Some(&(_, policy)) = POLICIES.iter().find(|it| it.0 == name) else {
            let names = POLICIES.map(|it| it.0);
            let hint = suggestion(name, names);
            return Err(format!("'{name:.80}' is none of {}{hint}", names.join(", ")));
        };
        let is_namespaced =
            matches!(policy, Policy::Viewer | Policy::Deployer | Policy::Framework | Policy::Admin);
        match (is_namespaced, namespace) {
            (true, None) => Err(format!("{name} needs a namespace, as in {name}:shop")),
            (false, Some(_)) => {
                Err(format!("{name} is for the whole cluster, and takes no namespace"))
            }
            (true, Some(DEFAULT_NAMESPACE)) => Err(format!(
                "the namespace {DEFAULT_NAMESPACE} has no members: use cluster-viewer or cluster-admin"
            )),
            _ => namespace.map_or(Ok(()), check_label_name).map(|()| Self { policy, namespace }),
        }
    }
}

/// Checks the field `policies` of a spec.
pub(crate) fn check_grants(policies: &[String]) -> Result<(), String> {
    if policies.len() > GRANTS_MAX {
        return Err(format!("policies: there are more than {GRANTS_MAX}"));
    }
    let parsed = policies.iter().try_for_each(|it| Grant::parse(it).map(drop));
    parsed.map_err(|why| format!("policies: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_has_a_namespace_exactly_if_its_policy_needs_one() {
        let deployer = Grant { policy: Policy::Deployer, namespace: Some("shop") };
        assert_eq!(Grant::parse("deployer:shop"), Ok(deployer));
        for (text, reason) in [
            ("deployer", "needs a namespace"),
            ("deployer:", "no valid name"),
            ("viewer:a cluster-admin", "no valid name"),
            ("cluster-admin:shop", "takes no namespace"),
            ("admin:default", "has no members"),
            ("deploy:shop", "is none of viewer, deployer"),
        ] {
            assert!(Grant::parse(text).is_err_and(|why| why.contains(reason)), "{text}");
        }
    }
}
