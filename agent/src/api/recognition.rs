//! Recognizes an executor that sends no token: a process of its container has the other end of the connection.
//!
//! Those processes could also read the token in their environment, so this admits nobody else.

use std::collections::HashMap;
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use meros_agent_core::executors::Kind;
use meros_agent_core::view::ExecutorView;
use meros_proto::caller::Caller;
use meros_runtime::client_socket::ClientSocket;
use meros_runtime::server::Connection;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::{Answer, Api};

/// An executor may connect before its runtime has reported its first process.
const START_PATIENCE: Duration = Duration::from_secs(3);
const START_PAUSE: Duration = Duration::from_millis(50);

/// Anybody can cause a search, so they get one thread together.
static SEARCHING: Mutex<()> = Mutex::const_new(());

impl Api {
    /// The executor that has made a connection, with the claims of its token.
    pub(super) async fn recognize(
        &self,
        connection: &Connection,
    ) -> Result<Option<Caller>, Answer> {
        connection.recognized.get_or_try_init(|| self.await_owner(connection)).await.cloned()
    }

    async fn await_owner(&self, connection: &Connection) -> Result<Option<Caller>, Answer> {
        let (client, server) = (connection.peer, connection.own);
        let (anonymous, deadline) =
            (Caller::anonymous(Some(client)), Instant::now() + START_PATIENCE);
        loop {
            let turn = SEARCHING.lock().await;
            let mut executors = self.view_for(anonymous.clone()).await?.executors;
            executors.retain(|executor| executor.spec.kind == Kind::Custom);
            let is_one_starting = executors.iter().any(|executor| executor.pid.is_none());
            let searching = spawn_blocking(move || {
                let _turn = turn;
                find_owner(executors, client, server)
            });
            if let Ok(Some(owner)) = searching.await {
                let claims = owner.spec.key.claims(&owner.container);
                return Ok(Some(Caller { claims, ..anonymous }));
            }
            if !is_one_starting || Instant::now() > deadline {
                return Ok(None);
            }
            sleep(START_PAUSE).await;
        }
    }
}

fn find_owner(
    executors: Vec<ExecutorView>,
    client: SocketAddr,
    server: SocketAddr,
) -> Option<ExecutorView> {
    let mut by_namespace = HashMap::new();
    executors.into_iter().find(|executor| {
        let Some(pid) = executor.pid.map(u32::cast_signed) else { return false };
        let Ok(namespace) = fs::read_link(format!("/proc/{pid}/ns/net")) else { return false };
        let socket = by_namespace
            .entry(namespace)
            .or_insert_with(|| ClientSocket::find(pid, client, server));
        socket.is_some_and(|socket| socket.is_held_in_tree(pid))
    })
}
