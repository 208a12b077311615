//! The `HEALTHCHECK` of an image, which an app without checks of its own asks for with a label.
//!
//! Only the agent knows whether the image has one. If so, it reports the task as running and not healthy, and from then
//! on the results. Until the first of them the instance has a check without a record.

use meros_proto::labels::IMAGE_HEALTHCHECK;
use meros_proto::time::Now;
use meros_proto::v1::task_status::Reason;
use meros_service_core::TaskUpdate;

use super::record::HealthRecord;
use crate::apps::RunSpec;
use crate::instances::{Instance, InstanceId};
use crate::records::Record;
use crate::state::{Marathon, Out};

impl RunSpec {
    pub(crate) fn asks_for_image_check(&self) -> bool {
        self.health_checks.is_empty() && self.labels.contains_key(IMAGE_HEALTHCHECK)
    }
}

impl Instance {
    /// The number of its health checks: the app's, or else its image's.
    pub fn health_checks(&self) -> usize {
        let is_reported = self.task.as_ref().is_some_and(|task| task.agent_healthy.is_some());
        let of_image = is_reported && self.spec.asks_for_image_check();
        self.spec.health_checks.len() + usize::from(of_image)
    }

    /// Whether its image has a check that has no result yet.
    pub fn awaits_image_check(&self) -> bool {
        self.spec.health_checks.is_empty() && self.health_checks() > 0 && self.healthy().is_none()
    }
}

impl Marathon {
    /// Handles a status of a running task that says how its image's check went.
    pub(crate) fn record_image_result(
        &mut self,
        now: Now,
        id: &InstanceId,
        (healthy, update): (bool, &TaskUpdate),
        out: &mut Out,
    ) {
        let Some(instance) = self.instances.get(id) else { return };
        let before = instance.task.as_ref().and_then(|task| task.agent_healthy);
        let is_result = healthy
            || before == Some(true)
            || update.reason == Some(Reason::TaskHealthCheckStatusUpdated);
        let is_news = is_result && instance.healthy() != Some(healthy);
        if before == Some(healthy) && !is_news {
            return;
        }
        self.instances.change(id, |instance| {
            instance.task.iter_mut().for_each(|task| task.agent_healthy = Some(healthy));
        });
        if let Some(instance) = self.instances.get(id).filter(|_| is_news).cloned() {
            let note = |record: &mut HealthRecord| match healthy {
                true => record.passed(now.wall),
                false => record.failed(now.wall, &update.message),
            };
            self.note_health(now, &instance, 0, note, out);
        }
        if let Some(instance) = self.instances.get(id) {
            out.persist(Record::Instance(instance.clone()));
        }
    }
}
