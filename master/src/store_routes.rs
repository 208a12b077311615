//! `POST /store/…`: the state store in JSON, whichever master leads. It translates to the gRPC service.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::StreamExt as _;
use http::header::{CONTENT_TYPE, HeaderValue, LOCATION};
use http::{Method, StatusCode};
use meros_api::store as api;
use meros_master_term::callers::Admitted;
use meros_master_term::request::{self, Request};
use meros_master_term::respond::{self, Rejection};
use meros_master_term::store::StoreService;
use meros_proto::state::state_store_server::StateStore as _;
use meros_proto::state::{self as wire, change, commit_request, commit_response};
use meros_proto::versions::LEADER_HEADER;
use meros_runtime::spawn::spawn;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tonic::{Code, Status};
use warp::Filter;
use warp::filters::BoxedFilter;
use warp::reply::{Reply, Response};

/// A transaction of the greatest size, in base64.
const BODY_BYTES_MAX: usize = 6 << 20;
/// More objects than any transaction has changes. Each costs memory before the store refuses it.
const OBJECTS_MAX: usize = 1 << 18;

pub(crate) fn filter(store: Arc<StoreService>) -> BoxedFilter<(Response,)> {
    request::any().then(move |request| answer(Arc::clone(&store), request)).boxed()
}

async fn answer(store: Arc<StoreService>, mut request: Request) -> Response {
    if request.method != Method::POST {
        return Rejection::method("POST", &request.method).into_response();
    }
    match request.take_body_up_to(BODY_BYTES_MAX).await {
        Ok(body) => call(&store, &request, &body).await.unwrap_or_else(|it| refusal(&request, &it)),
        Err(rejection) => rejection.into_response(),
    }
}

async fn call(store: &StoreService, request: &Request, body: &[u8]) -> Result<Response, Status> {
    Ok(match request.path.rsplit('/').next().unwrap_or_default() {
        "get" => {
            let api::Get { store: namespace, key } = parse(body)?;
            let found = store.get(of_caller(request, wire::GetRequest { namespace, key })).await?;
            let wire::GetResponse { row, revision } = found.into_inner();
            rows(row, revision, false)
        }
        "list" => {
            let api::List { store: namespace, prefix, after, revision, limit } = parse(body)?;
            let list = wire::ListRequest { namespace, prefix, after, revision, limit };
            let page = store.list(of_caller(request, list)).await?.into_inner();
            rows(page.rows, page.revision, page.more)
        }
        "commit" => {
            let commit = of_caller(request, transaction(parse(body)?)?);
            match store.commit(commit).await?.into_inner().result {
                Some(commit_response::Result::Revision(revision)) => {
                    respond::json(StatusCode::OK, &api::Committed { revision })
                }
                Some(commit_response::Result::Conflict(wire::Conflict { key, version })) => {
                    respond::json(StatusCode::CONFLICT, &api::Conflict { key, version })
                }
                None => return Err(Status::internal("the store answered nothing")),
            }
        }
        "watch" => watch(store, request, parse(body)?).await?,
        "keep-alive" => {
            let api::Lease { store: namespace, lease } = parse(body)?;
            let renewal = wire::KeepAliveRequest { namespace, lease };
            store.keep_alive(of_caller(request, renewal)).await?;
            respond::empty(StatusCode::NO_CONTENT)
        }
        "end-lease" => {
            let api::Lease { store: namespace, lease } = parse(body)?;
            store.end_lease(of_caller(request, wire::EndLeaseRequest { namespace, lease })).await?;
            respond::empty(StatusCode::NO_CONTENT)
        }
        _ => {
            let message = "The store has get, list, commit, watch, keep-alive and end-lease";
            respond::text(StatusCode::NOT_FOUND, message)
        }
    })
}

/// A line for each transaction. An error ends the answer, and the next request gets it as its status.
async fn watch(
    store: &StoreService,
    request: &Request,
    api::Watch { store: namespace, prefix, revision }: api::Watch,
) -> Result<Response, Status> {
    let watch = wire::WatchRequest { namespace, prefix, after: revision };
    let mut transactions = store.watch(of_caller(request, watch)).await?.into_inner();
    // A body must be `Sync`, which that stream isn't.
    let (sender, mut lines) = mpsc::channel(1);
    spawn(async move {
        let forwarding = async {
            while let Some(Ok(transaction)) = transactions.next().await {
                let _ = sender.send(Ok::<_, std::convert::Infallible>(line(transaction))).await;
            }
        };
        tokio::select! {
            () = forwarding => {}
            () = sender.closed() => {}
        }
    });
    let lines = futures_util::stream::poll_fn(move |context| lines.poll_recv(context));
    let media_type = HeaderValue::from_static("application/x-ndjson");
    Ok(respond::with_header(warp::reply::stream(lines).into_response(), CONTENT_TYPE, media_type))
}

fn line(wire::WatchResponse { revision, changes }: wire::WatchResponse) -> Bytes {
    let row = |wire::Changed { key, value, lease }| api::Row {
        key,
        value: value.map(|it| STANDARD.encode(it)),
        version: revision,
        lease,
    };
    let rows = api::Rows { rows: changes.into_iter().map(row).collect(), revision, more: false };
    format!("{}\n", serde_json::json!(rows)).into()
}

fn rows(all: impl IntoIterator<Item = wire::Row>, revision: u64, more: bool) -> Response {
    let row = |wire::Row { key, value, version, lease }| api::Row {
        key,
        value: Some(STANDARD.encode(value)),
        version,
        lease,
    };
    let rows = all.into_iter().map(row).collect();
    respond::json(StatusCode::OK, &api::Rows { rows, revision, more })
}

fn transaction(commit: api::Commit) -> Result<wire::CommitRequest, Status> {
    let id = commit.id.map(|it| uuid::Uuid::parse_str(&it)).transpose();
    let id = id.map_err(|_| Status::invalid_argument("id: it is no UUID"))?;
    let lease = match (commit.lease, commit.new_lease_ms) {
        (Some(_), Some(_)) => {
            return Err(Status::invalid_argument("lease and new_lease_ms exclude each other"));
        }
        (Some(lease), None) => Some(commit_request::Lease::Under(lease)),
        (None, ttl) => ttl.map(commit_request::Lease::BeginMs),
    };
    Ok(wire::CommitRequest {
        namespace: commit.store,
        id: id.map(|it| Bytes::copy_from_slice(it.as_bytes())).unwrap_or_default(),
        lease,
        changes: commit.changes.into_iter().map(change_of).collect::<Result<_, _>>()?,
    })
}

fn change_of(change: api::Change) -> Result<wire::Change, Status> {
    let api::Change { key, version, put, leased, delete } = change;
    let invalid = |why| Status::invalid_argument(format!("the change of {key:.200}: {why}"));
    let action = match (put, delete) {
        (Some(_), true) => return Err(invalid("put and delete exclude each other")),
        (Some(value), false) => {
            let value = STANDARD.decode(value).map_err(|_| invalid("put is not base64"))?;
            Some(change::Action::Put(wire::Put { value: value.into(), leased }))
        }
        (None, true) => Some(change::Action::Delete(wire::Delete {})),
        (None, false) => None,
    };
    let expect = version.map(|version| match version {
        0 => change::Expect::Absent(true),
        version => change::Expect::Version(version),
    });
    Ok(wire::Change { key, expect, action })
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Status> {
    if body.iter().filter(|byte| **byte == b'{').count() > OBJECTS_MAX {
        return Err(Status::invalid_argument("The body has too many changes"));
    }
    serde_json::from_slice(body)
        .map_err(|error| Status::invalid_argument(format!("The body is invalid: {error}")))
}

/// It lacks the connection, so that no certificate gives it the rights of a master.
fn of_caller<T>(request: &Request, message: T) -> tonic::Request<T> {
    let mut call = tonic::Request::new(message);
    call.extensions_mut().insert(Admitted(Ok(request.caller.clone())));
    call
}

fn refusal(request: &Request, status: &Status) -> Response {
    let leader = status.metadata().get(LEADER_HEADER).and_then(|it| it.to_str().ok());
    if let Some(Ok(location)) = leader.map(|it| format!("//{it}{}", request.path).try_into()) {
        let response = respond::empty(StatusCode::TEMPORARY_REDIRECT);
        return respond::with_header(response, LOCATION, location);
    }
    let code = match status.code() {
        Code::InvalidArgument => StatusCode::BAD_REQUEST,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::OutOfRange => StatusCode::GONE,
        Code::FailedPrecondition => StatusCode::PRECONDITION_FAILED,
        Code::ResourceExhausted => StatusCode::INSUFFICIENT_STORAGE,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    respond::text(code, status.message())
}
