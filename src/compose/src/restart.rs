//! What happens when a service's container ends.

use std::time::Duration;

use meros_draft::units::duration;
use meros_draft::{has_persistent_volume, restarts};
use meros_proto::labels::RESTART;

use crate::defaults::{Defaults, KEPT};
use crate::node::{Node, count};
use crate::report::Checked;
use crate::service::Service;

/// Swarm's pause before each restart.
pub(crate) const SWARM_DELAY: Duration = Duration::from_secs(5);
/// Docker doubles the pause up to this.
const DOCKER_DELAY_MAX_SECONDS: u32 = 60;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    Always,
    OnFailure,
    Never,
}

/// `restart`, and `deploy.restart_policy`, which precedes it.
pub(crate) struct Policy<'a> {
    pub(crate) condition: Option<(Condition, &'a Node)>,
    /// Restarts after failures.
    pub(crate) attempts: Option<(u32, &'a Node)>,
    pub(crate) delay: Option<Duration>,
}

impl<'a> Policy<'a> {
    pub(crate) fn of(service: &'a Node) -> Checked<Self> {
        let (mut condition, mut attempts) = (None, None);
        if let Some(node) =
            service.get("deploy.restart_policy.condition").or(service.get("restart"))
        {
            let (word, number) = node.text()?.split_once(':').unwrap_or((node.text()?, ""));
            let named = match word {
                "any" | "always" | "unless-stopped" => Condition::Always,
                "on-failure" => Condition::OnFailure,
                "none" | "no" | "false" => Condition::Never,
                _ => {
                    return Err(
                        node.message("use always, any, unless-stopped, on-failure, no or none")
                    );
                }
            };
            condition = Some((named, node));
            attempts = count(number).ok().map(|number| (number, node));
        }
        if let Some(node) = service.get("deploy.restart_policy.max_attempts") {
            attempts = node.parse(count).ok().map(|number| (number, node));
        }
        let delay = service.parse_at("deploy.restart_policy.delay", duration)?;
        // 0 means no limit.
        Ok(Self { condition, attempts: attempts.filter(|(number, _)| *number > 0), delay })
    }

    /// The same, with the keys checked.
    pub(crate) fn checked(service: &mut Service<'a>) -> Checked<Self> {
        if let Some(policy) = service.node.get("deploy.restart_policy") {
            service.report.keys(policy, "condition delay max_attempts", "window")?;
        }
        Self::of(service.node)
    }
}

/// Whether a service declares a port or a health check, as only one does that isn't meant to end.
pub(crate) fn is_server(service: &Node) -> bool {
    let all = |key| service.items_at(key).unwrap_or_default();
    let is_off = service.is_on("healthcheck.disable") == Ok(true)
        || all("healthcheck.test").first().is_some_and(|word| word.text() == Ok("NONE"));
    let has_check = service.get("healthcheck").is_some() && !is_off;
    has_check || !all("ports").is_empty() || !all("expose").is_empty()
}

/// An app replaces failed and lost tasks under every policy. The policy decides about those that exit with 0.
pub(crate) fn map(service: &mut Service<'_>) -> Checked {
    let (node, policy) = (service.node, Policy::checked(service)?);
    let from = node.get("deploy.restart_policy").unwrap_or(node);
    match policy.delay.or((service.defaults == Defaults::Swarm).then_some(SWARM_DELAY)) {
        Some(delay) => restarts::set_delay(&mut service.draft, delay, &from.place()),
        None if service.defaults == Defaults::Compose => {
            service.set("backoffFactor", 2, from);
            service.set("maxLaunchDelaySeconds", DOCKER_DELAY_MAX_SECONDS, from);
        }
        None => {}
    }
    if let Some((_, at)) = policy.attempts {
        service.report.warn(at, "the number is ignored: a failed task is always replaced");
    }
    let obstacle = if service.defaults == Defaults::Marathon {
        Some(KEPT)
    } else if service.draft.is_global() {
        Some("the service is global")
    } else {
        let has_volume = has_persistent_volume(service.draft.get("container"));
        has_volume.then_some("the service has a persistent volume")
    };
    match (policy.condition, obstacle) {
        (Some((Condition::Always, _)), _) | (None, Some(_)) => {}
        (Some((_, at)), Some(why)) => {
            let text = format!("is ignored, and the task is restarted whenever it ends: {why}");
            service.report.warn(at, text);
        }
        (None, None) if service.defaults == Defaults::Swarm || is_server(node) => {}
        (condition, None) => {
            if let Some((Condition::Never, at)) = condition {
                service.report.warn(at, "means on-failure here, because the service isn't a job");
            }
            service.label(RESTART, "on-failure");
        }
    }
    Ok(())
}
