//! The streams of changes that the master's pages follow.

use std::convert::Infallible;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use meros_access::not_authorized;
use meros_master_term::directory::{BATCH, MARATHON};
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_plugin_api::authz::{Action, Object};
use meros_runtime::client::role;
use meros_runtime::spawn::spawn;
use meros_web::Changes;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;
use warp::reply::{Reply as _, Response};

use crate::api::Api;
use crate::front::ask_framework;

/// Also has the changes of objects, apps and jobs. It is one stream, because a browser has only six connections.
pub(super) const OF_ALL: &str = "/ui/changes?all=true";

pub(super) fn changes(api: &Api, request: &Request) -> Result<Response, Rejection> {
    if !api.guard.permits(&request.caller, Action::ViewSystem, Object::Path(Changes::PATH)) {
        return Err(Rejection::new(
            StatusCode::FORBIDDEN,
            not_authorized("follow changes", Action::ViewSystem),
        ));
    }
    let own = api.connections.changes.stream(api.connections.closed.clone());
    let response = match request.query.flag("all", false) {
        true => {
            let stop = api.ended();
            let all = stream::select(own, others(api, request)).take_until(stop);
            // The browser connects again, to the new process.
            let all = all.take_until(api.directory.changed());
            warp::reply::stream(all.map(Ok::<_, Infallible>)).into_response()
        }
        false => warp::reply::stream(own.map(Ok::<_, Infallible>)).into_response(),
    };
    Ok(respond::with_header(response, CONTENT_TYPE, HeaderValue::from_static("text/event-stream")))
}

fn others(api: &Api, request: &Request) -> impl stream::Stream<Item = Bytes> + Send + Sync + use<> {
    // One change that waits stands for all.
    let (client, mut changes) = mpsc::channel(1);
    let frameworks = [MARATHON, BATCH].map(|name| ask_framework(api, request, name, Changes::PATH));
    let ((), mut objects) = api.objects.subscribe(|_| ());
    spawn(async move {
        let client = &client;
        let frameworks = frameworks.into_iter().flatten().map(|sending| async move {
            let Ok(answer) = sending.await else { return };
            let mut pieces = role::pieces(answer.into_body());
            while let Some(Ok(piece)) = pieces.next().await {
                // The others keep the connection alive.
                if piece.contains(&b'{') {
                    let _ = client.try_send(Changes::FRAME);
                }
            }
        });
        let frameworks = futures_util::future::join_all(frameworks);
        let objects = async {
            while !matches!(objects.recv().await, Err(RecvError::Closed)) {
                let _ = client.try_send(Changes::FRAME);
            }
        };
        tokio::select! {
            _ = futures_util::future::join(frameworks, objects) => {}
            () = client.closed() => {}
        }
    });
    stream::poll_fn(move |task| changes.poll_recv(task))
}
