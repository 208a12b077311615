//! What one life of a framework was shown of the volumes, and whether its launches follow from that.

use std::sync::Arc;

use meros_objects::kinds::volume::{Status, Volume};
use meros_objects::{DEFAULT_NAMESPACE, Event, Key, Object};
use meros_proto::v1;
use meros_service_core::{MasterEvent, ObjectEvent};
use serde_json::json;

use super::{Statuses, volume_of};
use crate::invariants::Breach;

/// The states on which calls that have yet to leave may rest, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct Mirror(Vec<Statuses>);

impl Mirror {
    /// The events that lead to `now`. A framework that `is_idle` has no inputs and no effects waiting.
    pub(crate) fn update(&mut self, now: &Statuses, is_idle: bool) -> Vec<MasterEvent> {
        if is_idle {
            self.0.drain(..self.0.len().saturating_sub(1));
        }
        let key = |name: &str| Key::of::<Volume>(DEFAULT_NAMESPACE, name);
        let object = |(name, status): (&String, &Status)| {
            Arc::new(Object {
                key: key(name),
                spec: json!({}),
                status: json!(status),
                ..Object::default()
            })
        };
        let events = match self.0.last() {
            None => vec![Event::All(now.iter().map(object).collect())],
            Some(last) if last == now => return Vec::new(),
            Some(last) => {
                let is_gone = |(name, old): &(&String, &Status)| {
                    now.get(*name).is_none_or(|it| it.generation < old.generation)
                };
                let removed = last.iter().filter(is_gone).map(|it| Event::Remove(key(it.0)));
                let changed = now.iter().filter(|(name, it)| last.get(*name) != Some(it));
                removed.chain(changed.map(object).map(Event::Put)).collect()
            }
        };
        self.0.push(now.clone());
        events.into_iter().map(|it| MasterEvent::Objects(ObjectEvent::Changed(it))).collect()
    }

    pub(crate) fn check_launch(&self, task: &v1::TaskInfo) -> Option<Breach> {
        let (name, agent) = (volume_of(task)?, task.agent_id.as_ref()?.value());
        let allows = |it: &Status| !it.is_stopped() && it.agent.iter().all(|it| it.id == agent);
        let how = || {
            format!(
                "{:?} goes to {agent}, but {name} is {:?}",
                task.task_id,
                self.0.last().map(|it| it.get(name))
            )
        };
        (!self.0.iter().any(|it| it.get(name).is_none_or(allows)))
            .then(|| ("a task is launched where its volume is known to be", how()))
    }
}
