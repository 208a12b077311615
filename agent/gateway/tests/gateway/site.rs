//! A gateway with its leader.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU8, Ordering};

use clap::Parser;
use meros_gateway::{Config, Flags, RunError};
use meros_link::gateway::{Instance, Route, Rule, Update};
use meros_link::usage::Traffic;
use tempfile::TempDir;
use tokio::net::TcpSocket;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::client::{Reply, Wire, get, soon};
use crate::leader::{Leader, route};

pub(crate) struct Site {
    pub(crate) leader: Leader,
    pub(crate) http: SocketAddr,
    pub(crate) https: SocketAddr,
    pub(crate) folder: TempDir,
}

/// It runs until it is stopped or the test ends.
#[derive(Debug)]
pub(crate) struct Gateway {
    pub(crate) status: SocketAddr,
    pub(crate) stop: CancellationToken,
    run: JoinHandle<Result<(), RunError>>,
}

#[derive(Parser)]
#[command(args_override_self = true)]
struct Line {
    #[command(flatten)]
    flags: Flags,
}

impl Site {
    /// With a loopback address of its own, on which no other test takes its ports.
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU8 = AtomicU8::new(1);
        let [_, _, high, low] = std::process::id().to_be_bytes();
        let any =
            SocketAddr::from(([127, high | 128, low, NEXT.fetch_add(1, Ordering::Relaxed)], 0));
        // They don't listen, so their copies in a `curl` that is just starting keep no port from the gateway.
        let sockets = [(); 2].map(|()| TcpSocket::new_v4().unwrap());
        let [http, https] = sockets.each_ref().map(|socket| {
            socket.bind(any).unwrap();
            socket.set_reuseaddr(true).unwrap();
            socket.local_addr().unwrap()
        });
        Self { leader: Leader::start(), http, https, folder: tempfile::tempdir().unwrap() }
    }

    pub(crate) async fn with(
        flags: &str,
        routes: Vec<Route>,
        instances: Vec<Instance>,
    ) -> (Self, Gateway) {
        let site = Self::new();
        let gateway = site.start(flags).await.unwrap();
        site.leader.send(Update { reset: true, routes, instances, ..Update::default() }).await;
        (site, gateway)
    }

    /// Too long for the address of a Unix socket.
    pub(crate) fn work_dir(&self) -> PathBuf {
        self.folder.path().join("w".repeat(120))
    }

    /// `~` in `flags` is the test's folder.
    pub(crate) async fn start(&self, flags: &str) -> Result<Gateway, String> {
        let line = format!(
            "gateway --master={} --ip={} --http-port={} --https-port={} --work-dir={} --status-address=127.0.0.1:0 --threads=2 {}",
            self.leader.address,
            self.http.ip(),
            self.http.port(),
            self.https.port(),
            self.work_dir().display(),
            flags.replace('~', self.folder.path().to_str().unwrap()),
        );
        let line = Line::try_parse_from(line.split_whitespace()).map_err(|it| it.to_string())?;
        let config = Config::try_from(line.flags).map_err(|it| it.to_string())?;
        let (stop, (sender, bound)) = (CancellationToken::new(), oneshot::channel());
        let run = tokio::spawn(meros_gateway::run(config, stop.clone(), sender));
        match soon(bound).await {
            Ok(bound) => Ok(Gateway { status: bound.address, stop, run }),
            Err(_) => Err(run.await.unwrap().unwrap_err().to_string()),
        }
    }

    pub(crate) async fn put(&self, routes: Vec<Route>, instances: Vec<Instance>) {
        self.leader.send(Update { routes, instances, ..Update::default() }).await;
    }

    pub(crate) async fn begin(&self, request: impl AsRef<[u8]>) -> Wire {
        let mut wire = Wire::open(1, self.http).await;
        wire.send(request).await;
        wire
    }

    pub(crate) async fn ask(&self, request: impl AsRef<[u8]>) -> Reply {
        self.begin(request).await.reply().await
    }

    pub(crate) async fn get(&self, url: &str) -> Reply {
        self.ask(get(url, &[])).await
    }

    /// Who answers `count` requests for `shop.test`, like `a=3 b=1`.
    pub(crate) async fn shares(&self, count: usize) -> String {
        let mut shares = BTreeMap::<_, usize>::new();
        for _ in 0..count {
            *shares.entry(self.get("shop.test").await.source()).or_default() += 1;
        }
        Vec::from_iter(shares.iter().map(|(name, count)| format!("{name}={count}"))).join(" ")
    }

    /// Waits until the reports add up to `sum`.
    pub(crate) async fn reports(&self, sum: u64, value: fn(&Traffic) -> u64) {
        self.leader
            .until(|seen| {
                seen.reports.iter().flat_map(|it| &it.traffic).map(value).sum::<u64>() == sum
            })
            .await;
    }

    pub(crate) async fn reports_problem(&self, text: &str) {
        self.leader
            .until(|seen| {
                seen.reports
                    .iter()
                    .flat_map(|it| &it.state)
                    .any(|it| it.problems.concat().contains(text))
            })
            .await;
    }

    /// What curl prints: headers and body.
    pub(crate) async fn curl(&self, arguments: &str) -> String {
        let line = format!(
            "-q -isSk --noproxy * --connect-to :80:{} --connect-to :443:{} {arguments}",
            self.http, self.https
        );
        let mut curl = tokio::process::Command::new("curl");
        let output =
            soon(curl.args(line.split(' ')).current_dir(&self.folder).output()).await.unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }
}

impl Gateway {
    pub(crate) async fn get(&self, path: &str) -> Reply {
        Wire::open(1, self.status).await.ask(get(&format!("127.0.0.1{path}"), &[])).await
    }

    pub(crate) async fn ended(self) {
        soon(self.run).await.unwrap().unwrap();
    }
}

pub(crate) fn route_with(app: &str, change: impl FnOnce(&mut Rule)) -> Route {
    let mut route = route(app);
    change(&mut route.rules[0]);
    route
}
