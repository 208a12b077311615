//! What happens when a service's container ends.

use std::time::Duration;

use meros_draft::restarts::{self, Condition};
use meros_draft::units::duration;

use crate::defaults::Defaults;
use crate::kind::Kind;
use crate::node::{Node, count};
use crate::report::Checked;
use crate::service::Service;

/// Swarm's pause before each restart.
pub(crate) const SWARM_DELAY: Duration = Duration::from_secs(5);
/// Docker doubles the pause up to this.
const DOCKER_DELAY_MAX_SECONDS: u64 = 60;

/// `restart`, and `deploy.restart_policy`, which precedes it.
pub(crate) struct Policy<'a> {
    pub(crate) condition: Option<(Condition, &'a Node)>,
    pub(crate) attempts: Option<(u32, &'a Node)>,
    pub(crate) delay: Option<Duration>,
    /// Only the restarts within it count.
    pub(crate) window: Option<Duration>,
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
        let window = service.parse_at("deploy.restart_policy.window", duration)?;
        // 0 means no limit.
        let attempts = attempts.filter(|(number, _)| *number > 0);
        Ok(Self { condition, attempts, delay, window })
    }

    /// The same, with the keys checked.
    pub(crate) fn checked(service: &mut Service<'a>) -> Checked<Self> {
        if let Some(policy) = service.node.get("deploy.restart_policy") {
            let (keys, ignored) = match service.kind {
                Kind::App => ("condition delay max_attempts window", ""),
                Kind::Job | Kind::LikelyJob => ("condition delay max_attempts", "window"),
            };
            service.report.keys(policy, keys, ignored)?;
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

/// Without a policy, Docker Compose restarts nothing, and Swarm everything. An ordered app is always restarted.
pub(crate) fn map(service: &mut Service<'_>) -> Checked {
    let (node, policy) = (service.node, Policy::checked(service)?);
    let from = node.get("deploy.restart_policy").unwrap_or(node);
    match policy.delay.or((service.defaults == Defaults::Swarm).then_some(SWARM_DELAY)) {
        Some(delay) => restarts::set_delay(&mut service.draft, delay, &from.place()),
        None if service.defaults == Defaults::Compose => {
            service.edit(from).backoff_factor.set(2);
            service.edit(from).max_launch_delay_seconds.set(DOCKER_DELAY_MAX_SECONDS);
        }
        None => {}
    }
    let has_policy = service.defaults == Defaults::Swarm
        || node.get("deploy.restart_policy").is_some()
        || service.draft.is_ordered();
    let usual = if has_policy { Condition::Always } else { Condition::Never };
    let (draft, place) = (&mut service.draft, from.place());
    restarts::set_condition(draft, policy.condition.map_or(usual, |it| it.0), &place);
    if let Some((most, at)) = policy.attempts {
        restarts::set_max_attempts(draft, most, &at.place());
        restarts::set_window(draft, policy.window.unwrap_or_default(), &place);
    }
    Ok(())
}
