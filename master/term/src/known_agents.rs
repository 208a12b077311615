//! Which agent calls, for the services beside the link.

use meros_proto::ids::AgentId;
use meros_proto::phrase::CERTIFICATE_REVOKED;
use meros_runtime::server::Connection;
use tonic::Status;

use crate::log::raft::{Node, Registry};

/// Whether an agent is admitted or unreachable. The containers of both may be running.
pub fn is_known(registry: &Registry, id: &str) -> bool {
    AgentId::parse(id).is_ok_and(|id| registry.state().activity(&id).is_some())
}

/// The registry binds an agent's id to the holder of the certificate with which it has registered.
pub fn authenticate(
    masters: &Node<Registry>,
    connection: &Connection,
    agent: &str,
) -> Result<AgentId, Status> {
    let holder = connection.certificate.as_ref().map(|it| it.holder());
    let checked = masters.read_state(|registry| {
        let holders = registry.state().holders();
        let Some(id) = AgentId::parse(agent).ok().filter(|_| is_known(registry, agent)) else {
            let message = format!("the agent {agent:.100} is not registered, or was removed");
            return Err(Status::failed_precondition(message));
        };
        match holder {
            Some(holder) if holders.revoked().contains_key(holder) => {
                Err(Status::permission_denied(CERTIFICATE_REVOKED.to_string()))
            }
            _ if holders.of(&id) == holder => Ok(id),
            _ => Err(Status::permission_denied(format!("it has no certificate of {id}"))),
        }
    });
    checked.map_err(|error| Status::unavailable(error.to_string()))?
}
