//! Keeps a port behind a protected rule from being reached without the gateways.
//!
//! A port that an agent chooses becomes private. A change that adds any other way in is refused. With the label
//! [`PRIVATE`] set to `false`, the user has asked for an open port. Ways that were open already don't hold up a change,
//! unless a user's route has got its login while no task showed them.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::routes::openings::{Listener, Opening, Port, ports_to};
use meros_objects::kinds::route::Rule;
use meros_proto::labels::PRIVATE;
use meros_service::http::ApiError;

use super::user_routes::UserRoutes;

pub(super) fn close(
    spec: &mut Arc<RunSpec>,
    stored: Option<&RunSpec>,
    of_users: &UserRoutes,
) -> Result<(), ApiError> {
    let own_rules = stored.into_iter().chain([&**spec]).flat_map(|version| &version.routes);
    if !own_rules.chain(of_users.rules()).any(Rule::is_protected) {
        return Ok(());
    }
    let (listeners, mut closed) = (Listener::all(spec), Vec::new());
    let routed = ports_of(spec, of_users, |_| true);
    let protected = ports_of(spec, of_users, Rule::is_protected);
    let was_protected =
        stored.map(|old| ports_of(old, of_users, Rule::is_protected)).unwrap_or_default();
    let enforced = ports_to(spec, of_users.enforced_rules());
    let old_listeners = stored.map(Listener::all).unwrap_or_default();
    let is_restarted = stored.is_none_or(|old| spec.config_differs(old));
    for (position, listener) in listeners.iter().enumerate() {
        let port = listener.port;
        let has_lost_rules = was_protected.contains(&port) && !routed.contains(&port);
        if !(protected.contains(&port) || has_lost_rules) || port.is_wanted_open(&listeners) {
            continue;
        }
        // A port with another number takes the place of one that is gone.
        let is_same = |old: &Port| *old == port || listeners.iter().all(|other| other.port != *old);
        let earlier = Vec::from_iter(
            old_listeners
                .iter()
                .filter(|old| is_same(&old.port) && was_protected.contains(&old.port)),
        );
        // A way that was open on request goes with that request.
        let unasked = earlier.iter().filter(|old| old.privacy() != Some("false"));
        let unasked = unasked.filter(|_| !enforced.contains(&port));
        let known = BTreeSet::from_iter(unasked.flat_map(|old| old.openings()));
        // In its host's network, an app that had one of its own may listen on other numbers than it is given.
        let keeps_network = earlier.iter().all(|old| old.at_agent == listener.at_agent);
        for opening in listener.openings() {
            let is_chosen_by_agent = opening == Opening::AnyHostPort
                || (opening == Opening::HostNetwork && keeps_network);
            let can_be_closed = is_chosen_by_agent && spec.pod.is_none() && !has_lost_rules;
            if can_be_closed && (is_restarted || !known.contains(&opening)) {
                closed.push(listener.place);
            } else if !known.contains(&opening) {
                return Err(refusal(spec, port, &opening));
            }
        }
        if let Some(route) = route_around_first_login(spec, stored, of_users, position) {
            return Err(refusal(spec, port, &Opening::Route(route.to_owned())));
        }
    }
    for place in closed {
        place.make_private(Arc::make_mut(spec));
    }
    Ok(())
}

/// The ports to which the rules lead that are `chosen`.
fn ports_of(spec: &RunSpec, of_users: &UserRoutes, chosen: impl Fn(&Rule) -> bool) -> Vec<Port> {
    ports_to(spec, spec.routes.iter().chain(of_users.rules()).filter(|rule| chosen(rule)))
}

/// An open route that is older than the protection of the app's domains. Later ones are open only on request.
fn route_around_first_login<'a>(
    spec: &RunSpec,
    stored: Option<&RunSpec>,
    of_users: &'a UserRoutes,
    position: usize,
) -> Option<&'a str> {
    if stored.is_some_and(|old| old.routes.iter().any(Rule::is_protected)) {
        return None;
    }
    let rules = spec.routes.iter().filter(|rule| spec.position_of(rule) == Some(position));
    rules.filter(|rule| rule.is_protected()).find_map(|rule| of_users.around(spec, rule))
}

fn refusal(spec: &RunSpec, port: Port, opening: &Opening) -> ApiError {
    let remedy = match opening {
        Opening::Published(_) | Opening::FixedHostPort(_) if spec.routes.is_empty() => {
            format!(
                "Close it with `meros app update {} {}`",
                spec.id,
                port.closing_options(opening)
            )
        }
        Opening::Published(_) | Opening::FixedHostPort(_) => {
            "Don't publish it (--publish-rm, or `expose` in place of `ports`)".to_owned()
        }
        Opening::AnyHostPort | Opening::HostNetwork => format!("Give it the label {PRIVATE}=true"),
        Opening::Route(name) => {
            format!(
                "Remove that route, or protect it too with `meros route update {name}` and --passwords, --login or --allow"
            )
        }
    };
    let why = format!(
        "{opening} would let everybody reach {} without the login or the allowed addresses of its routes. {remedy}, \
         or leave it open with --domain-open-port, which gives it the label {PRIVATE}=false",
        spec.id
    );
    ApiError::invalid("/", why)
}
