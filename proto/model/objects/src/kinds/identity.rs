//! Identities, whose tokens the tasks of a namespace get.

use serde::{Deserialize, Serialize};

use crate::{Kind, Object, Spec, check_label_name};

/// None of them can create tokens or identities.
pub const POLICIES: [&str; 3] = ["viewer", "deployer", "framework"];

/// The spec of an identity.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TaskIdentity {
    /// Some of [`POLICIES`]. They hold in the identity's namespace.
    pub policies: Vec<String>,
}

/// Tells an identity from an earlier one of the same name. It has only digits.
pub fn epoch_of(identity: &Object) -> String {
    identity.created.chars().filter(char::is_ascii_digit).collect()
}

impl Spec for TaskIdentity {
    const KIND: Kind = Kind {
        name: "identity",
        plural: "identities",
        is_namespaced: true,
        check_name: check_label_name,
        normalize: Self::normalize,
        columns: &[("PRINCIPAL", "/status/principal"), ("POLICIES", "/spec/policies")],
    };

    fn validate(&self) -> Result<(), String> {
        let allowed = POLICIES.join(", ");
        match self.policies.iter().find(|it| !POLICIES.contains(&it.as_str())) {
            Some(other) => Err(format!("policies: '{other:.80}' is none of {allowed}")),
            None if (1..=POLICIES.len()).contains(&self.policies.len()) => Ok(()),
            None => Err(format!("policies: name one or more of {allowed}, each once")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_sample_keeps_its_policies_and_epoch() {
        let sample = include_str!("../../../../../tests/formats/0.4.0/identity.json");
        let object: Object = serde_json::from_str(sample).unwrap();
        assert_eq!(object.spec::<TaskIdentity>().unwrap().policies, ["framework"]);
        assert_eq!(epoch_of(&object), "20270104010000000");
    }
}
