//! Administration of the masters: `GET /masters`, and `POST` to `/masters/remove`,
//! `/masters/promote`, `/masters/transfer`, `/masters/tokens`, `/masters/renew-ca` and
//! `/masters/backup`.

use std::sync::Arc;

use http::{Method, StatusCode};
use meros_master_core::registry::{Rejected, Trust};
use meros_master_core::{Answer, Input, TrustOrder};
use meros_master_raft::{Progress, RequestError};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::raft::Change;
use meros_proto::raft::change::Kind;
use serde::{Deserialize, Serialize};
use warp::reply::Response;

use crate::api::request::Request;
use crate::api::respond::{self, Rejection};
use crate::api::{Api, json, scheduler};
use crate::log::raft::{Members, Membership};
use crate::{backup, trust};

#[derive(Serialize)]
pub(super) struct Masters {
    pub(super) term: u64,
    pub(super) masters: Vec<Master>,
}

#[derive(Serialize)]
pub(super) struct Master {
    /// A string, because many JSON parsers lose digits of 64-bit numbers.
    pub(super) id: String,
    pub(super) address: String,
    pub(super) role: &'static str,
    /// Whether it was heard from recently.
    pub(super) active: bool,
    /// Entries of the registry's log that it isn't known to have.
    pub(super) lag: u64,
}

#[derive(Deserialize)]
struct MemberOrder {
    /// An ID or address.
    master: String,
}

#[derive(Deserialize)]
struct TokenOrder {
    /// Whether to revoke the previous tokens.
    #[serde(default)]
    change: bool,
}

/// Join tokens, each with the address of a master.
#[derive(Serialize)]
struct JoinTokens {
    master: String,
    agent: String,
}

/// The response to `/masters/renew-ca`.
#[derive(Serialize)]
struct RenewedAuthority {
    /// When the last certificates of the previous authority expire.
    former_until: Option<String>,
}

pub(crate) async fn answer(api: &Api, path: &str, mut request: Request) -> Response {
    if !api.authorization.authorize(&request.caller, Action::GetEndpoint, Object::Path(path)) {
        return respond::text(StatusCode::FORBIDDEN, "Not authorized to ask this of the masters");
    }
    let members = match api.masters.members() {
        Ok(members) => members,
        Err(error) => return respond::text(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
    };
    let (allowed, is_read) = if path == "/masters" { ("GET", true) } else { ("POST", false) };
    if (request.method == Method::POST) == is_read {
        return Rejection::method(allowed, &request.method).into_response();
    }
    if is_read {
        let view = serde_json::to_vec(&view(members, &api.store.node().membership().borrow()))
            .expect("names and numbers are JSON");
        return json(&request, view);
    }
    // POST and not GET, because a backup contains the authority's private key.
    if path == "/masters/backup" {
        // `meros backup` of the first release asks for no format, and refuses all but its own.
        let store = (request.query.get("format") == Some("2")).then_some(&api.store);
        return match backup::of(&api.masters, store).await {
            Ok(backup) => respond::body("application/octet-stream", backup.into()),
            Err(error) => respond::text(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        };
    }
    if path == "/masters/renew-ca" {
        return renew_authority(api, &request).await;
    }
    let body = match request.take_short_body().await {
        Ok(body) => body,
        Err(rejection) => return rejection.into_response(),
    };
    if path == "/masters/tokens" {
        return match serde_json::from_slice::<TokenOrder>(&body) {
            Ok(order) => tokens(api, &request, order).await,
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
        Some(master) if path == "/masters/remove" => change(api, Kind::Removed, master).await,
        Some(master) if path == "/masters/promote" && master.is_voter => {
            respond::text(StatusCode::CONFLICT, "That master has a vote already")
        }
        Some(master) if path == "/masters/promote" => change(api, Kind::Voter, master).await,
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
    let at = api.identity.address;
    let [master, agent] = trust::tokens(&known).map(|token| format!("{token}@{at}"));
    let tokens_response = JoinTokens { master, agent };
    json(request, serde_json::to_vec(&tokens_response).expect("texts are JSON"))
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

fn current_trust(api: &Api) -> Result<Arc<Trust>, String> {
    let known = api.masters.read_state(|registry| registry.state().trust().cloned());
    known.map_err(|error| error.to_string())?.ok_or_else(|| Rejected::NoTrust.to_string())
}

async fn change(api: &Api, kind: Kind, master: Progress) -> Response {
    let change = Change { kind: kind.into(), member: Some(master.member) };
    match api.masters.change(change).await {
        Ok(()) => respond::empty(StatusCode::ACCEPTED),
        Err(RequestError::Invalid(why)) => respond::text(StatusCode::CONFLICT, why),
        Err(not_now) => respond::text(StatusCode::SERVICE_UNAVAILABLE, not_now.to_string()),
    }
}

/// A master that votes on the registry but not yet in the state store's group can't replace
/// another, so it is shown as an observer.
pub(super) fn view(members: Members, store_members: &Membership) -> Masters {
    let Members { leader, term, last, all, .. } = members;
    let votes_in_store = |id| store_members.votes.get(&id) == Some(&true);
    let master = |it: Progress| Master {
        id: it.member.id.to_string(),
        address: it.member.address,
        role: match (leader == Some(it.member.id), it.is_voter && votes_in_store(it.member.id)) {
            (true, _) => "leader",
            (false, true) => "standby",
            (false, false) => "observer",
        },
        active: it.is_active,
        lag: last.saturating_sub(it.matched),
    };
    Masters { term, masters: all.into_iter().map(master).collect() }
}
