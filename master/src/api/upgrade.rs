//! `GET /masters/upgrade` shows what an upgrade waits for, and `POST /masters/finalize` ends it.

use http::StatusCode;
use meros_access::LEFT_OPEN;
use meros_api::masters::{FinalizeOrder, Lack, Pending, Upgrade};
use meros_master_core::registry::VERSION;
use meros_master_core::{Answer, Input, Snapshot};
use meros_master_term::convert::kept;
use meros_master_term::jsonp::json;
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_namespaces::MAPS_ROOT;
use meros_proto::abilities::Ability;
use meros_proto::cluster_version::ClusterVersion;
use meros_proto::versions::MEROS_VERSION;
use meros_web::front::{Announcement, LACKS_LABEL};
use warp::reply::Response;

use crate::api::{Api, gateways, scheduler};

/// How many processes a refusal names.
const NAMED_MAX: usize = 10;
/// The reason of a role that the previous release has left open.
const IS_OPEN: &str = "is open to everybody: restart it with credentials or --allow-anonymous";

pub(super) async fn show(api: &Api, request: &Request) -> Result<Response, Rejection> {
    let upgrade = read(api, request).await?;
    Ok(json(request, serde_json::to_vec(&upgrade).expect("texts and numbers are JSON")))
}

pub(super) async fn finalize(
    api: &Api,
    request: &Request,
    body: &[u8],
) -> Result<Response, Rejection> {
    let order = match body.trim_ascii() {
        [] => FinalizeOrder::default(),
        body => serde_json::from_slice(body).map_err(|error| {
            Rejection::new(StatusCode::BAD_REQUEST, format!("Failed to parse the order: {error}"))
        })?,
    };
    let Upgrade { finalized, mut pending, .. } = read(api, request).await?;
    pending.retain(|process| !order.force || process.reason == IS_OPEN);
    if !finalized && !pending.is_empty() {
        return Ok(respond::text(StatusCode::CONFLICT, refusal(&pending)));
    }
    Ok(match api.ask(true, |reply| Input::FinalizeUpgrade { reply }).await {
        Ok(Answer::Refused(why)) if !finalized => {
            let text = format!("The upgrade can't be finalized: {why}; or it {IS_OPEN}");
            respond::text(StatusCode::CONFLICT, text)
        }
        Ok(_) => respond::empty(StatusCode::OK),
        failed => scheduler::respond_with(failed),
    })
}

/// The cluster version that all masters know. One that is silent since this one's start knows at least the cluster's.
fn version_of_masters(api: &Api) -> u32 {
    let heard = api.masters.membership().borrow().registry_version;
    heard.max(version_of_cluster(api).unwrap_or_default())
}

fn version_of_cluster(api: &Api) -> std::io::Result<u32> {
    api.masters.read_state(|registry| registry.version().borrow().unwrap_or_default())
}

async fn read(api: &Api, request: &Request) -> Result<Upgrade, Rejection> {
    let unavailable = |why: String| Rejection::new(StatusCode::SERVICE_UNAVAILABLE, why);
    let Answer::View(snapshot) = api.ask(false, |reply| Input::ViewWithoutTasks { reply }).await?
    else {
        return Err(unavailable("The master is busy".to_owned()));
    };
    let version =
        ClusterVersion(version_of_cluster(api).map_err(|error| unavailable(error.to_string()))?);

    let mut pending = Vec::new();
    if version_of_masters(api) < VERSION {
        let reason = format!("runs an earlier release, hasn't answered yet, or {IS_OPEN}");
        pending.push(Pending {
            role: "master".to_owned(),
            name: "at least one".to_owned(),
            reason,
        });
    }
    pending.extend(pending_agents(&snapshot));
    pending.extend(pending_frameworks(&snapshot));
    pending.extend(pending_gateways(api, request).await?);
    Ok(Upgrade {
        release: MEROS_VERSION.to_owned(),
        version: version.0,
        finalized: version >= ClusterVersion::LATEST,
        waiting: version.waiting().map(str::to_owned).collect(),
        pending,
        lacking: lacks_of_agents(&snapshot).chain(lacks_of_frameworks(&snapshot)).collect(),
    })
}

fn lacks_of_agents(snapshot: &Snapshot) -> impl Iterator<Item = Lack> {
    let lack = |setting: &str, has: fn(&[String]) -> bool| {
        let without = snapshot.agents.iter().filter(|agent| !has(&agent.spec.runtimes));
        let names = without.map(|agent| agent.spec.hostname.to_string()).collect();
        Lack { setting: setting.to_owned(), names }
    };
    let all = [
        lack("--userns-remap", |abilities| abilities.iter().any(|ability| ability == MAPS_ROOT)),
        lack("--userns-trusted-users", |abilities| {
            Ability::TrustedUsers.text_in(abilities).is_some_and(|users| !users.is_empty())
        }),
    ];
    all.into_iter().filter(|lack| !lack.names.is_empty())
}

fn lacks_of_frameworks(snapshot: &Snapshot) -> impl Iterator<Item = Lack> {
    snapshot.frameworks.iter().filter_map(|framework| {
        let info = kept(&framework.spec.raw);
        Announcement::of(&info)?;
        let label = info.labels.as_ref()?.labels.iter().find(|label| label.key() == LACKS_LABEL)?;
        let setting = format!("{:.64}", label.value());
        Some(Lack { setting, names: vec![framework.spec.name.to_string()] })
    })
}

fn pending_agents(snapshot: &Snapshot) -> impl Iterator<Item = Pending> {
    let registered = snapshot.agents.iter().filter_map(|agent| {
        let name = agent.spec.hostname.to_string();
        match agent.spec.runtimes.iter().any(|entry| entry == LEFT_OPEN) {
            true => Some(left_open("agent", name)),
            false => unless_upgraded("agent", name, agent.spec.release.as_deref()),
        }
    });
    let recovered = snapshot.recovered_agents.iter().map(|agent| &agent.id);
    let absent = recovered.chain(snapshot.unreachable_agents.iter().map(|(id, _)| id));
    registered.chain(absent.map(|id| Pending {
        role: "agent".to_owned(),
        name: id.to_string(),
        reason: "is absent, so its release is unknown".to_owned(),
    }))
}

async fn pending_gateways(api: &Api, request: &Request) -> Result<Vec<Pending>, Rejection> {
    gateways::until_read(api).await?;
    let view = api.gateways.view(&api.guard, &request.caller, None).ok_or_else(gateways::unread)?;
    let pending = view
        .gateways
        .into_iter()
        .filter_map(|gateway| unless_upgraded("gateway", gateway.hostname, Some(&gateway.version)));
    Ok(pending.collect())
}

/// Only Marathon and the batch framework announce themselves. Other frameworks store nothing of ours.
fn pending_frameworks(snapshot: &Snapshot) -> impl Iterator<Item = Pending> {
    snapshot.frameworks.iter().filter_map(|framework| {
        let info = kept(&framework.spec.raw);
        Announcement::of(&info)?;
        let name = framework.spec.name.to_string();
        let mut labels = info.labels.iter().flat_map(|all| &all.labels);
        match labels.any(|label| label.key() == LEFT_OPEN) {
            true => Some(left_open("framework", name)),
            false => unless_upgraded("framework", name, Announcement::release_of(&info)),
        }
    })
}

fn left_open(role: &str, name: String) -> Pending {
    Pending { role: role.to_owned(), name, reason: IS_OPEN.to_owned() }
}

fn unless_upgraded(role: &str, name: String, release: Option<&str>) -> Option<Pending> {
    let reason = match release {
        Some(MEROS_VERSION) => return None,
        Some(release) => format!("runs release {release:.32}"),
        None => "runs an earlier release".to_owned(),
    };
    Some(Pending { role: role.to_owned(), name, reason })
}

fn refusal(pending: &[Pending]) -> String {
    let named = pending.iter().take(NAMED_MAX);
    let mut parts =
        Vec::from_iter(named.map(|it| format!("{} ({}) {}", it.role, it.name, it.reason)));
    if pending.len() > NAMED_MAX {
        parts.push(format!("and {} more", pending.len() - NAMED_MAX));
    }
    format!("Not all processes are ready for release {MEROS_VERSION}: {}", parts.join("; "))
}
