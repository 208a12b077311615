//! How agents and frameworks learn that their leader was replaced although its connection is open.
//!
//! Silence proves nothing: a busy leader is silent too, and leaving it would add to its load. So
//! the leader names its term when a stream begins, and the client asks other masters to answer
//! once they know the leader of a later term.
//!
//! Any client may do this. The response to SUBSCRIBE has the header `meros-term`. A master holds
//! `GET /leader/term?after=TERM` for up to 20 s, and needs no credential for it.

use std::time::Duration;

/// The header with the term of the latest leader that a master knows.
pub const TERM_HEADER: &str = "meros-term";

/// Every master answers a GET of this path, with [`TERM_HEADER`] if it knows a leader.
pub const PATH: &str = "/leader/term";

/// How long a master holds a request while it knows no later term.
pub const HOLD: Duration = Duration::from_secs(20);

/// A client gives a request up after this time.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(25);

/// The least time between two requests of a client. Masters of Mesos answer at once.
pub const PAUSE: Duration = Duration::from_secs(1);

/// The path and query of a request that waits for a term after this one.
pub fn path_after(term: u64) -> String {
    format!("{PATH}?after={term}")
}

/// The term in such a query.
pub fn term_in_query(query: &str) -> Option<u64> {
    query.strip_prefix("after=")?.parse().ok()
}

/// Whether the value of [`TERM_HEADER`] names a term after this one.
pub fn is_later(header: Option<&str>, term: u64) -> bool {
    header.and_then(|value| value.parse::<u64>().ok()).is_some_and(|known| known > term)
}
