//! Authenticates and audits every request to a master's port, before any handler sees it.
//!
//! A path that isn't named here needs a credential, so a new route is closed without code of its own. Hosts
//! prove themselves with certificates instead, which their gRPC services check.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;

use http::header::{AUTHORIZATION, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{Either, Full};
use meros_access::audit::{self, Kind};
use meros_access::{Guard, Refusal};
use meros_master_term::callers::{Admitted, grpc_status};
use meros_master_term::request::is_read;
use meros_plugin_api::authn::Realm;
use meros_proto::caller::Caller;
use meros_proto::phrase::UNAUTHENTICATED;
use meros_runtime::http::with_code;
use meros_runtime::server::Connection;
use meros_runtime::tls::Party;
use tonic::Status;
use tonic::body::Body;

use crate::api_tokens::TokenCheck;
use crate::front::{self, session};
use crate::grpc::{ENDPOINTS, STATE_STORE, is_grpc};
use crate::history::{self, Forwarded, Recorder};
use crate::namespaces::{Counted, OpenRequests, Place};
use crate::paths::{QUOTA_OF, Route, canonical};
use crate::sso;

#[derive(Clone)]
pub(crate) struct Admission {
    guard: Guard,
    tokens: Arc<TokenCheck>,
    /// Endpoints that are disabled for all callers, as canonical paths.
    disabled: Arc<BTreeSet<String>>,
    open: Arc<OpenRequests>,
    history: Arc<Recorder>,
}

impl Admission {
    /// `disabled` may contain any alias of a path.
    pub(crate) fn new(
        guard: Guard,
        tokens: Arc<TokenCheck>,
        disabled: &[String],
        history: Arc<Recorder>,
    ) -> Self {
        let disabled = disabled.iter().map(|path| canonical(path).to_owned()).collect();
        Self { guard, tokens, disabled: Arc::new(disabled), open: Arc::default(), history }
    }

    pub(crate) fn is_cluster(&self) -> bool {
        self.guard.is_cluster()
    }

    /// Refuses a request, or has `next` answer it.
    pub(crate) async fn around<T, B, F>(
        self,
        mut request: Request<T>,
        next: impl FnOnce(Request<T>) -> F,
    ) -> Result<Response<Either<Counted<B>, Body>>, Infallible>
    where
        F: Future<Output = Result<Response<B>, Infallible>>,
    {
        let peer = request.extensions().get::<Connection>().map(|it| it.peer);
        let is_disabled = self.is_disabled(&request);
        let admitted = match self.realm_of(&request).filter(|_| !is_disabled) {
            Some(realm) => {
                let header = request.headers().get(AUTHORIZATION).cloned();
                let header = header.as_ref().and_then(|it| it.to_str().ok());
                let prepared = match header.filter(|_| self.guard.is_cluster()) {
                    Some(header) => self.tokens.prepare(header).await,
                    None => Ok(()),
                };
                prepared.and_then(|()| self.guard.authenticate(realm, header, peer))
            }
            None => Ok(Caller::anonymous(peer)),
        };
        let anonymous = Caller::anonymous(peer);
        let audited = audit::Request {
            kind: match may_change(&request) {
                false => Kind::Read,
                true if admitted.is_ok() => Kind::Change,
                true => Kind::Refused,
            },
            caller: admitted.as_ref().unwrap_or(&anonymous),
            method: request.method(),
            path: request.uri().path(),
            query: request.uri().query().unwrap_or_default(),
            headers: request.headers(),
        };
        let mut entry = match audited.kind {
            Kind::Change => {
                self.guard.audit_for(history::observer(Arc::clone(&self.history)), audited)
            }
            Kind::Read | Kind::Refused => self.guard.audit(audited),
        };
        // Agents without certificates use the endpoint table too, and say so only in their first message. Masters
        // need no credential unless their certificate turns out to be revoked.
        let party = request.extensions().get::<Connection>().and_then(|it| it.party);
        let decides_itself = is_grpc(&request)
            && (party == Some(Party::Master) || request.uri().path().starts_with(ENDPOINTS));
        let response = match admitted {
            _ if is_disabled => {
                let message = format!("Endpoint '{}' is disabled", request.uri().path());
                text(StatusCode::FORBIDDEN, message).map(Either::Right)
            }
            Err(refusal) if !decides_itself => refuse(&request, &refusal).map(Either::Right),
            admitted => {
                let member = admitted.as_ref().ok().filter(|it| self.guard.is_confined(it));
                match member.map_or_else(|| Ok(Place::default()), |it| self.open.enter(it)) {
                    Ok(place) => {
                        request.extensions_mut().insert(Admitted(admitted));
                        next(request).await?.map(|body| Either::Left(place.until_end_of(body)))
                    }
                    Err(why) => text(StatusCode::TOO_MANY_REQUESTS, why).map(Either::Right),
                }
            }
        };
        if let Some(call) = response.extensions().get() {
            entry.name_call(*call);
        }
        if let Some(principal) = response.extensions().get() {
            entry.name_principal(principal);
        }
        if response.extensions().get::<Forwarded>().is_some() {
            entry.drop_observer();
        }
        entry.finish(response.status(), response.headers());
        Ok(response)
    }

    fn is_disabled<T>(&self, request: &Request<T>) -> bool {
        let path = canonical(request.uri().path());
        let endpoint = if path.starts_with(QUOTA_OF) { Route::Quota.path() } else { path };
        !is_grpc(request) && (self.disabled.contains(path) || self.disabled.contains(endpoint))
    }

    /// `None`: the request needs no credential.
    fn realm_of<T>(&self, request: &Request<T>) -> Option<Realm> {
        let path = request.uri().path();
        if is_grpc(request) {
            return match path {
                _ if path.starts_with(STATE_STORE) => Some(Realm::MasterScheduler),
                _ if path.starts_with(meros_master_usage::WATCHING) => Some(Realm::MasterScheduler),
                _ if path.starts_with(ENDPOINTS) => Some(Realm::MasterReadOnly),
                _ => None,
            };
        }
        Some(match Route::of(path) {
            None if blob_access(request).is_some_and(|it| it.is_of_host) => return None,
            Some(Route::Health) => return None,
            _ if self.guard.is_cluster() && sso::Route::of(request).is_some() => return None,
            _ if is_read(request.method()) && front::is_ping(path) => return None,
            None if canonical(path) == session::PATH => Realm::MasterReadOnly,
            Some(Route::Version | Route::Redirect) if !self.guard.is_cluster() => return None,
            // Tells only that an election has happened.
            _ if path == meros_proto::succession::PATH && request.method() == Method::GET => {
                return None;
            }
            Some(Route::Scheduler | Route::Store) => Realm::MasterScheduler,
            Some(
                Route::Operator
                | Route::MaintenanceSchedule
                | Route::MaintenanceStatus
                | Route::Quota
                | Route::Weights
                | Route::SignIn
                | Route::LoggingToggle,
            ) => Realm::MasterReadWrite,
            _ if is_read(request.method()) => Realm::MasterReadOnly,
            _ => Realm::MasterReadWrite,
        })
    }
}

/// Whether an operator may change something with it. The calls of frameworks are too many for the audit log.
fn may_change<T>(request: &Request<T>) -> bool {
    match Route::of(request.uri().path()) {
        _ if is_grpc(request) => false,
        None if blob_access(request).is_some_and(|it| it.is_transfer) => false,
        // Anybody may send these. They count once their answer names a user.
        _ if sso::Route::of(request).is_some() => false,
        Some(Route::Scheduler | Route::Store) => false,
        Some(Route::Health | Route::Version | Route::Redirect) => false,
        // Each keystroke of a session in a container is such a request.
        None if canonical(request.uri().path()).starts_with("/agent/") && is_input(request) => {
            false
        }
        Some(Route::Ui) if request.uri().path() == "/ui/task/terminal/input" => false,
        Some(Route::LoggingToggle) => request.uri().query().is_some(),
        _ => !request.method().is_safe(),
    }
}

/// `None` unless it is for the cluster's registry, or for another master's copy of a blob.
pub(crate) fn blob_access<T>(request: &Request<T>) -> Option<meros_master_blobs::Access> {
    let party = request.extensions().get::<Connection>().and_then(|it| it.party);
    meros_master_blobs::access_of(request.method(), request.uri().path(), party)
}

fn is_input<T>(request: &Request<T>) -> bool {
    request.headers().get(http::header::CONTENT_TYPE).is_some_and(|it| it == "application/recordio")
}

fn refuse<T>(request: &Request<T>, refusal: &Refusal) -> Response<Body> {
    if is_grpc(request) {
        let status = match refusal {
            Refusal::Unauthenticated { challenge, .. } => {
                Status::unauthenticated(format!("{UNAUTHENTICATED}: {challenge}"))
            }
            other => grpc_status(other),
        };
        return status.into_http();
    }
    let mut response = with_code(text(refusal.status(), refusal.to_string()), refusal.code());
    if let Some((name, Ok(value))) = refusal.header().map(|(name, it)| (name, it.try_into())) {
        response.headers_mut().insert(name, value);
    }
    response
}

fn text(status: StatusCode, message: String) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::<bytes::Bytes>::from(message)));
    *response.status_mut() = status;
    let media_type = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(http::header::CONTENT_TYPE, media_type);
    response
}
