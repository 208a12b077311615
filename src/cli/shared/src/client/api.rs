//! Requests to a role's HTTP API.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use meros_access::Audience;
use meros_proto::error_code::ErrorCode;
use meros_proto::versions::{MASTERS_HEADER, WARNING_HEADER};
use meros_sdk::http::{HeaderMap, HttpError, Method, Response, StatusCode, Streaming};
use meros_web::front::{FORWARDS_HEADER, PEER_HEADER, UNREACHABLE_HEADER};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::credential::{Credential, PASSWORD_VARIABLE as CREDENTIAL, TOKEN_VARIABLE};
use super::front::Implied;
use super::learned::MastersOfMarathon;
use super::servers::{Request, SendError, Servers, code_of, is_loopback};
use crate::failure::Failure;
use crate::output::warnings::warn;

/// One role's HTTP API.
pub struct Api {
    servers: Servers,
    role: Role,
    /// Warnings in responses that weren't taken yet.
    warnings: RefCell<Vec<String>>,
    credential: Option<&'static Credential>,
    audience: Cell<Option<Audience>>,
    /// Set if the masters may stand in for the default address.
    implied: Option<&'static Implied>,
    /// Set until it is known whether Marathon's masters take the place of the default address.
    learned: Cell<Option<&'static MastersOfMarathon>>,
    /// Whether the server has said that it forwards to all roles.
    forwards: Cell<bool>,
}

pub const TASK_RIGHTS: &str = "ACLs show a task by the user that it runs as, which is the key \"user\" of its definition, \
     --task-user of `meros app run`, or x-meros-task-user in a Compose file";

const MASTER_HINT: &str =
    "start a cluster with `meros dev`, or give the address of the master: --master HOST:PORT";

const MARATHON_PORT: u16 = 8080;
/// Exists after `meros init` or `join`.
const CLUSTER_SETTINGS: &str = "/etc/meros/cluster";
const NO_CONTEXT_HINT: &str = "this host is in a cluster, but you have no context for it: `sudo meros init` on a server stores one";
const TLS_HINT: &str =
    "sign in with `meros login HOST`, or give https://HOST:5050 in --master or MEROS_MASTER";

/// For a body, after its headers. A backup may have gigabytes.
const BODY_TIMEOUT: Duration = Duration::from_secs(600);

/// How an agent's API is reached.
#[derive(Debug, Clone)]
pub struct AgentAddress {
    pub address: String,
    /// The id that its certificate must have. `None`: plain text.
    pub(crate) tls_as: Option<String>,
    /// Its URLs at the masters, separated by commas, if it is reached through them.
    pub via: Option<String>,
}

/// An answer that is passed on as it is.
pub enum Relayed {
    Success(Streaming),
    Other(Response),
}

#[derive(Debug, Clone, Copy)]
enum Role {
    Master,
    Agent,
    Marathon,
    Batch,
}

impl Role {
    fn probe_path(self) -> &'static str {
        match self {
            Self::Master | Self::Agent => "/health",
            Self::Marathon | Self::Batch => "/ping",
        }
    }
}

impl Api {
    pub fn master(address: &str) -> Self {
        Self::at(Role::Master, address)
    }

    pub fn agent(AgentAddress { address, tls_as, via }: &AgentAddress) -> Self {
        if let Some(via) = via {
            return Self { audience: Some(Audience::Master).into(), ..Self::at(Role::Agent, via) };
        }
        let Some(id) = tls_as else { return Self::at(Role::Agent, address) };
        let api = Self::at(Role::Agent, &format!("https://{address}"));
        Self { servers: api.servers.named(meros_runtime::tls::certificate::agent_name(id)), ..api }
    }

    pub fn marathon(address: &str) -> Self {
        Self::at(Role::Marathon, address)
    }

    pub fn batch(address: &str) -> Self {
        Self::at(Role::Batch, address)
    }

    /// Another cluster's Marathon, which must not get this cluster's credential.
    pub fn foreign_marathon(address: &str, credential: Option<&str>) -> Self {
        Self {
            // A command has one such server.
            credential: credential
                .map(|pair| &*Box::leak(Box::new(Credential::Password(pair.into())))),
            implied: None,
            servers: Servers::new(address, MARATHON_PORT, Role::Marathon.probe_path(), false),
            ..Self::marathon(address)
        }
    }

    /// Sends a change to Marathon. Returns the id of its deployment, and the answer.
    pub async fn deploy(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(String, Value), Failure> {
        let answer = self.send(method, path, body).await?;
        let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        // Old Marathons don't send the header.
        let id = answer
            .header("Marathon-Deployment-Id")
            .or(body["deploymentId"].as_str())
            .or(body["deployments"][0]["id"].as_str());
        Ok((id.ok_or_else(|| Failure::new("Marathon named no deployment"))?.to_owned(), body))
    }

    fn at(role: Role, address: &str) -> Self {
        let audience = match role {
            Role::Master => Some(Audience::Master),
            _ if address.contains("/service/") => Some(Audience::Master),
            Role::Marathon => Some(Audience::Marathon),
            Role::Batch => Some(Audience::Batch),
            Role::Agent => {
                address.rsplit('/').next().and_then(|it| it.parse().ok()).map(Audience::Agent)
            }
        };
        let port = match role {
            Role::Master => meros_runtime::host_name::MASTER_PORT,
            Role::Agent => 5051,
            Role::Marathon => MARATHON_PORT,
            Role::Batch => meros_runtime::host_name::BATCH_PORT,
        };
        let gets_token = Credential::token().is_some() && !matches!(role, Role::Agent);
        Self {
            servers: Servers::new(address, port, role.probe_path(), gets_token),
            role,
            warnings: RefCell::default(),
            credential: Credential::chosen(),
            audience: audience.into(),
            implied: match role {
                Role::Marathon => Implied::at("marathon", address),
                Role::Batch => Implied::at("batch", address),
                Role::Master | Role::Agent => None,
            },
            learned: MastersOfMarathon::instead_of(address)
                .filter(|_| matches!(role, Role::Master))
                .into(),
            forwards: Cell::default(),
        }
    }

    /// Asks the masters at the given address, even if that is only a default.
    pub(super) fn without_learning(self) -> Self {
        Self { learned: None.into(), ..self }
    }

    /// The URLs at which these masters forward to an agent. `None`: it is to be asked itself.
    pub(crate) fn way_to_agent(&self, id: &str, has_tls: bool) -> Option<String> {
        // An agent takes no token, and the master says what it lacks.
        let needs_master = has_tls || matches!(self.credential, Some(Credential::Token(_)));
        (self.forwards.get() && needs_master)
            .then(|| self.servers.bases_below(&format!("/agent/{id}")).join(","))
    }

    /// The header `Authorization`, anew for each request, because assertions expire. Its audience is known once
    /// the way to the role is.
    async fn authorization(&self) -> Option<String> {
        if let Some(learned) = self.learned.get() {
            let urls = Box::pin(learned.urls()).await;
            if let Some((urls, _)) = urls.zip(self.learned.take()) {
                self.servers.replace(Self::master(urls).servers.bases_below(""));
            }
        }
        let is_direct = || self.audience.get() != Some(Audience::Master);
        if let Some(implied) = self.implied.filter(|_| is_direct())
            && let Some(bases) = Box::pin(implied.bases()).await
        {
            self.servers.replace(bases);
            self.audience.set(Some(Audience::Master));
        }
        self.credential?.header(self.audience.get())
    }

    /// Whether ACLs are likely to hide something from this caller.
    pub fn is_authenticated(&self) -> bool {
        matches!(self.credential, Some(Credential::Password(_)))
    }

    /// Says that a list of `things` is empty. The server leaves out what the caller may not view.
    pub fn none_of(&self, things: &str) -> String {
        let limit = if self.credential.is_some() { " that you may view" } else { "" };
        format!("no {things}{limit}")
    }

    /// For the failure to find a task.
    pub fn noting_hidden_tasks(&self, failure: Failure) -> Failure {
        match self.is_authenticated() {
            true => failure.hint(format!(
                "`meros task list --all` lists those that you may view. {TASK_RIGHTS}"
            )),
            false => failure,
        }
    }

    /// The address of the server that answered last: `HOST:PORT`, with `https://` for TLS.
    pub fn address(&self) -> String {
        let current = self.servers.current();
        let short = current.trim_start_matches("http://");
        // With a token, the short form would mean TLS.
        if Credential::token().is_some() && !is_loopback(short) {
            current
        } else {
            short.to_owned()
        }
    }

    /// Prints the warnings of all responses so far. `name` names their fields for the user.
    pub fn print_warnings(&self, name: &dyn Fn(&str) -> Option<String>) {
        for warning in self.warnings.take() {
            let named = warning
                .split_once(": ")
                .and_then(|(path, text)| Some(format!("{}: {text}", name(path)?)));
            warn(&named.unwrap_or(warning));
        }
    }

    /// The server's release of Meros. The versions in the APIs are those of Mesos and Marathon.
    pub async fn release(&self) -> Option<String> {
        let answer = self.send(Method::GET, self.role.probe_path(), None).await.ok()?;
        Some(
            answer
                .header(PEER_HEADER)
                .or(answer.header("Server"))?
                .strip_prefix("Meros/")?
                .to_owned(),
        )
    }

    /// Sends GET, and parses the answer.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.parse(path, &self.send(Method::GET, path, None).await?)
    }

    /// Sends a request with a JSON body, and parses the answer; null if that has no body.
    pub async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, Failure> {
        let answer = self.send(method, path, body).await?;
        if answer.body.is_empty() {
            return Ok(Value::Null);
        }
        self.parse(path, &answer)
    }

    /// Sends POST, and parses the answer.
    pub async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: Option<&Value>,
    ) -> Result<T, Failure> {
        self.parse(path, &self.send(Method::POST, path, body).await?)
    }

    /// Sends a call of the operator API of a master or an agent: `name` in lower case, with its message.
    pub async fn operator_call(&self, name: &str, message: Value) -> Result<Value, Failure> {
        let call = serde_json::json!({"type": name.to_uppercase(), name: message});
        self.call(Method::POST, "/api/v1", Some(&call)).await
    }

    /// The same for a call that has an answer, which is the message of that name.
    pub async fn operator_query<T: DeserializeOwned>(
        &self,
        name: &str,
        message: Value,
    ) -> Result<T, Failure> {
        T::deserialize(&self.operator_call(name, message).await?[name])
            .map_err(|error| Failure::new(format!("unexpected answer of {}: {error}", self.role)))
    }

    /// Sends a request, and returns the body as it is.
    pub async fn bytes(&self, method: Method, path: &str) -> Result<Vec<u8>, Failure> {
        self.send(method, path, None).await.map(|answer| answer.body.to_vec())
    }

    /// Opens a stream of server-sent events, if that is possible now.
    pub async fn events(&self, path: &str) -> Option<Streaming> {
        let authorization = self.authorization().await;
        let headers = &headers(&[("Accept", "text/event-stream")], authorization.as_deref());
        self.servers
            .send_once(&Request { method: Method::GET, path, headers, body: "".into() })
            .await
            .ok()
    }

    /// Waits for `read` of a stream. `None`: the stream's server has gone silent, and there is another one.
    pub fn unless_silent<T>(
        &self,
        read: impl Future<Output = T>,
    ) -> impl Future<Output = Option<T>> {
        let silenced = self.servers.silenced();
        async {
            tokio::select! {
                biased;
                read = read => Some(read),
                () = silenced => None,
            }
        }
    }

    fn keep_warnings(&self, headers: &HeaderMap) {
        let warnings = headers.get_all(WARNING_HEADER).iter().filter_map(|it| it.to_str().ok());
        self.warnings.borrow_mut().extend(warnings.map(str::to_owned));
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Response, Failure> {
        let json = [("Content-Type", "application/json"), ("Accept", "application/json")];
        let authorization = self.authorization().await;
        let (headers, body) = (
            &headers(&json, authorization.as_deref()),
            body.map(Value::to_string).unwrap_or_default().into(),
        );
        let exchange = async {
            let answer = self.open(&Request { method, path, headers, body }).await?;
            tokio::time::timeout(BODY_TIMEOUT, answer.whole(usize::MAX))
                .await
                .map_err(|_| Failure::new(format!("{} did not finish its answer", self.role)))?
                .map_err(|error| self.unreachable(error))
        };
        crate::output::print::with_progress(
            format!("waiting for {}", self.role),
            Box::pin(exchange),
        )
        .await
    }

    pub fn without_timeout(self) -> Self {
        Self { servers: self.servers.without_timeout(), ..self }
    }

    /// Sends a request with other than the usual headers, and returns before the body is read.
    pub async fn stream(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Result<Streaming, Failure> {
        let authorization = self.authorization().await;
        let headers = &self::headers(headers, authorization.as_deref());
        self.open(&Request { method, path, headers, body: body.into() }).await
    }

    /// Sends another program's request with this command's credential. Fails only if there is no answer.
    pub async fn relay(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Result<Relayed, Failure> {
        let authorization = self.authorization().await;
        // A proxy runs for long, and its first server may die.
        let headers = [headers, &[(MASTERS_HEADER, "?")]].concat();
        let headers = &self::headers(&headers, authorization.as_deref());
        match self.servers.send(&Request { method, path, headers, body }).await {
            Ok(answer) => {
                self.servers.add_masters(answer.header(MASTERS_HEADER).unwrap_or_default());
                Ok(Relayed::Success(answer))
            }
            Err(SendError::Refused(answer)) => Ok(Relayed::Other(*answer)),
            Err(
                SendError::Unreachable(error)
                | SendError::Silent(error)
                | SendError::LeaderUnreachable(error),
            ) => Err(self.unreachable(error)),
        }
    }

    /// Lets [`Self::relay`] know the other masters before it is first needed.
    pub async fn learn_masters(&self) {
        let _ = self.relay(Method::GET, self.role.probe_path(), &[], Bytes::new()).await;
    }

    /// Sends further requests to another master, if there is one.
    pub async fn turn_to_next_master(&self) {
        self.learn_masters().await;
        self.servers.rotate();
    }

    async fn open(&self, request: &Request<'_>) -> Result<Streaming, Failure> {
        let answer = match self.servers.send(request).await {
            Ok(answer) => {
                self.keep_warnings(&answer.headers);
                self.forwards.set(answer.headers.contains_key(FORWARDS_HEADER));
                return Ok(answer);
            }
            Err(SendError::Refused(answer)) => *answer,
            Err(SendError::Unreachable(error) | SendError::Silent(error)) => {
                return Err(self.unreachable(error));
            }
            Err(SendError::LeaderUnreachable(error)) => {
                return Err(Failure::new(format!("the leader can't be reached: {error}")).hint(
                    "give all addresses, separated by commas, or check the leader's --hostname",
                ));
            }
        };
        self.keep_warnings(&answer.headers);
        let code = code_of(&answer);
        match answer.status {
            _ if answer.header(UNREACHABLE_HEADER).is_some() => {
                Err(Failure::new(format!("{} can't be reached: {}", self.role, answer.text())).unanswered())
            }
            StatusCode::UNAUTHORIZED if matches!(self.credential, Some(Credential::Token(_))) => {
                Err(self.rejected(&answer).hint(match self.audience.get() {
                    _ if code == Some(ErrorCode::ClocksDiffer) => "the hosts' clocks must be within 30 s: run an NTP client on each",
                    _ if answer.header(PEER_HEADER).is_some() => "start it with --access cluster",
                    _ if super::credential::TASK_CONTEXT.get().is_some() => "the task's identity was removed, or its agent hasn't reached a leader for two minutes",
                    Some(Audience::Master) if Path::new(CLUSTER_SETTINGS).exists() => "the token is wrong, expired or removed; `meros login` begins a new session, and `sudo meros init` on a server replaces the administrator's token",
                    Some(Audience::Master) => "the token is wrong, expired or removed, or the master lacks --access cluster; `meros login` begins a new session",
                    _ => "only masters take tokens: leave out --marathon and --batch",
                }))
            }
            StatusCode::UNAUTHORIZED if matches!(self.credential, Some(Credential::Key(_))) => Err(self
                .rejected(&answer)
                .hint("--identity needs the file of one of this cluster's masters, and --access cluster")),
            StatusCode::UNAUTHORIZED if self.credential.is_some() => Err(Failure::from_answer(
                answer.status,
                format!("{} rejected the principal or the secret", self.role),
                &Value::Null,
            )
            .hint(format!("check {CREDENTIAL}=PRINCIPAL:SECRET in the environment"))),
            StatusCode::UNAUTHORIZED => Err(Failure::from_answer(
                answer.status,
                format!("{} requires authentication", self.role),
                &Value::Null,
            )
            .hint(format!("set {CREDENTIAL}=PRINCIPAL:SECRET in the environment, or {TOKEN_VARIABLE}"))),
            // No credential helps with an agent that authenticates nobody.
            StatusCode::FORBIDDEN if code == Some(ErrorCode::AnonymousExec) => {
                Err(self.rejected(&answer).hint(
                    "restart the agent with one of them, or with --access cluster if the masters have that; the package takes MEROS_ANONYMOUS_EXEC=true in \
                     /etc/meros/agent.env, which is safe only while the agent listens on loopback",
                ))
            }
            StatusCode::FORBIDDEN if code == Some(ErrorCode::TooManyDeployments) => {
                Err(self.rejected(&answer).hint("`meros deployment list` shows them"))
            }
            StatusCode::FORBIDDEN if self.credential.is_none() => Err(self
                .rejected(&answer)
                .hint(format!("authenticate by {CREDENTIAL}=PRINCIPAL:SECRET in the environment"))),
            StatusCode::FORBIDDEN if !self.is_authenticated() => {
                let names = Credential::namespace().map(|it| {
                    format!("your namespace has the apps {it}/NAME and the jobs {it}.NAME; ")
                });
                let hint = names.unwrap_or_default() + "`meros auth whoami` shows your policies";
                Err(self.rejected(&answer).or_hint(hint))
            }
            StatusCode::FORBIDDEN => {
                let (method, path) = (&request.method, request.path.split('?').next().unwrap_or_default());
                let hint = format!("the ACLs of {} don't allow {method} {path} with this credential", self.role);
                Err(self.rejected(&answer).or_hint(hint))
            }
            StatusCode::BAD_REQUEST if code == Some(ErrorCode::TlsRequired) && self.lacks_context() && self.is_local() => {
                Err(self.rejected(&answer).hint(NO_CONTEXT_HINT))
            }
            StatusCode::BAD_REQUEST if code == Some(ErrorCode::TlsRequired) => {
                Err(self.rejected(&answer).hint(TLS_HINT))
            }
            _ if code == Some(ErrorCode::LeaderSilent) && !request.method.is_safe() => {
                Err(self.rejected(&answer).hint("the change may have taken effect: check that before you repeat it"))
            }
            _ if code == Some(ErrorCode::HasOutsideMembers) => {
                Err(self.rejected(&answer).hint("take them away first, with `meros auth set-group` or `meros token remove`"))
            }
            StatusCode::NOT_FOUND if request.path.starts_with("/objects/") && lacks_objects(&answer) => {
                let what = "this needs masters of Meros".to_owned();
                Err(Failure::from_answer(answer.status, what, &Value::Null))
            }
            _ => Err(self.rejected(&answer)),
        }
    }

    /// The failure behind an error answer.
    fn rejected(&self, answer: &Response) -> Failure {
        let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let text = String::from_utf8_lossy(&answer.body);
        let what = match (body["message"].as_str(), text.trim()) {
            (Some(message), _) => message.to_owned(),
            (None, "") => format!("{} answered {}", self.role, answer.status),
            (None, text) => format!("{} refused: {text}", self.role),
        };
        Failure::from_answer(answer.status, what, &body).with_code(code_of(answer))
    }

    fn is_local(&self) -> bool {
        is_loopback(self.servers.current().trim_start_matches("http://"))
    }

    fn lacks_context(&self) -> bool {
        self.credential.is_none() && Path::new(CLUSTER_SETTINGS).exists()
    }

    fn unreachable(&self, error: HttpError) -> Failure {
        let hint = match self.role {
            _ if error.is_untrusted() => {
                "give the cluster's certificate authority to `meros context set --authority`, or in SSL_CERT_FILE: \
                 it is authority.pem in /etc/meros/cluster of a server, and in each work directory"
            }
            _ if self.servers.lacks_port() => {
                "https:// without a port means 443; masters listen on 5050"
            }
            _ if self.lacks_context() => NO_CONTEXT_HINT,
            _ if self.audience.get() == Some(Audience::Master) && self.credential.is_some() => {
                "check that the masters run and can be reached from here; `meros context list` shows their addresses"
            }
            _ if self.audience.get() == Some(Audience::Master) => MASTER_HINT,
            Role::Master => MASTER_HINT,
            Role::Marathon => {
                "start a cluster with `meros dev`, or give the address of Marathon: --marathon HOST:PORT"
            }
            Role::Batch => {
                "start a cluster with `meros dev`, or give the address of `meros batch`: --batch HOST:PORT"
            }
            Role::Agent => {
                "the agent must be reachable from here: this command talks to it directly"
            }
        };
        Failure::from_http(&error).hint(hint)
    }

    fn parse<T: DeserializeOwned>(&self, path: &str, answer: &Response) -> Result<T, Failure> {
        serde_json::from_slice(&answer.body).map_err(|error| self.unexpected(path, error))
    }

    fn unexpected(&self, path: &str, error: serde_json::Error) -> Failure {
        let what = format!(
            "{} at {} sent an unexpected answer to {path}: {error}",
            self.role,
            self.address()
        );
        Failure::new(what).hint("is another program listening there?")
    }
}

fn headers<'a>(
    own: &[(&'a str, &'a str)],
    authorization: Option<&'a str>,
) -> Vec<(&'a str, &'a str)> {
    own.iter().copied().chain(authorization.map(|value| ("Authorization", value))).collect()
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Master => "the master",
            Self::Agent => "the agent",
            Self::Marathon => "Marathon",
            Self::Batch => "the batch framework",
        })
    }
}

/// Unlike those of Mesos, our masters answer each path below `/objects/` with what is missing.
fn lacks_objects(answer: &Response) -> bool {
    answer.body.is_empty() || answer.body.starts_with(b"There is nothing at")
}

/// The release of each server, or `?` for those that don't answer within a few seconds.
pub async fn releases(servers: Vec<Api>) -> Vec<String> {
    let deadline = tokio::time::Instant::now() + Duration::from_secs(3);
    let ask = async |server: Api| {
        let release = tokio::time::timeout_at(deadline, server.release()).await;
        release.ok().flatten().unwrap_or_else(|| "?".to_owned())
    };
    stream::iter(servers).map(ask).buffered(256).collect().await
}
