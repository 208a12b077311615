//! Meros's extension of the scheduler API (`meros_proto::extension`): what frameworks that opted in
//! are told, and where their calls go.

mod agent_feed;
mod evictions;

use meros_proto::extension::{self, Feature, event};
use meros_proto::ids::TaskId;
use meros_proto::time::Now;

pub(crate) use agent_feed::AgentFeed;
pub use evictions::EvictionAnswer;
pub(crate) use evictions::Evictions;

use crate::arena::FrameworkIx;
use crate::output::SchedulerEvent;
use crate::{Master, Out};

/// What this master implements.
const FEATURES: &[Feature] = &[Feature::Agents, Feature::Evictions];

/// A call of the extension. The shell has checked its size.
#[derive(Debug, Clone)]
pub enum ExtensionCall {
    /// What evicted tasks wait for, or why they have to stay.
    AnswerEvictions(Vec<(TaskId, EvictionAnswer)>),
    /// What the framework waits for.
    ReportDemand(extension::DemandReport),
    /// An agent is to fetch what a task will need.
    Fetch(extension::Fetch),
}

impl Master {
    /// Greets a framework that has opted in. Must directly follow SUBSCRIBED.
    pub(crate) fn open_extension(&mut self, index: FrameworkIx, out: &mut Out) {
        let Some(framework) = self.frameworks.all.get(index) else { return };
        let wanted = framework.spec.capabilities;
        if !wanted.extension {
            return;
        }
        let features = FEATURES.iter().map(|feature| i32::from(*feature)).collect();
        let hello = event::Message::Hello(extension::Hello { features });
        framework.send(SchedulerEvent::Extension(hello), out);
        if wanted.agent_feed {
            self.agent_feed.subscribe(index, framework, &self.agents, self.registry.state(), out);
        }
        self.evictions.repeat_to(index);
    }

    pub(crate) fn extension_call(
        &mut self,
        _now: Now,
        index: FrameworkIx,
        call: ExtensionCall,
        out: &mut Out,
    ) {
        match call {
            ExtensionCall::AnswerEvictions(answers) => {
                for (task, answer) in answers {
                    self.evictions.answer(index, task, answer);
                }
            }
            ExtensionCall::ReportDemand(_) | ExtensionCall::Fetch(_) => {
                self.drop_call(index, "REQUEST", "the feature is not implemented".into(), out);
            }
        }
    }
}
