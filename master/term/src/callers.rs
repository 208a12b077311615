//! Who calls a service: the user that the port has admitted, or an agent.

use meros_access::{Guard, Refusal};
use meros_plugin_api::authz::{Action, CERTIFICATE_CLAIM, Object};
use meros_proto::caller::Caller;
use meros_proto::ids::AgentId;
use meros_runtime::server::Connection;
use meros_runtime::tls::enrol::REVOKED;
use tonic::Status;

use crate::log::raft::{Node, Registry};

/// Who calls, in the extensions of each request. Only gRPC services get refusals: see [`grpc_caller`].
#[derive(Clone)]
pub struct Admitted(pub Result<Caller, Refusal>);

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
                Err(Status::permission_denied(REVOKED))
            }
            _ if holders.of(&id) == holder => Ok(id),
            _ => Err(Status::permission_denied(format!("it has no certificate of {id}"))),
        }
    });
    checked.map_err(|error| Status::unavailable(error.to_string()))?
}

/// The caller of a gRPC service.
pub fn grpc_caller(extensions: &tonic::Extensions) -> Result<&Caller, Status> {
    let Admitted(admitted) = extensions.get().ok_or_else(|| Status::internal("unknown caller"))?;
    admitted.as_ref().map_err(grpc_status)
}

pub fn grpc_status(refusal: &Refusal) -> Status {
    match refusal {
        Refusal::Unauthenticated { challenge, .. } => Status::unauthenticated(challenge),
        Refusal::NoPrincipal => Status::permission_denied(refusal.to_string()),
        Refusal::TooManyFailures => Status::unauthenticated(refusal.to_string()),
        Refusal::CutOff => Status::unavailable(refusal.to_string()),
    }
}

/// Whether the peer of `connection` may act as an agent.
pub fn admits_agent(guard: &Guard, connection: &Connection) -> bool {
    let mut caller = Caller::anonymous(Some(connection.peer));
    if connection.party.is_some_and(|party| party.may_act_as_agent()) {
        caller.claims.insert(CERTIFICATE_CLAIM.to_owned(), "agent".to_owned());
    }
    guard.permits(&caller, Action::RegisterAgent, Object::Any)
}

/// Whether nobody on the way can read it.
pub fn is_private(connection: &Connection) -> bool {
    connection.party.is_some() || connection.peer.ip().to_canonical().is_loopback()
}
