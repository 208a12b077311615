//! Labels of agents. Everything outside the registry sees them as attributes, so that they work in
//! the constraints of all frameworks.

use std::collections::BTreeMap;
use std::sync::Arc;

use meros_proto::attributes::{Attribute, AttributeValue, Attributes};
use meros_proto::ids::AgentId;
use meros_proto::time::Now;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use crate::allocator::AllocatorInput;
use crate::model::AgentSpec;
use crate::registry::ops::AgentLabelled;
use crate::{Master, Out, Refusal};

const LABELS_MAX: usize = 64;
const TEXT_BYTES_MAX: usize = 255;

impl Master {
    pub(super) fn label_agent(
        &mut self,
        now: Now,
        id: &AgentId,
        changes: BTreeMap<String, Option<String>>,
        out: &mut Out,
    ) -> Result<(), Refusal> {
        let before = self.registry.state().labels(id).cloned().unwrap_or_default();
        let labels = changed(before, changes).map_err(Refusal::Invalid)?;
        self.registry
            .propose(AgentLabelled { agent: id.clone(), labels }, out)
            .map_err(|why| Refusal::Invalid(why.to_string()))?;
        self.agent_feed.mark(id);
        let Some(index) = self.agents.by_id.get(id).copied() else { return Ok(()) };
        self.rescind_offers_of(now, index, out);
        if let Some(agent) = self.agents.get_mut(index) {
            agent.spec =
                Arc::new(AgentSpec::clone(&agent.spec).labelled(self.registry.state().labels(id)));
            // Frameworks that refused the agent may want it now.
            self.allocator.handle(
                now,
                AllocatorInput::AgentChanged { agent: index, total: agent.spec.resources.clone() },
            );
        }
        self.describe_agent(now, index);
        self.publish_agent(index, out);
        Ok(())
    }
}

fn changed(
    mut labels: BTreeMap<String, String>,
    changes: BTreeMap<String, Option<String>>,
) -> Result<BTreeMap<String, String>, String> {
    let is_plain = |text: &str| {
        (1..=TEXT_BYTES_MAX).contains(&text.len())
            && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"_/.-".contains(&it))
    };
    for (name, value) in changes {
        if !is_plain(&name) || !value.as_deref().is_none_or(is_plain) {
            return Err(format!(
                "Label {name:?}: name and value must have 1 to {TEXT_BYTES_MAX} of a-z, A-Z, 0-9 and _/.-"
            ));
        }
        labels.remove(&name);
        labels.extend(value.map(|value| (name, value)));
    }
    if labels.len() > LABELS_MAX {
        Err(format!("An agent can have at most {LABELS_MAX} labels"))
    } else {
        Ok(labels)
    }
}

impl AgentSpec {
    /// The AgentInfo as the agent sent it.
    pub(super) fn own_info(&self) -> &bytes::Bytes {
        self.unlabelled.as_ref().unwrap_or(&self.raw)
    }

    /// The agent with just these labels. A label hides the attributes of its name.
    pub(super) fn labelled(self, labels: Option<&BTreeMap<String, String>>) -> Self {
        if labels.is_none() && self.unlabelled.is_none() {
            return self;
        }
        let own = self.own_info().clone();
        let Some((attributes, raw)) = labelled_info(&own, labels) else { return self };
        Self { attributes, raw, unlabelled: Some(own), ..self }
    }
}

/// The attributes and the encoded AgentInfo of an agent with just these labels.
pub(crate) fn labelled_info(
    own: &[u8],
    labels: Option<&BTreeMap<String, String>>,
) -> Option<(Attributes, bytes::Bytes)> {
    let mut info = wire::decode::<v1::AgentInfo>(Encoding::Protobuf, own).ok()?;
    let attribute = |(name, value): (&String, &String)| Attribute {
        name: name.as_str().into(),
        value: AttributeValue::Text(value.as_str().into()),
    };
    let added: Attributes = labels.into_iter().flatten().map(attribute).collect();
    info.attributes.retain(|it| added.get(it.name()).is_none());
    info.attributes.extend(added.to_protos());
    let attributes = Attributes::from_protos(&info.attributes).ok()?;
    Some((attributes, wire::encode(Encoding::Protobuf, &info).into()))
}
