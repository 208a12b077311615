//! [Grants](super::grants) for volumes: an agent may claim only those of tasks that it was sent, and those
//! that a user exports or imports there.

use meros_master_term::objects::ObjectError;
use meros_objects::Key;
use meros_proto::ids::AgentId;
use meros_volumes::Reference;

use super::Secrets;
use super::grants::{Grant, Subject};

const SCOPE: &str = "volume";

impl Secrets {
    pub(super) fn grant_volume(
        &self,
        agent: &AgentId,
        namespace: &str,
        reference: &Reference,
    ) -> String {
        let subject = Subject { agent, reference: &signed(reference), key: None };
        self.grants.issue(subject, Grant { namespace, scope: SCOPE })
    }

    /// For a reference without options.
    pub async fn grant_by_name(
        &self,
        agent: &AgentId,
        volume: &Key,
    ) -> Result<String, ObjectError> {
        self.load_grants().await?;
        let reference = Reference { name: volume.name.clone(), ..Reference::default() };
        Ok(self.grant_volume(agent, &volume.namespace, &reference))
    }

    /// The namespace of the task that `agent` was sent with this reference.
    pub async fn granted_namespace(
        &self,
        agent: &AgentId,
        reference: &Reference,
    ) -> Result<String, ObjectError> {
        self.load_grants().await?;
        let subject = Subject { agent, reference: &signed(reference), key: None };
        match reference.grant.as_deref().and_then(|it| self.grants.verify(subject, it)) {
            Some(Grant { namespace, scope: SCOPE }) => Ok(namespace.to_owned()),
            _ => Err(ObjectError::Forbidden("no task of this agent was given that volume".into())),
        }
    }
}

/// It is no valid reference to a secret. It has the spec, which a claim may create.
fn signed(reference: &Reference) -> String {
    serde_json::json!([reference.name, reference.spec]).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_for_a_volume_opens_no_secret() {
        let text = signed(&Reference::parse("db", []).expect("a valid name"));
        assert!(text.parse::<meros_secrets::Reference>().is_err());
    }
}
