//! `GET /why?framework_id=ID&role=ROLE` explains what a framework is offered and why it isn't
//! offered more. Mesos has no equivalent.

use std::sync::Arc;

use http::{Method, StatusCode};
use meros_api::offers;
use meros_master_core::allocator::{Obstacle, RoleExplanation, SubscriptionState};
use meros_master_core::{Answer, Explanation, Input};
use meros_master_term::jsonp;
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_master_term::viewer::Viewer;
use meros_plugin_api::authz::Action;
use meros_proto::ids::FrameworkId;
use meros_proto::time::Now;
use serde_json::json;
use warp::reply::Response;

use crate::api::{Api, scheduler, teardown, why_demand};

/// The role is optional. With `roles=false`, only demands, holds and preemptions are explained.
pub(crate) async fn answer(api: &Arc<Api>, request: Request) -> Response {
    if !matches!(request.method, Method::GET | Method::HEAD) {
        return Rejection::method("GET", &request.method).into_response();
    }
    let framework = request.query.filled("framework_id").map(FrameworkId::parse);
    let Some(Ok(framework)) = framework else {
        return respond::text(
            StatusCode::BAD_REQUEST,
            "'framework_id' must be that of a framework",
        );
    };
    match teardown::may(api, &request.caller, &framework, Action::ViewFramework).await {
        Ok(true) => {}
        // The same answer as for an unknown framework, which is how views hide it.
        Ok(false) => {
            return respond::text(StatusCode::BAD_REQUEST, "No framework found with specified ID");
        }
        Err(rejection) => return rejection.into_response(),
    }
    let has_roles = request.query.get("roles") != Some("false");
    match api.ask(false, |reply| Input::Explain { reply, framework, has_roles }).await {
        Ok(Answer::Explanation(mut why)) => {
            Viewer::new(&request.caller, &api.guard).narrow(Arc::make_mut(&mut why));
            let role = request.query.filled("role");
            let mut shown = render(&why, role);
            let visible = why_demand::visible_frameworks(api, &request.caller, &why).await;
            why_demand::add(&mut shown, &why, role, &visible);
            jsonp::json(&request, json!(shown).to_string().into_bytes())
        }
        other => scheduler::respond_with(other),
    }
}

fn render(why: &Explanation, only: Option<&str>) -> offers::Explanation {
    let roles = why.roles.iter().filter(|one| only.is_none_or(|only| one.role.as_str() == only));
    offers::Explanation {
        framework_id: why.framework.as_str().to_owned(),
        name: why.name.to_string(),
        offers: why.offers,
        silent: why.is_silent,
        roles: roles.map(|role| render_role(role, why.at)).collect(),
        ..Default::default()
    }
}

fn render_role(why: &RoleExplanation, now: Now) -> offers::Role {
    let obstacles = why.obstacles.iter().map(|(obstacle, agents)| offers::Obstacle {
        agents: *agents,
        reason: reason(*obstacle).0.to_owned(),
        message: reason(*obstacle).1.to_owned(),
        first_again_in_secs: match obstacle {
            Obstacle::Refused { until } => Some(until.since(now.mono).as_secs_f64()),
            _ => None,
        },
    });
    offers::Role {
        role: why.role.as_str().to_owned(),
        wants: match why.state {
            SubscriptionState::Wants => "OFFERS",
            SubscriptionState::Suppressed => "SUPPRESSED",
            SubscriptionState::Left => "LEFT",
            SubscriptionState::Disconnected => "DISCONNECTED",
        }
        .to_owned(),
        share: why.share,
        role_share: why.role_share,
        agents_coming: why.offerable,
        obstacles: obstacles.collect(),
    }
}

/// A machine-readable name and an explanation.
pub(super) fn reason(obstacle: Obstacle) -> (&'static str, &'static str) {
    match obstacle {
        Obstacle::Unwanted => {
            ("UNWANTED", "free, but the framework isn't connected or wants no offers for this role")
        }
        Obstacle::Inactive => {
            ("INACTIVE", "disconnected, drained, deactivated or with a full disk")
        }
        Obstacle::Full => {
            ("FULL", "all resources are in use, or offered to frameworks with a smaller share")
        }
        Obstacle::Held => ("HELD_FOR_DEMAND", "what isn't in use is held for tasks that wait"),
        Obstacle::Delayed => {
            ("HELD", "tasks are just ending there, and their resources are offered in a moment")
        }
        Obstacle::Gpus => {
            ("GPUS", "they have GPUs, and the framework lacks the capability GPU_RESOURCES")
        }
        Obstacle::Roles => ("ROLES", "too old for frameworks with several or nested roles"),
        Obstacle::Region => ("REGION", "in another region, and the framework isn't REGION_AWARE"),
        Obstacle::Constraints => ("CONSTRAINTS", "excluded by the framework's offer constraints"),
        Obstacle::Reserved => (
            "RESERVED",
            "the free resources are reserved for others, or the framework doesn't support their kind",
        ),
        Obstacle::TooLittle => {
            ("TOO_LITTLE", "the free resources are less than the minimum of an offer")
        }
        Obstacle::Limit => ("QUOTA_LIMIT", "the role has reached its quota limit"),
        Obstacle::Headroom => {
            ("QUOTA_HEADROOM", "the free resources are kept for the guarantees of other roles")
        }
        Obstacle::Refused { .. } => ("REFUSED", "the framework declined the free resources"),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use meros_proto::resources::Role;
    use meros_proto::time::{Mono, Timestamp};

    use super::*;

    #[test]
    fn a_role_is_explained_by_its_state_and_the_obstacles() {
        let at = Now { mono: Mono::default(), wall: Timestamp::from_millis(0) };
        let until = at.mono + Duration::from_secs(5);
        let role = |name: &str, state, obstacle, offerable| RoleExplanation {
            examples: Vec::new(),
            role: Role::parse(name).expect("a role of a test"),
            state,
            share: 0.25,
            role_share: 0.5,
            obstacles: [(obstacle, 2)].into(),
            offerable,
        };
        let why = Explanation {
            refusals: Vec::new(),
            agents: Default::default(),
            framework: FrameworkId::parse("f").expect("a valid id"),
            name: "test".into(),
            offers: 1,
            is_silent: false,
            holders: Vec::new(),
            demands: Vec::new(),
            holds: Vec::new(),
            preemptions: Vec::new(),
            roles: vec![
                role("eng", SubscriptionState::Wants, Obstacle::Refused { until }, 3),
                role("ops", SubscriptionState::Suppressed, Obstacle::Unwanted, 0),
            ],
            at,
        };
        let shown = json!(render(&why, None));
        assert_eq!(shown["roles"][0]["wants"], "OFFERS");
        assert_eq!(shown["roles"][0]["agents_coming"], 3);
        assert_eq!(shown["roles"][0]["obstacles"][0]["first_again_in_secs"], 5.0);
        let suppressed = json!(render(&why, Some("ops")));
        assert_eq!(suppressed["roles"].as_array().map(Vec::len), Some(1));
        assert_eq!(suppressed["roles"][0]["wants"], "SUPPRESSED");
        assert_eq!(suppressed["roles"][0]["agents_coming"], 0);
        assert_eq!(suppressed["roles"][0]["obstacles"][0]["reason"], "UNWANTED");
    }
}
