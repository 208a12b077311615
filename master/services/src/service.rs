//! The gRPC service `meros.services.v1.Endpoints`.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use meros_access::Guard;
use meros_master_term::callers::{admits_agent, grpc_caller};
use meros_proto::services::endpoints_server::{Endpoints, EndpointsServer};
use meros_proto::services::{Filter, Update, WatchRequest};
use meros_runtime::server::Connection;
use meros_runtime::spawn::{spawn, spawn_blocking};
use meros_runtime::tls::Party;
use meros_runtime::tls::identity::Identities;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::heartbeats::HeartbeatOrder;
use super::hub::Hub;
use super::hub_state::{Order, Sender};
use super::subscribers::{Delivery, Subscriber};
use super::viewer::EndpointViewer;

/// Updates that may wait for a subscriber.
const QUEUE_MAX: usize = 1_024;
/// Enough for the most names, of the greatest length.
const REQUEST_BYTES_MAX: usize = 3 << 20;
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const GROUPS_MAX: usize = 64;
/// An update with more endpoints is rendered on another thread: a whole table takes seconds, and leases run out.
const RENDERED_INLINE_MAX: usize = 1_000;

pub struct EndpointService {
    hub: Hub,
    guard: Guard,
    identities: Identities,
}

/// Where requests come from.
struct Source {
    hub: Hub,
    sender: Sender,
    admitted: Filter,
}

pub fn service(hub: Hub, guard: Guard, identities: Identities) -> EndpointsServer<EndpointService> {
    let service = EndpointService { hub, guard, identities };
    EndpointsServer::new(service).max_decoding_message_size(REQUEST_BYTES_MAX)
}

#[tonic::async_trait]
impl Endpoints for EndpointService {
    type WatchStream = Pin<Box<dyn Stream<Item = Result<Update, Status>> + Send>>;

    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (_, extensions, mut requests) = request.into_parts();
        let connection =
            extensions.get::<Connection>().ok_or_else(|| Status::internal("unknown connection"))?;
        let first = timeout(FIRST_REQUEST_TIMEOUT, requests.message()).await.unwrap_or(Ok(None))?;
        let Some((filter, first)) = first.and_then(|first| Some((first.filter.clone()?, first)))
        else {
            return Err(Status::invalid_argument("the first request must have a filter"));
        };
        if filter.service_port_groups.len() > GROUPS_MAX {
            return Err(Status::invalid_argument(format!("a filter may have {GROUPS_MAX} groups")));
        }
        let viewer = self.admit(connection, &extensions, &filter)?.map(Arc::new);

        let id = self.hub.next_id();
        let ((queue, deliveries), exceeded) = (mpsc::channel(QUEUE_MAX), CancellationToken::new());
        self.hub.wanted.cancel();
        self.hub.send(Order::Subscribe(id, Subscriber { queue, exceeded: exceeded.clone() })).await;
        let is_standby = connection.party == Some(Party::Master) && filter.all;
        if is_standby {
            let (host, passes_heartbeats) =
                (connection.peer.ip().to_canonical(), first.relays_heartbeats);
            self.hub
                .send(Order::Heartbeats(HeartbeatOrder::AddRelay { id, host, passes_heartbeats }))
                .await;
        }
        let sender = Sender { id, is_agent: filter.agent, is_standby };
        let source = Source { hub: self.hub.clone(), sender, admitted: filter };
        source.pass_on(first).await;
        let ended = CancellationToken::new();
        spawn(forward(source, requests, ended.clone()));

        let guard = ended.drop_guard();
        let updates = ReceiverStream::new(deliveries).then(move |it| render(it, viewer.clone()));
        let end = stream::once(async move {
            drop(guard);
            Err(match exceeded.is_cancelled() {
                true => Status::resource_exhausted("too many updates wait, or too many names"),
                false => Status::unavailable("this master has no current endpoint table"),
            })
        });
        Ok(Response::new(Box::pin(updates.chain(end))))
    }
}

impl EndpointService {
    /// Returns whose view the subscriber gets; `None` for members of the cluster, which see all.
    fn admit(
        &self,
        connection: &Connection,
        extensions: &tonic::Extensions,
        filter: &Filter,
    ) -> Result<Option<EndpointViewer>, Status> {
        if connection.party == Some(Party::Master) {
            return Ok(None);
        }
        if filter.agent {
            let lacks_certificate =
                connection.party != Some(Party::Agent) && self.identities.borrow().is_some();
            let may = admits_agent(&self.guard, connection);
            return match may && !lacks_certificate && !filter.all {
                true => Ok(None),
                false => Err(Status::permission_denied("not permitted to subscribe as an agent")),
            };
        }
        let caller = grpc_caller(extensions)?.clone();
        Ok(Some(EndpointViewer { caller, guard: self.guard.clone() }))
    }
}

impl Source {
    async fn pass_on(&self, request: WatchRequest) {
        for order in self.sender.orders(request, &self.hub.arrivals) {
            self.hub.send(order).await;
        }
    }
}

async fn render(delivery: Delivery, viewer: Option<Arc<EndpointViewer>>) -> Result<Update, Status> {
    let is_large = delivery.endpoints() > RENDERED_INLINE_MAX;
    let render = move || delivery.render(|it| viewer.as_ref().is_none_or(|viewer| viewer.sees(it)));
    match is_large {
        true => spawn_blocking(render).await.map_err(|_| Status::unavailable("this master stops")),
        false => Ok(render()),
    }
}

/// Passes further requests on until the stream of updates has `ended`. A client may close its side.
async fn forward(source: Source, mut requests: Streaming<WatchRequest>, ended: CancellationToken) {
    let forwarding = async {
        while let Ok(Some(request)) = requests.message().await {
            if request.filter.as_ref().is_some_and(|filter| *filter != source.admitted) {
                return;
            }
            source.pass_on(request).await;
        }
        std::future::pending::<()>().await;
    };
    ended.run_until_cancelled(forwarding).await;
    source.hub.send(Order::Unsubscribe(source.sender.id)).await;
}
