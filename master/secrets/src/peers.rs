//! What masters ask each other about secrets, over connections on which both have proved their role.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use meros_master_term::log::raft::{Node, RaftStatus, Registry};
use meros_objects::Key;
use meros_proto::trust::secret_peers_client::SecretPeersClient;
use meros_proto::trust::secret_peers_server::SecretPeers;
use meros_proto::trust::{KeyExchange, SecretKey, SecretName, SecretUser};
use meros_runtime::server::Connection;
use meros_runtime::tls::Party;
use meros_runtime::tls::connect::MasterConnector;
use meros_runtime::tls::identity::Identities;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::Secrets;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The other masters.
pub(super) struct Peers {
    pub(super) registry: Node<Registry>,
    identities: Identities,
    own_address: String,
}

impl Peers {
    pub(super) fn new(
        registry: Node<Registry>,
        identities: Identities,
        own_address: String,
    ) -> Self {
        Self { registry, identities, own_address }
    }

    pub(super) fn has_certificates(&self) -> bool {
        self.identities.borrow().is_some()
    }

    /// The certificates with which clients recognize the masters, in PEM.
    pub(super) fn authority(&self) -> Option<String> {
        self.identities.borrow().as_ref().map(|it| it.authority().to_pem())
    }

    /// The URLs of all masters, separated by commas. This one is the first.
    pub(super) fn urls(&self) -> String {
        let mut addresses = self.registry.membership().borrow().addresses.clone();
        addresses.retain(|it| *it != self.own_address);
        addresses.insert(0, self.own_address.clone());
        Vec::from_iter(addresses.iter().map(|it| format!("https://{it}"))).join(",")
    }

    pub(super) fn other_leader(&self) -> Option<String> {
        followed(&self.registry.status().borrow()).map(str::to_owned)
    }

    /// Returns once a majority of voters has stored a key that this master has. The others fetch it.
    pub(super) async fn spread(&self, key: &SecretKey) -> Result<(), Status> {
        let (voters, is_voter, addresses) = {
            let membership = self.registry.membership();
            let membership = membership.borrow();
            let voters = membership.votes.values().filter(|votes| **votes).count();
            let is_voter = membership.votes.get(&self.registry.id()) == Some(&true);
            (voters, is_voter, membership.addresses.clone())
        };
        let others = addresses.into_iter().take(voters).filter(|it| *it != self.own_address);
        let request = KeyExchange { keys: vec![key.clone()], wanted: Vec::new() };
        let mut calls =
            FuturesUnordered::from_iter(others.map(|it| self.exchange(it, request.clone())));
        let mut stored = usize::from(is_voter);
        while stored <= voters / 2 {
            let too_few = || Status::unavailable("too few masters have stored the new key");
            stored += usize::from(calls.next().await.ok_or_else(too_few)?.is_some());
        }
        Ok(())
    }

    pub(super) async fn fetch(&self, id: &str) -> Option<SecretKey> {
        let addresses = self.registry.membership().borrow().addresses.clone();
        let others = addresses.into_iter().filter(|it| *it != self.own_address);
        let request = KeyExchange { keys: Vec::new(), wanted: vec![id.to_owned()] };
        let mut calls =
            FuturesUnordered::from_iter(others.map(|it| self.exchange(it, request.clone())));
        loop {
            let mut keys = calls.next().await?.into_iter().flatten();
            if let Some(key) = keys.find(|key| key.id == id) {
                return Some(key);
            }
        }
    }

    pub(super) async fn find_user(
        &self,
        leader: &str,
        key: &Key,
    ) -> Result<Option<String>, Status> {
        let Key { kind, namespace, name } = key.clone();
        let call = async {
            self.connect(leader).await?.find_user(SecretName { kind, namespace, name }).await
        };
        let mut status = self.registry.status();
        let answer = tokio::select! {
            answer = timeout(ANSWER_TIMEOUT, call) => answer,
            _ = status.wait_for(|it| followed(it) != Some(leader)) => {
                return Err(Status::unavailable("the leader is being replaced"));
            }
        };
        let answer = answer.map_err(|_| Status::unavailable("the leader didn't answer"))?;
        Ok(answer?.into_inner().task_id)
    }

    async fn exchange(&self, address: String, request: KeyExchange) -> Option<Vec<SecretKey>> {
        let call = async { self.connect(&address).await?.exchange_keys(request).await };
        Some(timeout(ANSWER_TIMEOUT, call).await.ok()?.ok()?.into_inner().keys)
    }

    async fn connect(&self, address: &str) -> Result<SecretPeersClient<Channel>, Status> {
        let identity = self.identities.borrow().clone();
        let identity =
            identity.ok_or_else(|| Status::unavailable("this master has no certificate"))?;
        let channel = MasterConnector::new(Some(identity)).connect(address, ANSWER_TIMEOUT).await;
        channel.map(SecretPeersClient::new).map_err(Status::unavailable)
    }
}

fn followed(status: &RaftStatus) -> Option<&str> {
    match status {
        RaftStatus::Following { leader, .. } => Some(&leader.internal),
        _ => None,
    }
}

/// The service `meros.trust.v1.SecretPeers`.
pub struct PeerService(pub Arc<Secrets>);

#[tonic::async_trait]
impl SecretPeers for PeerService {
    async fn exchange_keys(
        &self,
        request: Request<KeyExchange>,
    ) -> Result<Response<KeyExchange>, Status> {
        let KeyExchange { keys, wanted } = of_master(request)?;
        self.0.keys.add(keys).await.map_err(|error| Status::internal(error.to_string()))?;
        let keys = wanted.iter().filter_map(|id| self.0.keys.get(id)).collect();
        Ok(Response::new(KeyExchange { keys, wanted: Vec::new() }))
    }

    async fn find_user(
        &self,
        request: Request<SecretName>,
    ) -> Result<Response<SecretUser>, Status> {
        let SecretName { kind, namespace, name } = of_master(request)?;
        let task_id = self.0.usage.find_user(Key { kind, namespace, name }).await?;
        Ok(Response::new(SecretUser { task_id }))
    }
}

fn of_master<T>(request: Request<T>) -> Result<T, Status> {
    match request.extensions().get::<Connection>().and_then(|it| it.party) {
        Some(Party::Master) => Ok(request.into_inner()),
        _ => Err(Status::permission_denied("only masters may ask this")),
    }
}
