//! `/v2/relocations`: where instances could run if their named volumes left an agent.

use meros_api::apps::{Relocation, Relocations};
use meros_marathon_core::path_id::PathId;
use meros_proto::ids::AgentId;
use meros_service::http::{ApiError, Reply, Request};

use super::apps::sees;
use super::context::Api;

/// GET `/v2/relocations?agent=ID`. Leaves out the apps that the caller may not see.
pub(crate) async fn find(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    let agent = request.query.filled("agent").and_then(|it| AgentId::parse(it).ok());
    let missing = || ApiError::not_found("'agent' must be the id of an agent".to_owned());
    let agent = agent.ok_or_else(missing)?;
    let (all, view) = (api.relocations(agent.clone()).await?, api.view().await?);
    let stays = |app: &&PathId| {
        let mut hosts = view.instances_of(app).filter_map(|instance| instance.state_host.as_ref());
        hosts.any(|host| host.id == agent) && sees(api, &request.caller, app)
    };
    let staying = view.root.apps.keys().filter(stays).map(PathId::to_string).collect();
    let shown =
        all.iter().filter(|it| sees(api, &request.caller, &it.spec.id)).map(|it| Relocation {
            app_id: it.spec.id.to_string(),
            namespace: it.namespace.clone(),
            volumes: it.volumes.clone(),
            instances: it.instances as u32,
            cpus: it.spec.cpus,
            mem: it.spec.mem,
            agents: it.agents.iter().map(AgentId::to_string).collect(),
        });
    Ok(Reply::ok(&Relocations { relocations: Vec::from_iter(shown), staying }))
}
