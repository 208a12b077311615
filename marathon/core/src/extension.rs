//! Where the events of Meros's extension of the scheduler API go.

use meros_proto::extension::Feature;
use meros_proto::ids::AgentId;
use meros_proto::time::Now;
use meros_service_core::ExtensionEvent;

use crate::eviction_requests::EvictionRequests;
use crate::instances::{dead_hosts, rejoined_hosts};
use crate::state::{Marathon, Out};

impl Marathon {
    pub(crate) fn extension_event(&mut self, now: Now, event: ExtensionEvent, out: &mut Out) {
        match event {
            ExtensionEvent::Hello { features } => {
                self.eviction_requests = EvictionRequests::default();
                for app in self.reconciler.fetches.start_over(features.contains(&Feature::Fetch)) {
                    self.mark(&app);
                }
                self.reconciler.pulls_ahead = Default::default();
                self.begin_reporting(&features);
                if !features.contains(&Feature::Agents) {
                    let changed = self.agents.clear();
                    self.agents_changed(now, &changed, out);
                    self.forget_ended_drains(now, out);
                }
            }
            ExtensionEvent::Agents(changes) => {
                let changed = self.agents.apply(changes);
                self.agents_changed(now, &changed, out);
                if self.agents.is_complete() {
                    self.forget_ended_drains(now, out);
                }
            }
            ExtensionEvent::Evictions { requested, withdrawn } => {
                self.take_evictions(now, requested, &withdrawn, out);
            }
            ExtensionEvent::Fetched(answer) => {
                if !self.reconciler.pulls_ahead.take_answer(now.mono, &answer, out)
                    && let Some((app, has_failed)) =
                        self.reconciler.fetches.take_answer(now.mono, answer)
                {
                    if has_failed {
                        self.reconciler.note_failure(&app, false);
                    }
                    self.mark(&app);
                }
            }
        }
    }

    fn agents_changed(&mut self, now: Now, changed: &[AgentId], out: &mut Out) {
        if self.agents.take_new_runtimes() {
            let waiting: Vec<_> = self.instances.all_waiting().keys().cloned().collect();
            waiting.iter().for_each(|app| self.request_offers(app));
            self.survey_for_all(now);
        }
        dead_hosts::review(self, now, changed, out);
        rejoined_hosts::review(self, now, out);
        self.review_agents(now, changed, out);
        self.reconsider_balance(changed);
        self.review_demand(now);
    }
}
