//! Administration of the masters: `GET /masters`, and `POST` to `/masters/remove`,
//! `/masters/promote`, `/masters/transfer`, `/masters/tokens`, `/masters/renew-ca`, `/masters/shut-out`,
//! `/masters/recovery-key` and `/masters/backup`. The routes of upgrades go on to [`upgrade`].

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, Method, StatusCode};
use meros_access::not_authorized;
use meros_api::masters::{
    JoinTokens, Master, Masters, MemberOrder, RecoveryKeyOrder, RenewedAuthority, ShutOut,
    TokenOrder,
};
use meros_master_backup as backup;
use meros_master_core::registry::Theft;
use meros_master_core::registry::ops::RecoveryKeySet;
use meros_master_core::registry::{Rejected, Trust};
use meros_master_core::{Answer, Input, TrustOrder};
use meros_master_raft::{Progress, RequestError};
use meros_master_term::jsonp::json;
use meros_master_term::log::raft::Members;
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_master_term::trust;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::error_code::ErrorCode;
use meros_proto::raft::Change;
use meros_proto::raft::change::Kind;
use meros_proto::versions::WARNING_HEADER;
use meros_runtime::clock::Clock;
use meros_runtime::http::with_code;
use warp::reply::Response;

use crate::api::{Api, scheduler, upgrade};
use crate::paths::Route;

/// How long the list of masters waits for the state store's group.
const STORE_WAIT: Duration = Duration::from_secs(1);
/// The longest lifetime of an expiring join token.
const TOKEN_TTL_MAX: Duration = Duration::from_secs(365 * 24 * 3_600);
/// A new leader has heard from all running masters by then.
const SILENCE: Duration = Duration::from_secs(3);

pub(crate) async fn answer(api: &Api, route: Route, mut request: Request) -> Response {
    if !api.guard.permits(&request.caller, Action::GetEndpoint, Object::Path(route.path())) {
        return respond::text(
            StatusCode::FORBIDDEN,
            not_authorized("ask this of the masters", Action::GetEndpoint),
        );
    }
    let members = match api.masters.members() {
        Ok(members) => members,
        Err(error) => return respond::text(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
    };
    if route == Route::MastersShutOut {
        return shut_out(api, &request).await.unwrap_or_else(Rejection::into_response);
    }
    let is_read = matches!(route, Route::Masters | Route::MastersUpgrade);
    if (request.method == Method::POST) == is_read {
        let allowed = if is_read { "GET" } else { "POST" };
        return Rejection::method(allowed, &request.method).into_response();
    }
    if route == Route::MastersUpgrade {
        return upgrade::show(api, &request).await.unwrap_or_else(Rejection::into_response);
    }
    if is_read {
        let view = with_store_lags(view(members, api), api).await;
        return json(&request, serde_json::to_vec(&view).expect("names and numbers are JSON"));
    }
    // POST and not GET, because a backup contains the authority's private key.
    if route == Route::MastersBackup {
        return match backup::of(&api.masters, &api.store, &api.identity.work_dir).await {
            Ok((backup, warning)) => {
                let mut response = respond::body("application/octet-stream", backup.into());
                if let Some(warning) = warning {
                    response
                        .headers_mut()
                        .insert(WARNING_HEADER, HeaderValue::from_static(warning));
                }
                response
            }
            Err(error) => respond::text(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        };
    }
    if route == Route::MastersRenewCa {
        return renew_authority(api, &request).await;
    }
    let body = match request.take_short_body().await {
        Ok(body) => body,
        Err(rejection) => return rejection.into_response(),
    };
    if route == Route::MastersFinalize {
        let answer = upgrade::finalize(api, &request, &body).await;
        return answer.unwrap_or_else(Rejection::into_response);
    }
    if route == Route::MastersTokens {
        return match serde_json::from_slice::<TokenOrder>(&body) {
            Ok(order) => tokens(api, &request, order).await,
            Err(error) => unparsable_order(&error),
        };
    }
    if route == Route::MastersRecoveryKey {
        return match serde_json::from_slice(&body) {
            Ok(order) => set_recovery_key(api, order).await,
            Err(error) => unparsable_order(&error),
        };
    }
    let wanted = match serde_json::from_slice::<MemberOrder>(&body) {
        Ok(order) => order.master,
        Err(error) => return unparsable_order(&error),
    };
    let is_wanted =
        |it: &Progress| it.member.address == wanted || it.member.id.to_string() == wanted;
    match members.all.into_iter().find(is_wanted) {
        None => respond::text(StatusCode::NOT_FOUND, format!("There is no master '{wanted}'")),
        Some(master) if route == Route::MastersRemove => remove(api, master).await,
        Some(master) if route == Route::MastersPromote && master.is_voter => {
            respond::text(StatusCode::CONFLICT, "That master has a vote already")
        }
        Some(master) if route == Route::MastersPromote => change(api, Kind::Voter, master).await,
        Some(master) if !master.is_voter => {
            respond::text(StatusCode::CONFLICT, "A master without a vote can't lead")
        }
        Some(master) => {
            api.masters.transfer(master.member.id);
            respond::empty(StatusCode::ACCEPTED)
        }
    }
}

fn unparsable_order(error: &serde_json::Error) -> Response {
    respond::text(StatusCode::BAD_REQUEST, format!("Failed to parse the order: {error}"))
}

async fn tokens(api: &Api, request: &Request, order: TokenOrder) -> Response {
    let ttl = order.ttl_seconds.map(Duration::from_secs);
    if ttl.is_some_and(|ttl| ttl.is_zero() || ttl > TOKEN_TTL_MAX) {
        return respond::text(
            StatusCode::BAD_REQUEST,
            "A token can last from a second to 365 days",
        );
    }
    if order.lasting && ttl.is_some() {
        return respond::text(StatusCode::BAD_REQUEST, "A lasting token has no ttl_seconds");
    }
    if order.change {
        let order = TrustOrder::ChangeSecrets(trust::new_secrets());
        match api.ask(true, |reply| Input::OrderTrust { reply, order }).await {
            Ok(Answer::Done) => {}
            answer => return scheduler::respond_with(answer),
        }
    }
    let known = match current_trust(api) {
        Ok(known) => known,
        Err(why) => return respond::text(StatusCode::CONFLICT, why),
    };
    let mut masters = vec![api.identity.address.to_string()];
    // Scripts take the one address from a token that they ask for without a lifetime.
    if ttl.is_some() {
        let all = api.masters.membership().borrow().addresses.clone();
        masters.extend(Vec::from_iter(all.into_iter().filter(|it| *it != masters[0])));
    }
    let ttl = (!order.lasting).then(|| ttl.unwrap_or(trust::TOKEN_TTL));
    let expires = ttl.map(|ttl| Clock::start().now().wall + ttl);
    let until = expires.map(|at| Duration::from_nanos(at.as_nanos()));
    let [master, agent] =
        trust::tokens(&known, until).map(|token| format!("{token}@{}", masters.join(",")));
    let tokens_response = JoinTokens { master, agent, expires: expires.map(|at| at.to_string()) };
    json(request, serde_json::to_vec(&tokens_response).expect("texts are JSON"))
}

async fn set_recovery_key(api: &Api, order: RecoveryKeyOrder) -> Response {
    let key = match order.public_key.parse::<backup::Recipient>() {
        Ok(key) => key.as_bytes().to_vec().into(),
        Err(why) => return respond::text(StatusCode::BAD_REQUEST, format!("public_key: {why}")),
    };
    let order = TrustOrder::SetRecoveryKey(RecoveryKeySet { key, replaces: order.replace });
    match api.ask(true, |reply| Input::OrderTrust { reply, order }).await {
        Ok(Answer::Done) => respond::empty(StatusCode::OK),
        Ok(Answer::Refused(why)) => {
            let has_key =
                api.masters.read_state(|it| it.state().recovery_key().is_some()).unwrap_or(false);
            let code = has_key.then_some(ErrorCode::RecoveryKeyExists);
            with_code(respond::text(StatusCode::CONFLICT, why.to_string()), code)
        }
        answer => scheduler::respond_with(answer),
    }
}

async fn renew_authority(api: &Api, request: &Request) -> Response {
    let order = match current_trust(api).and_then(|trust| trust::replacement(&trust)) {
        Ok(order) => order,
        Err(why) => return respond::text(StatusCode::CONFLICT, why),
    };
    match api.ask(true, |reply| Input::OrderTrust { reply, order }).await {
        Ok(Answer::Done) => {}
        answer => return scheduler::respond_with(answer),
    }
    let until = current_trust(api).ok().and_then(|trust| Some(trust.former.as_ref()?.until));
    let renewed = RenewedAuthority { former_until: until.map(|until| until.to_string()) };
    json(request, serde_json::to_vec(&renewed).expect("texts are JSON"))
}

/// POST replaces the authority as stolen. Both methods answer how far that is.
async fn shut_out(api: &Api, request: &Request) -> Result<Response, Rejection> {
    let conflict = |why: String| Rejection::new(StatusCode::CONFLICT, why);
    let known = current_trust(api).map_err(conflict)?;
    match request.method {
        // A repeated request must not replace the new authority, too.
        Method::POST if known.theft() != Some(Theft::Leaving) => {
            let order = trust::theft::replacement(&known).map_err(conflict)?;
            match api.ask(true, |reply| Input::OrderTrust { reply, order }).await {
                Ok(Answer::Done) => {}
                answer => return Ok(scheduler::respond_with(answer)),
            }
        }
        Method::GET | Method::POST => {}
        _ => return Err(Rejection::method("GET, POST", &request.method)),
    }
    let known = current_trust(api).map_err(conflict)?;
    let (authority, is_complete) =
        (trust::theft::current_authority(&known), known.theft() == Some(Theft::Left));
    let (theft, keyring) =
        (trust::theft::time_of_theft(&known), api.objects.read(|it| it.table.keyring()));
    let is_key_replaced = is_complete
        && keyring.is_none_or(|(_, keys)| keys.after_theft == theft && keys.previous.is_empty());
    let shut_out = ShutOut { authority, is_complete, is_key_replaced };
    Ok(json(request, serde_json::to_vec(&shut_out).expect("texts are JSON")))
}

fn current_trust(api: &Api) -> Result<Arc<Trust>, String> {
    let known = api.masters.read_state(|registry| registry.state().trust().cloned());
    known.map_err(|error| error.to_string())?.ok_or_else(|| Rejected::NoTrust.to_string())
}

/// Refuses if the other voters would have no majority.
async fn remove(api: &Api, master: Progress) -> Response {
    let missed = || {
        let all = view(api.masters.members().ok()?, api);
        Some(all.missed_without(&master.member.address).join(" and ")).filter(|it| !it.is_empty())
    };
    if let Some(mut active) = api.masters.active_members().ok().filter(|_| master.is_active) {
        let heard = async { while missed().is_some() && active.changed().await.is_ok() {} };
        let _ = tokio::time::timeout(SILENCE, heard).await;
        if let Some(missed) = missed() {
            let refusal = format!(
                "The other masters would have no majority without {missed}: start what is down, or remove that first"
            );
            return respond::text(StatusCode::CONFLICT, refusal);
        }
    }
    if master.is_active
        && let Err(why) = api.blobs.hand_over(&master.member.address).await
    {
        return respond::text(StatusCode::CONFLICT, why);
    }
    change(api, Kind::Removed, master).await
}

async fn change(api: &Api, kind: Kind, master: Progress) -> Response {
    let change = Change { kind: kind.into(), member: Some(master.member) };
    match api.masters.change(change).await {
        Ok(()) => respond::empty(StatusCode::ACCEPTED),
        Err(RequestError::Invalid(why)) => respond::text(StatusCode::CONFLICT, why),
        Err(not_now) => respond::text(StatusCode::SERVICE_UNAVAILABLE, not_now.to_string()),
    }
}

/// The store's group is locked while it writes, which a hung disk never ends.
async fn with_store_lags(mut view: Masters, api: &Api) -> Masters {
    let store = api.store.node();
    let reading = meros_runtime::spawn::spawn_blocking(move || store.members());
    let Ok(Ok(Ok(Members { last, all, .. }))) = tokio::time::timeout(STORE_WAIT, reading).await
    else {
        return view;
    };
    for master in &mut view.masters {
        let own = all.iter().find(|known| known.member.id.to_string() == master.id);
        // Only the group's leader knows how far the members are.
        let matched = own.map(|known| known.matched).filter(|matched| *matched > 0);
        master.store_lag = matched.map(|matched| last.saturating_sub(matched));
    }
    view
}

/// A master that votes on the registry but not yet in the state store's group can't replace
/// another, so it is shown as an observer.
pub(super) fn view(members: Members, api: &Api) -> Masters {
    let store_members = api.store.node().membership().borrow().clone();
    let Members { leader, term, last, all, .. } = members;
    let votes_in_store = |id| store_members.votes.get(&id) == Some(&true);
    let master = |it: Progress| Master {
        id: it.member.id.to_string(),
        address: it.member.address,
        role: match (leader == Some(it.member.id), it.is_voter && votes_in_store(it.member.id)) {
            (true, _) => "leader",
            (false, true) => "standby",
            (false, false) => "observer",
        }
        .to_owned(),
        active: it.is_active,
        lag: last.saturating_sub(it.matched),
        store_lag: None,
    };
    let leaving = store_members.votes.keys().filter(|id| all.iter().all(|it| it.member.id != **id));
    let leaving = leaving.map(ToString::to_string).collect();
    Masters { term, masters: all.into_iter().map(master).collect(), leaving }
}
