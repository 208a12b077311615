//! The plugins that a role runs for its point.

use std::path::Path;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use serde::Serialize;

use super::call::{Plugin, SOCKET_VARIABLE, VERSION, description, handshake};
use super::point::Point;
use super::secrets::check_scheme;
use crate::flags::Directory;
use crate::supervision::{Description, Folder, Plugins, Protocol, Socket, State, Status};

/// The plugins of one point. Clones share them, and the default has none.
#[derive(Debug, Clone, Default)]
pub struct Host(Option<(Point, Arc<Plugins>)>);

/// What the roles' APIs show of a plugin.
#[derive(Debug, Clone, Serialize)]
pub struct Health {
    /// The name of its point.
    pub point: &'static str,
    /// Its process.
    #[serde(flatten)]
    pub status: Status,
}

impl From<Health> for meros_api::plugins::Health {
    fn from(health: Health) -> Self {
        let Status { name, state, version, pid, restarts, error, .. } = health.status;
        let state = match state {
            State::Starting => "starting",
            State::Running => "running",
            State::Failed => "failed",
            State::Refused => "refused",
            State::Stopped => "stopped",
        };
        let (point, state) = (health.point.to_owned(), state.to_owned());
        Self { name, point, state, version, pid, restarts, error }
    }
}

impl Host {
    /// Runs the programs in the point's folder of `directory`. Doesn't wait for them.
    pub fn start(point: Point, directory: Option<&Directory>, work_dir: &Path) -> Self {
        let Some(directory) = directory else { return Self::default() };
        let folder = Folder {
            check_name: if point == Point::Secrets { check_scheme } else { |_| Ok(()) },
            ..directory.folder(point.name())
        };
        Self(Some((point, Arc::new(Plugins::start(folder, work_dir, Arc::new(point))))))
    }

    /// `None`: it isn't installed.
    pub fn get(&self, name: &str) -> Option<Plugin> {
        let (point, plugins) = self.0.as_ref()?;
        Some(Plugin { supervised: plugins.get(name)?, point: *point })
    }

    /// In the order of their names, whatever their state.
    pub fn all(&self) -> Vec<Plugin> {
        let Some((point, plugins)) = &self.0 else { return Vec::new() };
        plugins.all().into_iter().map(|supervised| Plugin { supervised, point: *point }).collect()
    }

    /// Of all plugins.
    pub fn health(&self) -> Vec<Health> {
        let of = |it: Plugin| Health { point: it.point.name(), status: it.supervised.status() };
        self.all().into_iter().map(of).collect()
    }

    /// Ends the plugins' processes.
    pub async fn stop(&self) {
        if let Some((_, plugins)) = &self.0 {
            plugins.stop().await;
        }
    }

    /// Leaves them to the next role with this work directory.
    pub async fn detach(&self) {
        if let Some((_, plugins)) = &self.0 {
            plugins.detach().await;
        }
    }
}

impl Protocol for Point {
    fn socket_variable(&self) -> &str {
        SOCKET_VARIABLE
    }

    fn check<'a>(
        &'a self,
        _: &'a str,
        socket: &'a Socket,
    ) -> BoxFuture<'a, Result<Description, String>> {
        Box::pin(async move {
            let answer = handshake(socket, &[VERSION]).await?;
            let lacking = || format!("its handshake doesn't name the point '{}'", self.name());
            self.is_among(&answer.points).then(|| description(&answer)).ok_or_else(lacking)
        })
    }
}
