//! Where the events of Meros's extension of the scheduler API go.

use meros_proto::extension::Feature;
use meros_service_core::{EvictionReason, ExtensionEvent, eviction_answers};

use crate::machine::Batch;

const MAY_FINISH: &str = "the job may finish until the deadline";

impl Batch {
    pub(crate) fn extension_event(&mut self, event: ExtensionEvent) {
        match event {
            ExtensionEvent::Hello { features } => {
                if !features.contains(&Feature::Agents) {
                    self.agent_feed.clear();
                }
            }
            ExtensionEvent::Agents(changes) => {
                self.agent_feed.apply(changes);
            }
            ExtensionEvent::Evictions { requested, .. } => {
                // Ending an attempt early would only waste its work. At the deadline the agent kills
                // it, and it is repeated elsewhere.
                let drained = requested.iter().filter(|it| it.reason == EvictionReason::Drain);
                let answers = drained.map(|it| (it.task.clone(), Ok(MAY_FINISH.to_owned())));
                eviction_answers(answers).into_iter().for_each(|call| self.call(call));
            }
            ExtensionEvent::Fetched(_) => {}
        }
    }
}
