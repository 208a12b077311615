//! Tells clients when a leader was replaced. See [`meros_proto::succession`].

use http::{HeaderMap, StatusCode};
use meros_master_term::log::raft::RaftStatus;
use meros_master_term::respond;
use meros_proto::succession::{HOLD, TERM_HEADER, term_in_query};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use warp::reply::Response;

/// Answers when a leader of a later term than the query's is known, or the wait is over.
pub(crate) async fn answer(
    mut status: watch::Receiver<RaftStatus>,
    query: &str,
    shutdown: &CancellationToken,
) -> Response {
    let Some(term) = term_in_query(query) else {
        return respond::text(StatusCode::BAD_REQUEST, "The query must be after=TERM");
    };
    let replaced = timeout(HOLD, status.wait_for(|status| status.term() > Some(term)));
    // Either way the client is told what is known now.
    let _ = shutdown.run_until_cancelled(replaced).await;
    let mut response = respond::empty(StatusCode::NO_CONTENT);
    name_term(&status.borrow(), response.headers_mut());
    response
}

/// Adds the term of the known leader to a response.
pub(crate) fn name_term(status: &RaftStatus, headers: &mut HeaderMap) {
    if let Some(term) = status.term() {
        headers.insert(TERM_HEADER, term.into());
    }
}
