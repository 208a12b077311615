//! The `HEALTHCHECK` of an image, which an app without checks of its own asks for with a label.
//!
//! Only the agent knows whether the image has one. If so, it reports the task as running and not healthy, and from then
//! on the results. Until the first of them the instance has a check without a record.

use meros_proto::image_check::CheckSettings;
use meros_proto::labels::{COMPOSE_SERVICE, IMAGE_HEALTHCHECK};
use meros_proto::time::Now;
use meros_proto::v1::task_status::Reason;
use meros_service_core::TaskUpdate;

use super::record::HealthRecord;
use crate::apps::RunSpec;
use crate::instances::{Instance, InstanceId};
use crate::records::Record;
use crate::state::{Marathon, Out};

/// Docker's default.
const RETRIES: u32 = 3;

impl RunSpec {
    /// How many failures in a row make a healthy task unhealthy, if the agent runs a check of its own for an app that
    /// follows Docker's rules. By Marathon's rules the first failure does.
    pub(crate) fn retries_for_agent(&self) -> Option<u32> {
        let check = self.health_checks.iter().find(|check| !check.kind.is_run_here())?;
        let label = self.labels.get(IMAGE_HEALTHCHECK);
        let settings = label.and_then(|text| CheckSettings::of_label(text).ok()?);
        let retries = match check.max_consecutive_failures {
            0 => settings.and_then(|settings| settings.retries).unwrap_or(RETRIES),
            most => most,
        };
        (settings.is_some() || self.labels.contains_key(COMPOSE_SERVICE)).then_some(retries)
    }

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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::apps::tests::app;
    use crate::health::{HealthCheck, HealthCheckKind};

    #[test]
    fn only_apps_with_dockers_rules_tolerate_failed_checks() {
        for (label, max_consecutive_failures, wanted) in [
            (("team", "a"), 5, None),
            ((COMPOSE_SERVICE, "a"), 5, Some(5)),
            ((COMPOSE_SERVICE, "a"), 0, Some(3)),
            ((IMAGE_HEALTHCHECK, "retries=10"), 0, Some(10)),
        ] {
            let mut spec = app("/a", 1);
            spec.labels.insert(label.0.to_owned(), label.1.to_owned());
            assert_eq!(spec.retries_for_agent(), None, "it has no check of its own");
            spec.health_checks.push(HealthCheck {
                kind: HealthCheckKind::Command { command: "ping".to_owned() },
                grace_period: Duration::ZERO,
                interval: Duration::ZERO,
                timeout: Duration::ZERO,
                max_consecutive_failures,
                ipv6: false,
                delay: Duration::ZERO,
            });
            assert_eq!(spec.retries_for_agent(), wanted, "{label:?}");
        }
    }
}
