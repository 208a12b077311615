//! Who may use `meros dev`: root, the user who started it, and its own tasks.
//!
//! Its roles have no credentials, so every client can run commands as that user. A client is identified by its
//! socket, as in `meros proxy`. Tasks may run as any user, and are identified by the process that has the socket open.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use meros_runtime::client_socket::ClientSocket;
use meros_runtime::local_clients::Restriction;
use meros_sdk::http::HttpClient;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

/// A container may connect before its runtime has reported its first process.
const START_PATIENCE: Duration = Duration::from_secs(3);
const START_PAUSE: Duration = Duration::from_millis(100);
/// The kernel may leave a socket out of its list while many others close.
const SEARCHES_MAX: usize = 3;

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Clients(Arc<Inner>);

struct Inner {
    users: Vec<u32>,
    agents: OnceLock<Vec<SocketAddr>>,
    /// Any user can cause a search among the containers, so one runs at a time.
    searching: Mutex<()>,
}

impl Clients {
    /// Admits the users with the ids `others` too.
    pub(super) fn new(others: &[u32]) -> Self {
        let mut users = vec![0, rustix::process::geteuid().as_raw()];
        users.extend(others);
        users.extend(std::env::var("SUDO_UID").ok().and_then(|id| id.parse::<u32>().ok()));
        Self(Arc::new(Inner { users, agents: OnceLock::new(), searching: Mutex::new(()) }))
    }

    /// Admits the containers of these agents from now on.
    pub(super) fn add_agents(&self, agents: &[SocketAddr]) {
        self.0.agents.get_or_init(|| agents.to_vec());
    }

    async fn check(&self, client: SocketAddr, server: SocketAddr) -> Result<(), String> {
        let own = std::process::id().cast_signed();
        let find = move || (0..SEARCHES_MAX).find_map(|_| ClientSocket::find(own, client, server));
        let Ok(Some(socket)) = spawn_blocking(find).await else {
            return Err("`meros dev` serves only programs of its own host and network".to_owned());
        };
        if self.0.users.contains(&socket.uid) || self.is_of_task(socket).await {
            return Ok(());
        }
        Err(format!(
            "This `meros dev` serves only root and the user who has started it; `meros dev --allow-user {}` admits you",
            socket.uid
        ))
    }

    async fn is_of_task(&self, socket: ClientSocket) -> bool {
        // The built-in runtime's tasks, their checks and their downloads descend from this process.
        if is_held(socket, vec![std::process::id().cast_signed()]).await {
            return true;
        }
        let deadline = Instant::now() + START_PATIENCE;
        loop {
            let turn = self.0.searching.lock().await;
            let is_one_starting =
                self.ask_agents("/containerizer/debug").await.iter().any(|debug| {
                    debug["pending"].as_array().is_some_and(|pending| !pending.is_empty())
                });
            let lists = self.ask_agents("/containers").await;
            let containers = lists.iter().filter_map(Value::as_array).flatten();
            let pids = containers.filter_map(|it| it["status"]["executor_pid"].as_i64());
            if is_held(socket, pids.filter_map(|pid| pid.try_into().ok()).collect()).await {
                return true;
            }
            drop(turn);
            if !is_one_starting || Instant::now() > deadline {
                return false;
            }
            sleep(START_PAUSE).await;
        }
    }

    /// An agent that doesn't answer was removed, and has no containers.
    async fn ask_agents(&self, path: &str) -> Vec<Value> {
        let (client, mut answers) = (HttpClient::new(), Vec::new());
        for agent in self.0.agents.get().into_iter().flatten() {
            let answer = client.get(&format!("http://{agent}{path}")).await;
            answers.extend(answer.ok().and_then(|answer| answer.json::<Value>().ok()));
        }
        answers
    }
}

impl Restriction for Clients {
    fn admit(&self, client: SocketAddr, server: SocketAddr) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.check(client, server))
    }
}

/// Without root, the open files of another user's task are hidden, and only its user can be compared.
async fn is_held(socket: ClientSocket, roots: Vec<i32>) -> bool {
    let holds = move |root| socket.is_held_in_tree(root) || socket.may_be_hidden_in_tree(root);
    spawn_blocking(move || roots.into_iter().any(holds)).await.unwrap_or(false)
}
