//! Who calls a service: the user that the port has admitted, or an agent.

use meros_access::{Guard, Refusal};
use meros_plugin_api::authz::{Action, CERTIFICATE_CLAIM, Object};
use meros_proto::caller::Caller;
use meros_runtime::server::Connection;
use tonic::Status;

/// Who calls, in the extensions of each request. Only gRPC services get refusals: see [`grpc_caller`].
#[derive(Clone)]
pub struct Admitted(pub Result<Caller, Refusal>);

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
