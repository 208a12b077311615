//! `/v2/relocations`: where instances could run if their named volumes left an agent.

use meros_api::apps::{Relocation, Relocations};
use meros_proto::ids::AgentId;
use meros_service::http::{ApiError, Reply, Request};

use super::apps::sees;
use super::context::Api;

/// GET `/v2/relocations?agent=ID`. Leaves out the apps that the caller may not see.
pub(crate) async fn find(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    let agent = request.query.filled("agent").and_then(|it| AgentId::parse(it).ok());
    let missing = || ApiError::not_found("'agent' must be the id of an agent".to_owned());
    let all = api.relocations(agent.ok_or_else(missing)?).await?;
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
    Ok(Reply::ok(&Relocations { relocations: Vec::from_iter(shown) }))
}
