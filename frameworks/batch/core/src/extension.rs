//! Where the events of Meros's extension of the scheduler API go.

use meros_proto::extension::Feature;
use meros_service_core::ExtensionEvent;

use crate::machine::Batch;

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
            ExtensionEvent::Evictions { .. } => {}
            ExtensionEvent::Fetched(_) => {}
        }
    }
}
