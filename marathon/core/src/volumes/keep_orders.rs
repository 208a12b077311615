//! Tells agents which volumes of images are state, and must not expire.
//!
//! An order may get lost. One to keep files is therefore repeated with each change of its instance, and with each
//! check of all apps. One to release them is sent once, since its loss only costs space.

use std::collections::BTreeMap;

use meros_proto::extension::KeepVolumes;
use meros_proto::ids::AgentId;
use meros_service_core::{AgentFeed, AgentState};

use crate::instances::{Instance, InstanceId};
use crate::output::{Call, Effect};
use crate::state::Out;

/// The orders that wait until their agents can be reached, by agent and label. They aren't stored.
#[derive(Debug, Default)]
pub(crate) struct KeepOrders(BTreeMap<AgentId, BTreeMap<String, KeepVolumes>>);

impl KeepOrders {
    /// Has the files of a tied instance kept.
    pub(crate) fn keep(&mut self, instance: &Instance) {
        self.add(instance, &KeepVolumes { keep: true, ..KeepVolumes::default() });
    }

    /// Lets the files of an instance expire that was tied until now.
    pub(crate) fn release(&mut self, instance: &Instance) {
        self.add(instance, &KeepVolumes::default());
    }

    /// Sends the files of a tied instance that is gone to the trash.
    pub(crate) fn discard(&mut self, instance: &Instance) {
        self.add(instance, &KeepVolumes { discard: true, ..KeepVolumes::default() });
    }

    /// The same for an instance of which only the id is known. An app's top-level group stands for its role.
    pub(crate) fn discard_unknown(&mut self, instance: &InstanceId, agent: &AgentId) {
        let label = format!("{} ", instance.uuid());
        let group = instance.app().as_str().trim_start_matches('/').split_once('/');
        let role = group.map_or("*", |(top, _)| top).to_owned();
        let order = KeepVolumes { label: label.clone(), role, keep: false, discard: true };
        self.0.entry(agent.clone()).or_default().insert(label, order);
    }

    /// Has the files of `new` kept. Those of containers that only its `earlier` form had go to the trash.
    pub(crate) fn follow(&mut self, earlier: Option<&Instance>, new: &Instance) {
        let stays_tied = new.has_state() && new.image_home.is_some();
        if let Some(earlier) = earlier.filter(|earlier| stays_tied && earlier.spec.pod.is_some()) {
            // The next line overrides this for the labels that stay.
            self.discard(earlier);
        }
        self.keep(new);
    }

    pub(crate) fn send(&mut self, agents: &AgentFeed, out: &mut Out) {
        use AgentState::{Active, Deactivated, Draining, Gone};
        self.0.retain(|agent, orders| {
            match agents.get(agent).map(|known| known.state) {
                Some(Active | Deactivated | Draining) => {}
                None if !agents.is_complete() => {}
                None | Some(Gone) => return false,
                Some(_) => return true,
            }
            for order in std::mem::take(orders).into_values() {
                out.effect(Effect::Call(Call::KeepVolumes { agent: agent.clone(), order }));
            }
            false
        });
    }

    fn add(&mut self, instance: &Instance, order: &KeepVolumes) {
        let Some(host) = instance.state_host.as_ref().filter(|_| instance.image_home.is_some())
        else {
            return;
        };
        let orders = self.0.entry(host.id.clone()).or_default();
        for label in instance.image_volume_labels() {
            let role = instance.spec.role.clone();
            orders.insert(label.clone(), KeepVolumes { label, role, ..*order });
        }
    }
}
