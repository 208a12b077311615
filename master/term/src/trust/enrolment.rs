//! The gRPC service `meros.trust.v1.Enrolment`: issues certificates to hosts that join, and renews them.
//! Every master provides it.
//!
//! A server chooses its host names when it joins. An agent or gateway gets none, so no client can take it for a server.
//!
//! A member whose certificate isn't valid any more signs its request with the old key. With a token, an agent then
//! stays the same holder, and so keeps its id. On a master's own host, that signature replaces the token.

use std::sync::Arc;
use std::time::SystemTime;

use meros_master_core::registry::{Theft, Trust};
use meros_proto::ids::AgentId;
use meros_proto::trust::enrolment_server::Enrolment;
use meros_proto::trust::{
    EnrolRequest, Enrolled, LastBoot, LocateRequest, PublicKey, RenewRequest,
};
use meros_proto::versions;
use meros_runtime::server::Connection;
use meros_runtime::tls::Party;
use meros_runtime::tls::certificate::{self, Certificate, holder_name};
use meros_runtime::tls::enrol::{AFTER_AUTHORITY, PROOF};
use meros_runtime::tls::identity::Authority;
use meros_runtime::tls::token::Digest;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};
use tracing::{debug, info, warn};

use super::authority::{certify, former};
use super::join_tokens::{self, BadToken};
use super::renewal::identity_authority;
use crate::log::raft::{Node, Registry};

/// More names than any host needs.
pub const NAMES_MAX: usize = 64;

pub struct EnrolmentService {
    registry: Node<Registry>,
    stopping: CancellationToken,
}

impl EnrolmentService {
    pub fn new(registry: Node<Registry>, stopping: CancellationToken) -> Self {
        Self { registry, stopping }
    }

    fn read<T>(&self, read: impl FnOnce(&Registry) -> T) -> Result<T, Status> {
        self.registry.read_state(read).map_err(|error| Status::unavailable(error.to_string()))
    }

    fn trust(&self) -> Result<Arc<Trust>, Status> {
        self.read(|registry| registry.state().trust().cloned())?.ok_or_else(|| {
            Status::failed_precondition("nobody can join this cluster: start a master with --init")
        })
    }

    /// Returns when the authority with the digest `old` has been replaced.
    async fn replaced(&self, old: Digest) -> Result<(), Status> {
        let mut trust = self.read(Registry::trust)?;
        let is_next = |trust: &Option<Arc<Trust>>| {
            let former = trust.as_ref().and_then(|trust| trust.former.as_ref());
            former.is_some_and(|former| Digest::of(&former.certificate) == old)
        };
        let waiting = async { trust.wait_for(is_next).await.is_ok() };
        match self.stopping.run_until_cancelled(waiting).await {
            Some(true) => Ok(()),
            _ => Err(Status::unavailable("the master stops")),
        }
    }

    /// Whether the next certificate after `shown` may have `name`.
    fn may_have(&self, shown: &Certificate, name: &str) -> Result<bool, Status> {
        if shown.party() != Party::Agent {
            return Ok(certificate::is_server_name(name) && shown.has_name(name));
        }
        let Some(Ok(id)) = certificate::agent_in(name).map(AgentId::parse) else {
            return Ok(false);
        };
        let is_holder =
            self.read(|it| it.state().holders().of(&id).map(|it| it == shown.holder()))?;
        Ok(is_holder.unwrap_or_else(|| shown.agent_name().as_deref() == Some(name)))
    }

    /// The certificate whose key has signed `point`, unless it is revoked.
    fn former_certificate(
        &self,
        trust: &Trust,
        party: Party,
        point: &[u8],
        proof: &[u8],
    ) -> Result<Option<Certificate>, Status> {
        // Also the former authority after its time: the host may have been off since before its end.
        let former = trust.former.as_ref().map(|former| former.certificate.to_vec());
        let authority =
            Authority { certificate: trust.certificate.to_vec(), former, ..Authority::default() };
        let Ok(shown) = authority.verify_at_any_time(party, PROOF, point, proof) else {
            return Ok(None);
        };
        let is_revoked =
            self.read(|it| it.state().holders().revoked().contains_key(shown.holder()))?;
        Ok((!is_revoked).then_some(shown))
    }

    /// `trust` is the one by which the request was checked, which may have been replaced since.
    fn certify(
        &self,
        trust: &Trust,
        party: Party,
        point: &[u8],
        names: &[String],
    ) -> Result<Enrolled, Status> {
        let issued = certify(trust, party, point, names).map_err(Status::invalid_argument)?;
        Ok(Enrolled {
            certificate: issued.certificate.into(),
            authority: trust.certificate.clone(),
            until: issued.until.as_secs(),
            masters: self.registry.membership().borrow().addresses.clone(),
            bridge: former(trust).map(|(former, _)| former.bridge.clone()).unwrap_or_default(),
            is_known: false,
        })
    }
}

#[tonic::async_trait]
impl Enrolment for EnrolmentService {
    async fn enrol(&self, request: Request<EnrolRequest>) -> Result<Response<Enrolled>, Status> {
        let connection = request.extensions().get::<Connection>();
        let (peer, is_local) =
            (connection.map(|it| it.peer), connection.is_some_and(|it| it.is_local));
        let EnrolRequest { hello, party, secret, key, proof } = request.into_inner();
        versions::greeted(hello.as_ref()).map_err(Status::failed_precondition)?;
        let (trust, now) = (self.trust()?, SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
        let refuse = |why: BadToken| {
            // Any agent of this host asks so while it can't register, also one that was removed.
            if is_local && secret.is_empty() {
                debug!(party, "refused a role of this host that has no join token");
            } else {
                warn!(
                    ?peer,
                    expired = why == BadToken::Expired,
                    "refused a host with an invalid join token"
                );
            }
            Status::permission_denied(why.to_string())
        };
        let party = Party::parse(&party).ok_or_else(|| refuse(BadToken::Invalid))?;
        let PublicKey { point, mut names } = checked(key)?;
        let former = self.former_certificate(&trust, party, &point, &proof)?;
        let token_check = join_tokens::check(&trust, party, &secret, now);
        let has_token = token_check.is_ok();
        if let Err(why) = token_check {
            // A master signs its own certificates, so only a thief of its old key would ask here.
            let former = former.as_ref().filter(|_| is_local && party != Party::Master);
            let former = former.ok_or_else(|| refuse(why))?;
            if trust.theft() == Some(Theft::Left) && identity_authority(&trust).disowns(former) {
                return Err(refuse(why));
            }
            // Revocations are forgotten in time, so the agent must still be a member.
            if party == Party::Agent
                && !self.read(|it| it.state().holders().has(former.holder()))?
            {
                return Err(refuse(why));
            }
            names.retain(|name| former.has_name(name));
        }
        let is_known = former.is_some();
        match party {
            Party::Agent => {
                let holder = former
                    .map_or_else(|| certificate::holder_of(&point), |it| it.holder().to_owned());
                names = vec![holder_name(&holder)];
            }
            Party::Gateway => names.clear(),
            _ => names.retain(|name| certificate::is_server_name(name)),
        }
        let certified = self.certify(&trust, party, &point, &names)?;
        if has_token {
            info!(?peer, party = party.as_str(), "a host joined");
        }
        Ok(Response::new(Enrolled { is_known, ..certified }))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<Enrolled>, Status> {
        let shown = request.extensions().get::<Connection>().and_then(|it| it.certificate.clone());
        let shown =
            shown.ok_or_else(|| Status::unauthenticated("it shows no valid certificate"))?;
        let after =
            request.metadata().get(AFTER_AUTHORITY).filter(|_| shown.party() != Party::Agent);
        if let Some(old) = after.and_then(|it| it.to_str().ok()?.parse().ok()) {
            self.replaced(old).await?;
        }
        let trust = self.trust()?;
        if identity_authority(&trust).disowns(&shown) {
            return Err(Status::permission_denied(
                "its certificate is of an authority that was stolen",
            ));
        }
        let PublicKey { point, mut names } = checked(request.into_inner().key)?;
        if shown.party() == Party::Agent {
            // Release 0.2.0 put host names into them.
            names.retain(|name| certificate::is_reserved(name));
            names.truncate(1);
        }
        if shown.party() == Party::Gateway {
            names.clear();
        }
        for name in &names {
            if !self.may_have(&shown, name)? {
                return Err(Status::permission_denied("it asks for a name that isn't its own"));
            }
        }
        if shown.party() == Party::Agent {
            names.insert(0, holder_name(shown.holder()));
        }
        self.certify(&trust, shown.party(), &point, &names).map(Response::new)
    }

    async fn locate(&self, request: Request<LocateRequest>) -> Result<Response<LastBoot>, Status> {
        let shown = request.extensions().get::<Connection>().and_then(|it| it.certificate.clone());
        let found = self.read(|registry| {
            let (state, id) = (registry.state(), AgentId::parse(&request.get_ref().agent_id).ok()?);
            let is_own = state.holders().of(&id) == Some(shown?.holder());
            state.location(&id).filter(|_| is_own).cloned()
        })?;
        let found = found.ok_or_else(|| Status::not_found("its certificate has no such agent"))?;
        Ok(Response::new(LastBoot { ip: found.ip, boot_id: found.boot }))
    }
}

fn checked(key: Option<PublicKey>) -> Result<PublicKey, Status> {
    match key {
        None => Err(Status::invalid_argument("it shows no key")),
        Some(key) if key.names.len() > NAMES_MAX => {
            Err(Status::invalid_argument(format!("it asks for more than {NAMES_MAX} host names")))
        }
        Some(key) => Ok(key),
    }
}
