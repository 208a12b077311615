//! The gRPC service `meros.gateway.v1.GatewayLink`.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use meros_link::gateway::gateway_link_server::{GatewayLink, GatewayLinkServer};
use meros_link::gateway::{
    LoginCheck, LoginResult, Report, RequestLines, RequestWatches, State, Update,
};
use meros_master_routing::GatewayId;
use meros_master_term::Term;
use meros_master_term::callers::{admits_agent, is_private};
use meros_master_usage::Usage;
use meros_runtime::server::Connection;
use meros_runtime::spawn::spawn;
use meros_runtime::sync::lock;
use meros_runtime::tls::Party;
use prost::Message as _;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status, Streaming};
use tracing::info;

use super::Gateways;
use crate::requests::Watches;

const KEEP_ALIVE: Duration = Duration::from_secs(3);
/// A gateway reports every second, and is dropped after this time without a report.
const SILENCE_SECONDS_MAX: u64 = 15;
/// Enough for the traffic of 100,000 apps.
const REPORT_BYTES_MAX: usize = 32 << 20;
const HELLO_BYTES_MAX: usize = 16 << 10;
const PROBLEMS_MAX: usize = 20;

const JOIN_REQUIRED: &str = "the gateways of this cluster have certificates: start it with --join and a token for \
    servers, as `meros join-token` prints it";
const LOOPBACK_REQUIRED: &str = "gateways get private keys, so they need a cluster with certificates (meros master \
    --init), or must connect to 127.0.0.1 with the right to register agents";

#[derive(Clone)]
pub struct GatewayService {
    term: Arc<Term>,
    gateways: Arc<Gateways>,
    usage: Arc<Usage>,
}

/// One gateway's stream. Dropping it removes the gateway.
struct Link {
    service: GatewayService,
    id: GatewayId,
}

pub fn service(
    term: Arc<Term>,
    gateways: Arc<Gateways>,
    usage: Arc<Usage>,
) -> GatewayLinkServer<GatewayService> {
    GatewayLinkServer::new(GatewayService { term, gateways, usage })
        .max_decoding_message_size(REPORT_BYTES_MAX)
}

#[tonic::async_trait]
impl GatewayLink for GatewayService {
    type FollowStream = Pin<Box<dyn Stream<Item = Result<Update, Status>> + Send>>;
    type ReportRequestsStream = Pin<Box<dyn Stream<Item = Result<RequestWatches, Status>> + Send>>;

    async fn follow(
        &self,
        request: Request<Streaming<Report>>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let (_, extensions, mut reports) = request.into_parts();
        self.admit(&extensions)?;
        let mut first = next_report(&mut reports).await.unwrap_or_default();
        let hello = first.hello.take().filter(|it| it.encoded_len() <= HELLO_BYTES_MAX);
        let hello = hello
            .ok_or_else(|| Status::invalid_argument("the first report needs a short hello"))?;
        meros_proto::versions::check_release(&hello.version).map_err(Status::permission_denied)?;
        self.term.confirm_leadership().await?;
        info!(hostname = ?hello.hostname, "a gateway connected");
        let hostname = hello.hostname.clone();
        lock(&self.gateways.hung).remove(&hostname);
        let id = self.gateways.routing().add_gateway(hello).map_err(Status::resource_exhausted)?;
        let link = Link { service: self.clone(), id };
        link.take(first);
        // In a task of its own, since the stream isn't polled while the gateway doesn't read.
        let reading = AbortOnDropHandle::new(spawn(link.read(reports, hostname)));
        let updates = stream::unfold(Arc::clone(&self.gateways), move |gateways| async move {
            Some((Ok(next_update(&gateways, id).await?), gateways))
        });
        Ok(Response::new(Box::pin(updates.take_until(reading))))
    }

    async fn check_login(
        &self,
        request: Request<LoginCheck>,
    ) -> Result<Response<LoginResult>, Status> {
        self.admit(request.extensions())?;
        // A master that is cut off may not know that a token was removed.
        self.term.confirm_leadership().await?;
        let result = self.gateways.check_login(request.into_inner()).await;
        result.map(Response::new).map_err(|error| Status::unavailable(error.to_string()))
    }

    async fn report_requests(
        &self,
        request: Request<Streaming<RequestLines>>,
    ) -> Result<Response<Self::ReportRequestsStream>, Status> {
        self.admit(request.extensions())?;
        let (service, mut messages) = (self.clone(), request.into_inner());
        let reading = AbortOnDropHandle::new(spawn(async move {
            while let Ok(Some(lines)) = messages.message().await {
                service.gateways.watches.deliver(lines);
            }
        }));
        let mut watches = self.gateways.watches.all.subscribe();
        watches.mark_changed();
        let changes = stream::unfold(watches, |mut watches| async move {
            watches.changed().await.ok()?;
            let message = Watches::message(&watches.borrow_and_update());
            Some((Ok(message), watches))
        });
        Ok(Response::new(Box::pin(changes.take_until(reading).take_until(self.term.ended()))))
    }
}

impl GatewayService {
    fn admit(&self, extensions: &tonic::Extensions) -> Result<(), Status> {
        let connection: &Connection =
            extensions.get().ok_or_else(|| Status::internal("unknown connection"))?;
        match connection.party {
            Some(Party::Gateway | Party::Master) => Ok(()),
            None if self.term.masters.identities().borrow().is_none() => {
                let may = is_private(connection) && admits_agent(&self.term.guard, connection);
                may.then_some(()).ok_or_else(|| Status::permission_denied(LOOPBACK_REQUIRED))
            }
            _ => Err(Status::unauthenticated(JOIN_REQUIRED)),
        }
    }
}

impl Link {
    /// Returns when the gateway or this leadership has ended.
    async fn read(self, mut reports: Streaming<Report>, hostname: String) {
        let reading = async {
            let mut heard = Instant::now();
            while let Some(report) = next_report(&mut reports).await {
                heard = Instant::now();
                self.take(report);
            }
            if heard.elapsed().as_secs() >= SILENCE_SECONDS_MAX {
                lock(&self.service.gateways.hung).insert(hostname);
            }
        };
        tokio::select! {
            () = reading => {}
            () = self.service.term.ended() => {}
        }
    }

    fn take(&self, Report { applied, state, traffic, finishing, hello: _ }: Report) {
        self.service.usage.report_traffic(self.id, traffic);
        let (gateways, has_state) = (&self.service.gateways, state.is_some());
        gateways.routing().report(self.id, applied, state.map(bounded));
        gateways.routing().report_finishing(self.id, applied, finishing);
        gateways.reported.send_replace(());
        if has_state {
            gateways.announce();
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.service.usage.end_gateway(self.id);
        let gateways = &self.service.gateways;
        gateways.routing().remove_gateway(self.id);
        gateways.reported.send_replace(());
        gateways.announce();
    }
}

async fn next_report(reports: &mut Streaming<Report>) -> Option<Report> {
    timeout(Duration::from_secs(SILENCE_SECONDS_MAX), reports.message()).await.ok()?.ok()?
}

async fn next_update(gateways: &Gateways, id: GatewayId) -> Option<Update> {
    let (mut changed, latest) = (gateways.changed.subscribe(), Instant::now() + KEEP_ALIVE);
    while Instant::now() < latest {
        if let Some(update) = gateways.settled().next_update(id) {
            return Some(update);
        }
        let _ = timeout_at(latest, changed.changed()).await;
    }
    gateways.routing().keep_alive(id)
}

fn bounded(state: State) -> State {
    let short = |text: &String| format!("{text:.500}");
    State {
        http_address: short(&state.http_address),
        https_address: short(&state.https_address),
        problems: state.problems.iter().take(PROBLEMS_MAX).map(short).collect(),
        draining: state.draining,
        refusing: state.refusing.into_iter().take(meros_link::gateway::REFUSING_APPS_MAX).collect(),
    }
}
