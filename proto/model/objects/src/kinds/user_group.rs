//! Groups of users. The kind is called `user-group`, because Marathon has groups too.

use serde::{Deserialize, Serialize};

use crate::grant::check_grants;
use crate::{Kind, Spec, check_name};

/// The most entries of each list of members.
const MEMBERS_MAX: usize = 256;
const MEMBER_BYTES_MAX: usize = 512;

/// The spec of a group of users. Tokens name their groups; a group names the users of identity providers.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct UserGroup {
    /// What its members are granted.
    pub policies: Vec<String>,
    /// Groups whose users are members, each as `PROVIDER:GROUP`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub provider_groups: Vec<String>,
    /// Members by their principal, `PROVIDER:USER`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<String>,
}

impl Spec for UserGroup {
    const KIND: Kind = Kind {
        name: "user-group",
        plural: "user-groups",
        is_namespaced: false,
        check_name,
        normalize: Self::normalize,
        columns: &[
            ("POLICIES", "/spec/policies"),
            ("PROVIDER GROUPS", "/spec/providerGroups"),
            ("USERS", "/spec/users"),
        ],
    };

    fn validate(&self) -> Result<(), String> {
        check_grants(&self.policies)?;
        check_members(&self.provider_groups).map_err(|why| format!("providerGroups: {why}"))?;
        check_members(&self.users).map_err(|why| format!("users: {why}"))
    }
}

impl UserGroup {
    /// Whether a provider's user is a member.
    pub fn admits(&self, principal: &str, provider_groups: &[String]) -> bool {
        self.users.iter().any(|it| it == principal)
            || self.provider_groups.iter().any(|it| provider_groups.contains(it))
    }

    /// The identity providers of its members.
    pub fn providers(&self) -> impl Iterator<Item = &str> {
        self.provider_groups.iter().chain(&self.users).filter_map(|it| Some(it.split_once(':')?.0))
    }
}

fn check_members(members: &[String]) -> Result<(), String> {
    if members.len() > MEMBERS_MAX {
        return Err(format!("there are more than {MEMBERS_MAX}"));
    }
    members.iter().try_for_each(|member| match member.split_once(':') {
        _ if member.len() > MEMBER_BYTES_MAX || member.contains(char::is_control) => {
            Err(format!("each must be a line of up to {MEMBER_BYTES_MAX} bytes"))
        }
        Some((provider, name)) if !provider.is_empty() && !name.is_empty() => Ok(()),
        _ => Err(format!("'{member}' needs the form PROVIDER:NAME")),
    })
}
