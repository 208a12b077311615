//! A master for tests.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;

use meros_master::{Bound, Config, Flags, RunError, run};
use meros_plugin_api::Plugins;
use meros_test_kit::PATIENCE;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub(crate) struct TestMaster {
    pub(crate) address: SocketAddr,
    shutdown: CancellationToken,
    running: JoinHandle<Result<(), RunError>>,
    _work_dir: Option<tempfile::TempDir>,
}

impl TestMaster {
    /// Starts a master on a free port with its own work directory.
    pub(crate) async fn start() -> Self {
        let work_dir = tempfile::tempdir().expect("a temporary directory");
        let mut master = Self::start_in(work_dir.path(), 0).await.expect("the master starts");
        master._work_dir = Some(work_dir);
        master
    }

    /// Starts a master in a given work directory.
    pub(crate) async fn start_in(work_dir: &Path, port: u16) -> Result<Self, RunError> {
        Self::start_with(work_dir, port, Plugins::default()).await
    }

    /// Starts a master with these plugins.
    pub(crate) async fn start_with(
        work_dir: &Path,
        port: u16,
        plugins: Plugins,
    ) -> Result<Self, RunError> {
        let flags = Flags {
            ip: Some(IpAddr::V4(Ipv4Addr::LOCALHOST)),
            port,
            work_dir: work_dir.to_owned(),
            cluster: Some("test".to_owned()),
            ..Flags::default()
        };
        let config = Config::try_from(flags).expect("the test's flags are valid");
        let shutdown = CancellationToken::new();
        let (ready, bound) = oneshot::channel();
        let running = tokio::spawn(run(config, plugins, shutdown.clone(), ready));
        match bound.await {
            Ok(Bound { address }) => Ok(Self { address, shutdown, running, _work_dir: None }),
            Err(_) => {
                Err(running.await.expect("no panic").expect_err("it ended before it was ready"))
            }
        }
    }

    /// Simulates a crash: returns a copy of the work directory with what is durable now. The master
    /// is then stopped, but its orderly shutdown doesn't affect the copy.
    pub(crate) async fn kill(self, work_dir: &Path) -> tempfile::TempDir {
        let left = tempfile::tempdir().expect("a temporary directory");
        let mut copy = std::process::Command::new("cp");
        copy.arg("-a").arg(work_dir.join("raft")).arg(left.path());
        assert!(copy.status().expect("it runs").success());
        self.stop().await;
        left
    }

    /// Stops the master and waits for its end.
    pub(crate) async fn stop(self) {
        self.shutdown.cancel();
        tokio::time::timeout(PATIENCE, self.running)
            .await
            .expect("it stops in time")
            .expect("no panic")
            .expect("it stops in order");
    }
}
