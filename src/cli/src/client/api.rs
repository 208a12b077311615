//! Requests to a role's HTTP API.

use std::cell::RefCell;
use std::fmt;
use std::sync::OnceLock;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::{StreamExt, stream};
use meros_proto::versions::WARNING_HEADER;
use meros_sdk::http::{HeaderMap, HttpError, Method, Response, StatusCode, Streaming};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::servers::{Request, SendError, Servers};
use crate::failure::Failure;
use crate::output::terminal::escape;

/// One role's HTTP API.
pub struct Api {
    servers: Servers,
    role: Role,
    /// Warnings in responses that weren't taken yet.
    warnings: RefCell<Vec<String>>,
    /// The `Authorization` header.
    authorization: Option<String>,
}

/// The credential for roles that authenticate, as `principal:secret`. A variable and not a flag, since all users of
/// a host can read command lines.
pub(crate) const CREDENTIAL: &str = "MEROS_CREDENTIAL";
/// Replaces the variable. Set at most once, before the verb runs.
pub(crate) static CONTEXT_CREDENTIAL: OnceLock<String> = OnceLock::new();

pub(crate) const TASK_RIGHTS: &str =
    "ACLs show a task by the user that it runs as, which is the key \"user\" of its definition";

/// For a body, after its headers. A backup may have gigabytes.
const BODY_TIMEOUT: Duration = Duration::from_secs(600);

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

    pub(crate) fn agent(address: &str) -> Self {
        Self::at(Role::Agent, address)
    }

    pub fn marathon(address: &str) -> Self {
        Self::at(Role::Marathon, address)
    }

    pub(crate) fn batch(address: &str) -> Self {
        Self::at(Role::Batch, address)
    }

    /// Another cluster's Marathon, which must not get this cluster's credential.
    pub(crate) fn foreign_marathon(address: &str, credential: Option<&str>) -> Self {
        Self {
            authorization: credential.map(|pair| format!("Basic {}", STANDARD.encode(pair))),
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
        let credential = CONTEXT_CREDENTIAL
            .get()
            .cloned()
            .or_else(|| std::env::var(CREDENTIAL).ok())
            .filter(|pair| !pair.is_empty());
        let authorization = credential.map(|pair| format!("Basic {}", STANDARD.encode(pair)));
        let port = match role {
            Role::Master => meros_runtime::host_name::MASTER_PORT,
            Role::Agent => 5051,
            Role::Marathon => 8080,
            Role::Batch => meros_runtime::host_name::BATCH_PORT,
        };
        Self {
            servers: Servers::new(address, port, role.probe_path()),
            role,
            warnings: RefCell::default(),
            authorization,
        }
    }

    /// Whether ACLs are likely to hide something from this caller.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.authorization.is_some()
    }

    /// For the failure to find a task.
    pub(crate) fn noting_hidden_tasks(&self, failure: Failure) -> Failure {
        match self.is_authenticated() && failure.to_string().starts_with("no task") {
            true => failure.hint(format!(
                "`meros task list --all` lists those that you may view. {TASK_RIGHTS}"
            )),
            false => failure,
        }
    }

    /// The address of the server that answered last: `HOST:PORT`, with `https://` for TLS.
    pub(crate) fn address(&self) -> String {
        self.servers.current().trim_start_matches("http://").to_owned()
    }

    /// Prints the warnings of all responses so far. `name` names their fields for the user.
    pub fn print_warnings(&self, name: &dyn Fn(&str) -> Option<String>) {
        for warning in self.warnings.take() {
            let named = warning
                .split_once(": ")
                .and_then(|(path, text)| Some(format!("{}: {text}", name(path)?)));
            errln!("warning: {}", escape(&named.unwrap_or(warning)));
        }
    }

    /// The server's release of Meros. The versions in the APIs are those of Mesos and Marathon.
    pub(crate) async fn release(&self) -> Option<String> {
        let answer = self.send(Method::GET, self.role.probe_path(), None).await.ok()?;
        Some(answer.header("Server")?.strip_prefix("Meros/")?.to_owned())
    }

    /// Sends GET, and parses the answer.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        let answer = self.send(Method::GET, path, None).await?;
        serde_json::from_slice(&answer.body).map_err(|error| self.unexpected(path, error))
    }

    /// Sends a request with a JSON body, and parses the answer; null if that has no body.
    pub(crate) async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, Failure> {
        let answer = self.send(method, path, body).await?;
        if answer.body.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&answer.body).map_err(|error| self.unexpected(path, error))
    }

    /// Sends a call of the operator API of a master or an agent: `name` in lower case, with its message.
    pub(crate) async fn operator_call(&self, name: &str, message: Value) -> Result<Value, Failure> {
        let call = serde_json::json!({"type": name.to_uppercase(), name: message});
        self.call(Method::POST, "/api/v1", Some(&call)).await
    }

    /// Sends a request, and returns the body as it is.
    pub async fn bytes(&self, method: Method, path: &str) -> Result<Vec<u8>, Failure> {
        self.send(method, path, None).await.map(|answer| answer.body.to_vec())
    }

    /// Opens a stream of server-sent events, if that is possible now.
    pub(crate) async fn events(&self, path: &str) -> Option<Streaming> {
        let headers = &self.headers(&[("Accept", "text/event-stream")]);
        self.servers
            .send_once(&Request { method: Method::GET, path, headers, body: String::new() })
            .await
            .ok()
    }

    /// Waits for `read` of a stream. `None`: the stream's server has gone silent, and there is another one.
    pub(crate) async fn unless_silent<T>(&self, read: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            read = read => Some(read),
            () = self.servers.silenced() => None,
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
        let (headers, body) =
            (&self.headers(&json), body.map(Value::to_string).unwrap_or_default());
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

    pub(crate) fn without_timeout(self) -> Self {
        Self { servers: self.servers.without_timeout(), ..self }
    }

    /// Sends a request with other than the usual headers, and returns before the body is read.
    pub(crate) async fn stream(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: String,
    ) -> Result<Streaming, Failure> {
        self.open(&Request { method, path, headers: &self.headers(headers), body }).await
    }

    async fn open(&self, request: &Request<'_>) -> Result<Streaming, Failure> {
        let answer = match self.servers.send(request).await {
            Ok(answer) => {
                self.keep_warnings(&answer.headers);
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
        match answer.status {
            StatusCode::UNAUTHORIZED if self.authorization.is_some() => Err(Failure::from_answer(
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
            .hint(format!("set {CREDENTIAL}=PRINCIPAL:SECRET in the environment"))),
            // No credential helps with an agent that authenticates nobody.
            StatusCode::FORBIDDEN if String::from_utf8_lossy(&answer.body).contains("--anonymous-exec") => {
                Err(self.rejected(&answer).hint(
                    "set one of them on the agent and restart it; the package takes MEROS_ANONYMOUS_EXEC=true in \
                     /etc/meros/agent.env, which is safe only while the agent listens on loopback",
                ))
            }
            StatusCode::FORBIDDEN if self.authorization.is_none() => Err(self
                .rejected(&answer)
                .hint(format!("authenticate by {CREDENTIAL}=PRINCIPAL:SECRET in the environment"))),
            StatusCode::FORBIDDEN => {
                let (method, path) = (&request.method, request.path.split('?').next().unwrap_or_default());
                let hint = format!("the ACLs of {} don't allow {method} {path} with this credential", self.role);
                Err(self.rejected(&answer).or_hint(hint))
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
        Failure::from_answer(answer.status, what, &body)
    }

    fn headers<'a>(&'a self, own: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        let authorization = self.authorization.as_deref().map(|value| ("Authorization", value));
        own.iter().copied().chain(authorization).collect()
    }

    fn unreachable(&self, error: HttpError) -> Failure {
        let what = error.to_string();
        let hint = match self.role {
            _ if what.contains("certificate") => {
                "set SSL_CERT_FILE in the environment to the cluster's certificate authority: each master and \
                 agent has it in its work directory, as authority.pem"
            }
            Role::Master => {
                "start a cluster with `meros dev`, or give the address of the master: --master HOST:PORT"
            }
            Role::Marathon => {
                "start a cluster with `meros dev`, or give the address of Marathon: --marathon HOST:PORT"
            }
            Role::Batch => {
                "start a cluster with `meros dev`, or give the address of `meros batch`: --batch HOST:PORT"
            }
            Role::Agent => {
                "the agent must be reachable from here: its sandboxes are read from itself"
            }
        };
        Failure::new(what).hint(hint).unanswered()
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

/// The release of each server, or `?` for those that don't answer within a few seconds.
pub(crate) async fn releases(servers: Vec<Api>) -> Vec<String> {
    let deadline = tokio::time::Instant::now() + Duration::from_secs(3);
    let ask = async |server: Api| {
        let release = tokio::time::timeout_at(deadline, server.release()).await;
        release.ok().flatten().unwrap_or_else(|| "?".to_owned())
    };
    stream::iter(servers).map(ask).buffered(256).collect().await
}
