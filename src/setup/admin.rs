//! What set-up asks of the masters, as the cluster's administrator. Each call is one attempt, and can be repeated.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use meros_access::api_token;
use meros_api::hosts::{Hosts, Trouble};
use meros_api::images::Copies;
use meros_api::masters::{JoinTokens, Master, Masters, MemberOrder, RecoveryKeyOrder};
use meros_cli::{Api, Failure, Frameworks, join_token, upgrade};
use meros_master::backup::RecoveryKey;
use meros_proto::error_code::ErrorCode;
use meros_sdk::http::{Method, StatusCode};
use serde_json::{Value, json};

use super::host;
use super::role::Role;

const POOLS: &str = "/objects/network-pools";
const TASK_USER: &str = "/objects/configs/meros-task-user";
const TOKENS: &str = "/objects/tokens";

pub(super) struct Admin {
    /// As `--master` takes them.
    pub(super) servers: String,
    api: Api,
}

/// The API of this host's master, with its key. `None` unless `init` or `join` has made the host a server.
pub(crate) fn own_master() -> Option<Api> {
    Some(host::roles().contains(&Role::Master).then(Admin::of_own_master)?.ok()?.api)
}

impl Admin {
    /// With the key of this host's master.
    pub(super) fn of_own_master() -> Result<Self, Failure> {
        let identity = host::identity_file(Role::Master)?;
        if !identity.with_file_name("authority.pem").exists() {
            return Err(Failure::new("it has no certificate yet"));
        }
        meros_cli::act_as_key_holder(&identity)?;
        Ok(Self::at([host::settings(Role::Master)?.master_address()]))
    }

    /// With the credential that this process has.
    pub(super) fn at(addresses: impl IntoIterator<Item: std::fmt::Display>) -> Self {
        let servers =
            Vec::from_iter(addresses.into_iter().map(|it| format!("https://{it}"))).join(",");
        Self { api: Api::master(&servers), servers }
    }

    pub(super) async fn masters(&self) -> Result<Masters, Failure> {
        self.api.get("/masters").await
    }

    /// Whether the master at `address` has yet to fetch images. False if the leader doesn't say.
    pub(super) async fn lacks_images(&self, address: SocketAddr) -> bool {
        let copies = self.api.get::<Copies>("/images/copies").await.unwrap_or_default();
        copies.incomplete_servers.contains(&address.to_string())
    }

    pub(super) async fn cluster_version(&self) -> Result<u32, Failure> {
        upgrade::cluster_version(&self.api).await
    }

    /// `order` is `transfer` or `remove`.
    pub(super) async fn order(&self, order: &str, master: &Master) -> Result<(), Failure> {
        self.post(&format!("/masters/{order}"), json!(MemberOrder { master: master.id.clone() }))
            .await
    }

    pub(super) async fn join_tokens(&self) -> Result<JoinTokens, Failure> {
        join_token::ask(&self.api, join_token::TTL, false).await
    }

    /// Whether the cluster has taken `key`, which it does if it has no other.
    pub(super) async fn offer_recovery_key(&self, key: &RecoveryKey) -> Result<bool, Failure> {
        let order = RecoveryKeyOrder { public_key: key.recipient().to_string(), replace: false };
        match self.post("/masters/recovery-key", json!(order)).await {
            Err(failure) if failure.has_code(ErrorCode::RecoveryKeyExists) => Ok(false),
            taken => taken.map(|()| true),
        }
    }

    /// The name of the API token in `file`, if the cluster knows it.
    pub(super) async fn name_of_token(&self, file: &Path) -> Result<Option<String>, Failure> {
        let Ok(token) = std::fs::read_to_string(file) else { return Ok(None) };
        let hash = api_token::hash(token.trim());
        let all: Vec<Value> = self.api.get(&format!("{TOKENS}?namespace=default")).await?;
        let found = all.iter().find(|it| it["status"]["hash"] == hash);
        Ok(found.and_then(|it| it["name"].as_str()).map(str::to_owned))
    }

    /// Replaces the token `name` by one that doesn't expire, and returns that.
    pub(super) async fn create_token(
        &self,
        name: &str,
        principal: &str,
        policy: &str,
    ) -> Result<String, Failure> {
        self.remove_token(name).await?;
        let spec = json!({"principal": principal, "policies": [policy], "ttlSeconds": 0});
        let body = json!({"version": 0, "spec": spec});
        let created = self.api.call(Method::PUT, &format!("{TOKENS}/{name}"), Some(&body)).await?;
        created["token"]
            .as_str()
            .map(str::to_owned)
            .ok_or_else(|| Failure::new("the master sent no token"))
    }

    pub(super) async fn remove_token(&self, name: &str) -> Result<(), Failure> {
        match self.api.call(Method::DELETE, &format!("{TOKENS}/{name}?force=true"), None).await {
            Err(failure) if !failure.has_status(StatusCode::NOT_FOUND) => Err(failure),
            _ => Ok(()),
        }
    }

    /// Creates the pool `default` if the cluster has none. Returns the ranges of all pools.
    pub(super) async fn offer_pool(&self, cidr: &str) -> Result<Vec<String>, Failure> {
        let all: Vec<Value> = self.api.get(POOLS).await?;
        if all.is_empty() {
            let body = json!({"version": 0, "spec": {"cidr": cidr}});
            self.api.call(Method::PUT, &format!("{POOLS}/default"), Some(&body)).await?;
            return Ok(vec![cidr.to_owned()]);
        }
        Ok(all.iter().filter_map(|it| it["spec"]["cidr"].as_str()).map(str::to_owned).collect())
    }

    pub(super) async fn has_framework(&self, name: &str) -> Result<bool, Failure> {
        let all = Frameworks::without_tasks(&self.api).await?.frameworks;
        Ok(all.iter().any(|it| it.name == name && it.active))
    }

    /// The user of the tasks that name none, if a framework with this name and principal is registered.
    pub(super) async fn user_of_framework(
        &self,
        name: &str,
        principal: &str,
    ) -> Result<Option<String>, Failure> {
        let all = Frameworks::without_tasks(&self.api).await?.frameworks;
        let found =
            all.iter().find(|it| it.name == name && it.principal.as_deref() == Some(principal));
        Ok(found.map(|it| it.user.clone()))
    }

    /// Those on the server at `address` that the leader misses.
    pub(super) async fn silent_frameworks(&self, address: IpAddr) -> Vec<Role> {
        let Hosts { attention, .. } =
            self.api.get("/hosts?only=attention").await.unwrap_or_default();
        let is_silent = |role: &Role| {
            attention
                .iter()
                .any(|it| it.name == address.to_string() && it.state == Trouble::down(role.name()))
        };
        [Role::Marathon, Role::Batch].into_iter().filter(is_silent).collect()
    }

    /// The user of a framework's tasks as backups have it. Restored masters don't know the framework itself.
    pub(super) async fn stored_task_user(&self, role: Role) -> Result<Option<String>, Failure> {
        match self.api.get::<Value>(&format!("{TASK_USER}.{}", role.name())).await {
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Ok(None),
            config => Ok(config?["labels"]["user"].as_str().map(str::to_owned)),
        }
    }

    pub(super) async fn store_task_user(&self, role: Role, user: &str) -> Result<(), Failure> {
        let text =
            "After a restore, the user in this config's label runs the tasks that name none.\n";
        let config = json!({"labels": {"user": user}, "spec": {"text": text}});
        self.api
            .call(Method::PUT, &format!("{TASK_USER}.{}", role.name()), Some(&config))
            .await
            .map(drop)
    }

    /// Whether the agent is connected.
    pub(super) async fn has_agent(&self, id: &str) -> Result<bool, Failure> {
        let agents: Value = self.api.get(&format!("/slaves?slave_id={id}")).await?;
        Ok(agents["slaves"][0]["connected"] == true)
    }

    /// Also revokes its certificate.
    pub(super) async fn remove_agent(&self, id: &str) -> Result<(), Failure> {
        let call =
            json!({"type": "MARK_AGENT_GONE", "mark_agent_gone": {"agent_id": {"value": id}}});
        match self.post("/api/v1", call).await {
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Ok(()),
            done => done,
        }
    }

    async fn post(&self, path: &str, body: Value) -> Result<(), Failure> {
        self.api.call(Method::POST, path, Some(&body)).await.map(drop)
    }
}
