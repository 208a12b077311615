//! `/v2/orphans`: instances that have a reservation, but that Marathon doesn't know.
//!
//! Only the master knows all reservations, so the caller names their instances.

use meros_api::apps::{Orphan, Orphans};
use meros_marathon_core::instances::InstanceId;
use meros_marathon_core::volumes::Adoption;
use meros_plugin_api::authz::Action;
use meros_proto::ids::AgentId;
use meros_service::http::{ApiError, Reply, Request};
use meros_service::json::{At, count, integer, text};

use super::apps::sees;
use super::changes::read_body;
use super::context::Api;

/// GET `/v2/orphans?instance=ID`. Leaves out those of apps that the caller may not see.
pub(crate) async fn find(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    let view = api.view().await?;
    let is_known =
        |id: &InstanceId| view.instances.get(id.app()).is_some_and(|it| it.contains_key(id));
    let asked = request.query.all("instance").filter_map(InstanceId::parse);
    let orphans = asked.filter(|id| sees(api, &request.caller, id.app()) && !is_known(id));
    let shown =
        orphans.map(|id| Orphan { instance: id.as_str().to_owned(), app_id: id.app().to_string() });
    Ok(Reply::ok(&Orphans { orphans: Vec::from_iter(shown) }))
}

/// POST `/v2/orphans/adopt`
pub(crate) async fn adopt(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    let wish = read_body(request, adoption)?;
    let id = wish.instance.clone();
    api.term.gate.check(&request.caller, Action::UpdateRunSpec, id.app().as_str())?;
    api.adopt(wish).await?;
    Ok(Reply::ok(&Orphan { instance: id.as_str().to_owned(), app_id: id.app().to_string() }))
}

fn adoption(at: At<'_>) -> Option<Adoption> {
    let fields = at.fields()?;
    let instance = fields.required("instance", |at| parsed(at, InstanceId::parse_foreign));
    let agent = fields.required("agent", |at| parsed(at, |it| AgentId::parse(it).ok()));
    let number = fields.optional("number", integer(0, i64::from(i32::MAX) - 1)).map(count);
    Some(Adoption { instance: instance?, agent: agent?, number })
}

fn parsed<T>(at: At<'_>, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
    let found = parse(&text(at.clone())?);
    if found.is_none() {
        at.breaks("is no valid id");
    }
    found
}
