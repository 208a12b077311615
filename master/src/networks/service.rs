//! The gRPC service `meros.networks.v1.Networks`, with one stream for each agent.
//!
//! No update waits in a queue: the next one is taken when the connection has room for it.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use meros_master_term::deposed;
use meros_master_term::known_agents::{authenticate, is_known};
use meros_networks::leader::{Leader, Rejected, Stream};
use meros_proto::networks::networks_server::{self, NetworksServer};
use meros_proto::networks::{Report, Update};
use meros_runtime::server::Connection;
use meros_runtime::spawn::spawn;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::{Request, Response, Status, Streaming};

use super::hub::{Networks, State};
use super::subnets::adopt;

const REPORT_BYTES_MAX: usize = 16 << 20;
const FIRST_REPORT_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest time without an update.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

pub(crate) struct NetworkService {
    networks: Arc<Networks>,
}

pub(crate) fn service(networks: Arc<Networks>) -> NetworksServer<NetworkService> {
    NetworksServer::new(NetworkService { networks }).max_decoding_message_size(REPORT_BYTES_MAX)
}

#[tonic::async_trait]
impl networks_server::Networks for NetworkService {
    type JoinStream = Pin<Box<dyn stream::Stream<Item = Result<Update, Status>> + Send>>;

    async fn join(
        &self,
        request: Request<Streaming<Report>>,
    ) -> Result<Response<Self::JoinStream>, Status> {
        let (_, extensions, reports) = request.into_parts();
        let connection = self.networks.term.admit_agent(&extensions)?;
        let (networks, connection) = (Arc::clone(&self.networks), connection.clone());
        let (joined, first) = tokio::sync::oneshot::channel();
        let (ended, waker) = (CancellationToken::new(), Arc::new(Notify::new()));
        let session = Session { networks: Arc::clone(&networks), waker: Arc::clone(&waker) };
        // In a task of its own, so that it leaves even if this call is dropped.
        let reading = spawn(session.run(connection, reports, joined, ended.clone()));
        let _ended = ended.drop_guard();
        let Ok(stream) = first.await else {
            return Err(reading.await.unwrap_or_else(|_| deposed()));
        };
        let writer = Writer { networks, stream, waker, reading, acknowledged: 0, _ended };
        Ok(Response::new(Box::pin(stream::try_unfold(writer, |mut writer| async {
            Ok(Some((writer.next().await?, writer)))
        }))))
    }
}

/// Reads an agent's reports.
struct Session {
    networks: Arc<Networks>,
    waker: Arc<Notify>,
}

impl Session {
    /// Returns why the stream ends.
    async fn run(
        self,
        connection: Connection,
        mut reports: Streaming<Report>,
        joined: tokio::sync::oneshot::Sender<Stream>,
        ended: CancellationToken,
    ) -> Status {
        let stream = match self.join(&connection, &mut reports).await {
            Ok(stream) => stream,
            Err(status) => return status,
        };
        // Otherwise `ended` is cancelled.
        let _ = joined.send(stream.clone());
        let reading = async {
            loop {
                if let Err(status) = self.read(&stream, &mut reports).await {
                    return status;
                }
            }
        };
        let status = ended.run_until_cancelled(reading).await;
        let waker = self.waker;
        let left = self.networks.call(move |state| {
            state.leader.leave(&stream);
            if state.wakers.get(stream.host()).is_some_and(|it| Arc::ptr_eq(it, &waker)) {
                state.wakers.remove(stream.host());
            }
        });
        left.await.err().or(status).unwrap_or_else(deposed)
    }

    async fn join(
        &self,
        connection: &Connection,
        reports: &mut Streaming<Report>,
    ) -> Result<Stream, Status> {
        let first = timeout(FIRST_REPORT_TIMEOUT, reports.message()).await.unwrap_or(Ok(None))?;
        let first = first.ok_or_else(|| Status::invalid_argument("there was no first report"))?;
        let host = first.host.clone();
        authenticate(&self.networks.term.masters, connection, &host)?;
        adopt(&self.networks, &first).await.map_err(|it| Status::unavailable(it.to_string()))?;
        let waker = Arc::clone(&self.waker);
        let joined = self.networks.call(move |state| {
            let stream = state.leader.join(first)?;
            // The earlier stream learns that it has ended.
            state.wakers.insert(stream.host().clone(), waker).inspect(|it| it.notify_one());
            Ok(stream)
        });
        let stream = joined.await?.map_err(status_of)?;
        // The search for removed agents may have run in between.
        if !self.networks.term.masters.read_state(|it| is_known(it, &host)).unwrap_or(false) {
            self.networks.call(move |state| state.leader.remove_host(&host)).await?;
        }
        self.networks.review.notify_one();
        Ok(stream)
    }

    async fn read(&self, stream: &Stream, reports: &mut Streaming<Report>) -> Result<(), Status> {
        let report = reports.message().await?;
        let report = report.ok_or_else(|| Status::cancelled("the agent has ended its stream"))?;
        let (first, second) = (stream.clone(), stream.clone());
        let take = |state: &mut State, stream: &Stream, report: Report| {
            let wish = |leader: &Leader| {
                let host = leader
                    .hosts()
                    .get(stream.host())
                    .filter(|_| leader.wants_subnets(stream.host()));
                host.map(|it| (it.unusable(), it.useless_subnets()))
            };
            let before = wish(&state.leader);
            state.leader.report(stream, report).map_err(status_of)?;
            let after = wish(&state.leader);
            Ok::<_, Status>(after.is_some() && after != before)
        };
        let taken = self.networks.call(move |state| {
            let mut networks = report.members.iter().flat_map(|it| &it.networks);
            match networks.all(|it| state.leader.networks().contains_key(it)) {
                true => Ok(take(state, &first, report)),
                false => Err(Box::new(report)),
            }
        });
        let wants_subnets = match taken.await? {
            Ok(taken) => taken?,
            // Another master may just have created the network.
            Err(report) => {
                self.networks
                    .term
                    .objects
                    .catch_up()
                    .await
                    .map_err(|it| Status::unavailable(it.to_string()))?;
                self.networks.call(move |state| take(state, &second, *report)).await??
            }
        };
        if wants_subnets {
            self.networks.review.notify_one();
        }
        Ok(())
    }
}

/// Takes an agent's updates.
struct Writer {
    networks: Arc<Networks>,
    stream: Stream,
    waker: Arc<Notify>,
    reading: JoinHandle<Status>,
    acknowledged: u64,
    _ended: DropGuard,
}

impl Writer {
    async fn next(&mut self) -> Result<Update, Status> {
        let keep_alive = Instant::now() + KEEP_ALIVE;
        let update = loop {
            let stream = self.stream.clone();
            let taken = self.networks.call(move |state| state.leader.take_update(&stream)).await?;
            match taken {
                Ok(Some(update)) => break update,
                Ok(None) => {}
                Err(rejected) => return Err(self.reason(rejected).await),
            }
            tokio::select! {
                () = self.waker.notified() => {}
                () = sleep_until(keep_alive) => {
                    break Update { acknowledged: self.acknowledged, ..Update::default() };
                }
                status = &mut self.reading => return Err(status.unwrap_or_else(|_| deposed())),
                () = self.networks.term.ended() => return Err(deposed()),
            }
        };
        // Its successor may have admitted members that this update lacks.
        self.networks.term.confirm_leadership().await?;
        self.acknowledged = update.acknowledged;
        Ok(update)
    }

    /// The reader knows better if it has closed the stream.
    async fn reason(&mut self, rejected: Rejected) -> Status {
        match self.reading.is_finished() {
            true => (&mut self.reading).await.unwrap_or_else(|_| deposed()),
            false => status_of(rejected),
        }
    }
}

fn status_of(rejected: Rejected) -> Status {
    match rejected {
        Rejected::Invalid(_) => Status::invalid_argument(rejected.to_string()),
        _ => Status::failed_precondition(rejected.to_string()),
    }
}
