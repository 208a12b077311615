//! Serves HTTP and gRPC on one port.
//!
//! Some gRPC services are available on all masters. The handlers of everything else change with
//! leadership: [`Handlers`].

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt;
use http::header::{AUTHORIZATION, HeaderValue};
use http::{Method, Request};
use http_body_util::{BodyExt, Either};
use hyper::body::Incoming;
use meros_master_term::log::raft::{
    LeaderAddress, MasterAddress, Node, Registry, redirect_to_leader,
};
use meros_master_term::trust::Revocations;
use meros_master_usage::SAMPLING;
use meros_proto::versions::{LOST_HEADER, MASTERS_HEADER};
use meros_runtime::disk_probe::DiskProbe;
use meros_runtime::http::browser::BrowserPolicy;
use meros_runtime::server::{self, Connection, Listener};
use meros_runtime::tls::Party;
use meros_runtime::tls::accept::Security;
use meros_web::front::FORWARDS_HEADER;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::service::Routes;
use tower::ServiceExt;
use warp::filters::BoxedFilter;
use warp::reply::Response;

use crate::admission::{Admission, blob_access};
use crate::front::session;
use crate::grpc::{ENDPOINTS, STATE_STORE, is_grpc};
use crate::paths::Route;
use crate::sso::{self, SignOn};
use crate::{object_routes, succession, vitals};

/// gRPC services that every master provides: Raft, enrolment, the endpoint table, and the state store,
/// whose leader may be another master than the registry's.
const LEADER_INDEPENDENT: [&str; 4] =
    ["/meros.raft.v1.", "/meros.trust.v1.", ENDPOINTS, STATE_STORE];

/// The gRPC service for agents.
const AGENTS: &str = "/meros.agent.v1.";
const LAYERS: &str = "/meros.layers.v1.";
const NETWORKS: &str = "/meros.networks.v1.";
const VOLUMES: &str = "/meros.volumes.v1.";
/// How long an agent waits here for a new leader: the election timeout and an election. Must be
/// shorter than the agent's own timeout.
const AGENT_WAIT_MAX: Duration = Duration::from_millis(2_500);
/// How long a scheduler waits here for a new leader: several elections. Retrying wouldn't find one
/// sooner.
const SCHEDULER_WAIT_MAX: Duration = Duration::from_secs(10);

/// Handles the requests of agents, frameworks and tools.
#[derive(Clone)]
pub(crate) struct Handlers {
    pub(crate) http: BoxedFilter<(Response,)>,
    pub(crate) agents: AgentHandler,
}

/// Handles what every master answers, whichever leads.
#[derive(Clone)]
pub(crate) struct SharedHandlers {
    pub(crate) admission: Admission,
    pub(crate) sign_on: Arc<SignOn>,
    pub(crate) revocations: Revocations,
    pub(crate) disk: Arc<DiskProbe>,
    pub(crate) grpc: Routes,
    pub(crate) objects: BoxedFilter<(Response,)>,
    pub(crate) blobs: BoxedFilter<(Response,)>,
    pub(crate) store: BoxedFilter<(Response,)>,
    pub(crate) plugins: BoxedFilter<(Response,)>,
}

#[derive(Clone)]
pub(crate) enum AgentHandler {
    /// This master leads.
    Local(Routes),
    /// Another master leads, or none.
    Redirect(LeaderAddress),
}

/// Serves `listener` until `shutdown`. The content type tells gRPC from HTTP.
pub(crate) async fn serve(
    listener: Listener,
    handlers: watch::Receiver<Handlers>,
    always: SharedHandlers,
    node: Node<Registry>,
    browsers: BrowserPolicy,
    security: Security,
    shutdown: CancellationToken,
) {
    let (identities, admission) = (security.identities.clone(), always.admission.clone());
    let revocations = always.revocations.clone();
    let (membership, status, stopping) = (node.membership(), node.status(), shutdown.clone());
    let service = tower::service_fn(move |mut request: Request<Incoming>| {
        apply_revocations(&always.revocations, &mut request);
        let (mut handlers, always) = (handlers.clone(), always.clone());
        let has_certificates = identities.borrow().is_some();
        let path = request.uri().path();
        let is_framework = is_subscribe(&request)
            || request.headers().contains_key(MASTERS_HEADER)
            || path.starts_with(STATE_STORE)
            || path.starts_with(Route::Store.path());
        // Only a cluster with certificates can have several masters.
        let masters =
            (is_framework && has_certificates).then(|| membership.borrow().addresses.join(","));
        let opens_stream = is_subscribe(&request) || request.uri().path().starts_with(AGENTS);
        let named_status = opens_stream.then(|| status.clone());
        let succession = is_succession(&request).then(|| (status.clone(), stopping.clone()));
        let vitals = vitals::is_asked(&request).then(|| vitals::own(&identities, &always.disk));
        let answer = async move {
            if let Some((status, stopping)) = succession {
                let query = request.uri().query().unwrap_or_default();
                return Ok(succession::answer(status, query, &stopping).await.map(Either::Right));
            }
            let has_sessions = always.admission.is_cluster() && !is_grpc(&request);
            if let Some(route) = sso::Route::of(&request).filter(|_| has_sessions) {
                let response = Box::pin(always.sign_on.answer(route, request)).await;
                return Ok(response.map(|body| Either::Right(body.into())));
            }
            let grpc = match is_grpc(&request) {
                false if has_sessions && is_sign_in(&request) => {
                    let credential =
                        request.headers().get(AUTHORIZATION).map(HeaderValue::as_bytes);
                    let response = session::begin(&request, credential.unwrap_or_default());
                    return Ok(response.map(|body| Either::Right(body.into())));
                }
                false => {
                    if is_subscribe(&request) {
                        wait_for_leader(&mut handlers, None, SCHEDULER_WAIT_MAX).await;
                    }
                    let http = match request.uri().path() {
                        path if path.starts_with(object_routes::PREFIX) => always.objects,
                        _ if blob_access(&request).is_some() => always.blobs,
                        path if path == Route::Plugins.path() => always.plugins,
                        path if Route::of(path) == Some(Route::Store) => always.store,
                        _ => handlers.borrow().http.clone(),
                    };
                    let http = warp::service(http);
                    return Ok::<_, Infallible>(http.oneshot(request).await?.map(Either::Right));
                }
                true if LEADER_INDEPENDENT
                    .iter()
                    .any(|it| request.uri().path().starts_with(it)) =>
                {
                    AgentHandler::Local(always.grpc)
                }
                true if has_certificates && is_agent_without_certificate(&request) => {
                    let answer = Status::unauthenticated(JOIN_REQUIRED).into_http();
                    return Ok(answer.map(Either::Left));
                }
                true => {
                    let lost = request.headers().get(LOST_HEADER);
                    wait_for_leader(&mut handlers, lost, AGENT_WAIT_MAX).await
                }
            };
            let answer = match grpc {
                AgentHandler::Local(grpc) => grpc.oneshot(request).await?,
                AgentHandler::Redirect(leader) => {
                    let leader = leader.borrow().as_ref().map(|leader| leader.internal.clone());
                    redirect_to_leader(leader.as_deref()).into_http()
                }
            };
            Ok(answer.map(Either::Left))
        };
        answer.map_ok(|mut answer| {
            if let Some(masters) = masters.and_then(|masters| masters.try_into().ok()) {
                answer.headers_mut().insert(MASTERS_HEADER, masters);
            }
            answer.headers_mut().extend(vitals.unwrap_or_default());
            if let Some(status) = named_status {
                succession::name_term(&status.borrow(), answer.headers_mut());
            }
            answer
        })
    });
    let service = tower::service_fn(move |mut request| {
        // There a certificate takes the place of a credential.
        if blob_access(&request).is_some() {
            apply_revocations(&revocations, &mut request);
        }
        let (service, admission) = (service.clone(), admission.clone());
        async move {
            let is_front = admission.is_cluster() && !is_grpc(&request);
            let admitted = |request| {
                let answer = admission.around(request, |request| service.oneshot(request));
                answer.map_ok(|answer| answer.map(BodyExt::boxed_unsync))
            };
            if !is_front {
                return admitted(request).await;
            }
            let mut answer = session::around(request, admitted).await?;
            answer.headers_mut().insert(FORWARDS_HEADER, HeaderValue::from_static("all"));
            Ok(answer)
        }
    });
    server::serve(listener, service, browsers, Some(security), shutdown).await;
}

/// Takes a revoked certificate from a request. The agents' service checks for itself, because a removed agent
/// has to learn that it must end its tasks.
fn apply_revocations(revocations: &Revocations, request: &mut Request<Incoming>) {
    let [is_link, is_table] = [AGENTS, ENDPOINTS].map(|it| request.uri().path().starts_with(it));
    match request.extensions_mut().get_mut::<Connection>().filter(|_| !is_link) {
        Some(it) if revocations.covers(it) => (it.party, it.certificate) = (None, None),
        Some(it) if is_table => revocations.watch(it),
        _ => {}
    }
}

/// Waits until there is a leader other than `lost`, at most for `within`, and returns who serves
/// agents then. Waiting here spares the masters thousands of reconnects during an election.
async fn wait_for_leader(
    handlers: &mut watch::Receiver<Handlers>,
    lost: Option<&HeaderValue>,
    within: Duration,
) -> AgentHandler {
    let lost = lost.and_then(|lost| lost.to_str().ok());
    let is_another = |leader: &Option<MasterAddress>| {
        leader.as_ref().is_some_and(|leader| Some(leader.internal.as_str()) != lost)
    };
    let elected = async {
        loop {
            let AgentHandler::Redirect(mut leader) = handlers.borrow_and_update().agents.clone()
            else {
                return;
            };
            tokio::select! {
                // This master may have become the leader.
                _ = handlers.changed() => {}
                _ = leader.wait_for(is_another) => return,
            }
        }
    };
    let _ = timeout(within, elected).await;
    handlers.borrow().agents.clone()
}

/// The error for agents without a certificate in a cluster with certificates.
const JOIN_REQUIRED: &str = "the agents of this cluster have certificates: start it with --join and a \
    token, as `meros master tokens` prints it";

fn is_agent_without_certificate(request: &Request<Incoming>) -> bool {
    let connection = request.extensions().get::<Connection>();
    [AGENTS, LAYERS, NETWORKS, VOLUMES, SAMPLING]
        .iter()
        .any(|it| request.uri().path().starts_with(it))
        && !connection.and_then(|it| it.party).is_some_and(Party::may_act_as_agent)
}

/// SUBSCRIBE is the only call without a stream ID.
fn is_subscribe<T>(request: &Request<T>) -> bool {
    request.method() == Method::POST
        && Route::of(request.uri().path()) == Some(Route::Scheduler)
        && !request.headers().contains_key("mesos-stream-id")
}

fn is_sign_in<T>(request: &Request<T>) -> bool {
    request.method() == Method::POST && request.uri().path() == session::PATH
}

fn is_succession<T>(request: &Request<T>) -> bool {
    request.method() == Method::GET && request.uri().path() == meros_proto::succession::PATH
}
