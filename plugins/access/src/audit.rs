//! The audit log: a line of JSON for each request that may change something, or was denied.
//!
//! Bodies are left out, because definitions hold passwords. A request that may have changed something always
//! gets its line. Anybody can cause refusals, so their lines are short, and those beyond an allowance are only
//! counted ([`Refusals`]).

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use http::{HeaderMap, Method, StatusCode};
use meros_proto::caller::Caller;
use meros_runtime::clock::Clock;
use meros_runtime::sync::lock;
use serde::Serialize;
use tracing::error;

use crate::audit_file::AuditFile;

const FORWARDED_FOR: &str = "x-forwarded-for";

/// The time for which the allowances of refusals count, from the first refusal on.
const PERIOD: Duration = Duration::from_secs(60);
/// Lines for the refusals of one source in a period.
const LINES_PER_SOURCE: usize = 20;
/// Lines for all refusals in a period: once for principals, and once for anonymous callers.
const LINES_MAX: usize = 100;
/// Sums in a period. Further sources share sums without an address.
const SUMS_MAX: usize = 50;

const URI_BYTES_MAX: usize = 4_096;
const REFUSED_URI_BYTES_MAX: usize = 256;
const METHOD_BYTES_MAX: usize = 16;
const FORWARDED_BYTES_MAX: usize = 128;
const FORWARDED_HEADERS_MAX: usize = 4;

pub(crate) struct AuditLog {
    file: Mutex<AuditFile>,
    clock: Clock,
    /// Those of the current period, if there is one.
    refusals: Mutex<Option<Refusals>>,
}

/// What is known of a request before it is handled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Logged only if it is denied.
    Read,
    Change,
    /// No read, but it can't change anything: it wasn't admitted, or its path is public.
    Refused,
}

/// Who sent a request.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Source {
    principal: Option<String>,
    address: Option<IpAddr>,
}

/// A request before it is handled.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub kind: Kind,
    /// Anonymous if it wasn't admitted.
    pub caller: &'a Caller,
    pub method: &'a Method,
    pub path: &'a str,
    pub query: &'a str,
    pub headers: &'a HeaderMap,
}

/// Written when it is dropped, so that a client can't avoid it by going away early.
pub struct Entry {
    log: Option<Arc<AuditLog>>,
    observer: Option<Observer>,
    /// `None` if nobody is to learn of it.
    request: Option<(Kind, Line)>,
}

/// Gets a request that wasn't refused, and may have changed something.
pub type Observer = Box<dyn FnOnce(Change<'_>) + Send + Sync>;

/// What an [`Observer`] learns.
#[derive(Debug, Clone, Copy)]
pub struct Change<'a> {
    pub principal: Option<&'a str>,
    pub method: &'a str,
    pub uri: &'a str,
    pub call: Option<&'static str>,
    /// The path of what was created.
    pub created: Option<&'a str>,
    /// `None` if the client didn't wait for the answer.
    pub status: Option<u16>,
}

/// The type of a call of Mesos's operator APIs, whose path says nothing.
#[derive(Debug, Clone, Copy)]
pub struct Call(pub &'static str);

/// Who has signed in or out with a request that had no credential.
#[derive(Debug, Clone)]
pub struct Principal(pub String);

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Line {
    time: String,
    #[serde(flatten)]
    source: Source,
    /// As the client or a proxy states it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    forwarded_for: Vec<String>,
    method: String,
    uri: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    call: Option<&'static str>,
    /// The path of what was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    created: Option<String>,
    /// None if the client didn't wait for the answer.
    status: Option<u16>,
}

/// The line for refusals that got none of their own.
#[derive(Serialize)]
struct Sum<'a> {
    time: &'a str,
    #[serde(flatten)]
    source: Source,
    status: Option<u16>,
    omitted: u64,
}

/// The refusals of one period.
#[derive(Default)]
struct Refusals {
    lines: BTreeMap<Source, usize>,
    /// The lines of all anonymous callers, and those of all principals.
    totals: [usize; 2],
    omitted: BTreeMap<(Source, Option<u16>), u64>,
}

impl AuditLog {
    pub(crate) fn open(file: PathBuf, bytes_max: Option<u64>) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            file: Mutex::new(AuditFile::open(file, bytes_max)?),
            clock: Clock::start(),
            refusals: Mutex::default(),
        }))
    }

    /// Whether a refusal gets a line of its own. Otherwise it is counted.
    fn admit_refusal(self: &Arc<Self>, line: &Line) -> bool {
        let mut refusals = self.refusals();
        if refusals.is_none() {
            let log = Arc::downgrade(self);
            tokio::spawn(async move {
                tokio::time::sleep(PERIOD).await;
                if let Some(log) = log.upgrade() {
                    log.end_period();
                }
            });
        }
        refusals.get_or_insert_default().admit(&line.source, line.status)
    }

    fn end_period(&self) {
        let omitted = self.refusals().take().unwrap_or_default().omitted;
        let time = &self.clock.now().wall.to_string();
        for ((source, status), omitted) in omitted {
            self.write(&Sum { time, source, status, omitted });
        }
    }

    fn write(&self, line: &impl Serialize) {
        let line = serde_json::to_string(line).unwrap_or_default() + "\n";
        let appended = lock(&self.file).append(&line);
        if let Err(error) = appended {
            error!(%error, entry = line.trim_end(), "the audit log can't be written");
        }
    }

    fn refusals(&self) -> MutexGuard<'_, Option<Refusals>> {
        lock(&self.refusals)
    }
}

impl Drop for AuditLog {
    fn drop(&mut self) {
        self.end_period();
    }
}

impl Entry {
    pub(crate) fn begin(
        log: Option<&Arc<AuditLog>>,
        observer: Option<Observer>,
        request: Request<'_>,
    ) -> Self {
        if log.is_none() && observer.is_none() {
            return Self { log: None, observer, request: None };
        }
        let Request { kind, caller, method, path, query, headers } = request;
        // The last ones, because proxies append theirs to what the client claims.
        let forwarded = headers.get_all(FORWARDED_FOR).iter().rev().take(FORWARDED_HEADERS_MAX);
        let mut forwarded_for: Vec<String> =
            forwarded.filter_map(|it| Some(end_of(it.to_str().ok()?))).collect();
        forwarded_for.reverse();
        let address = caller.peer.map(|peer| peer.ip());
        let line = Line {
            time: log.map(|it| it.clock.now().wall.to_string()).unwrap_or_default(),
            source: Source { principal: caller.principal.clone(), address },
            forwarded_for,
            method: cut(method.as_str(), METHOD_BYTES_MAX),
            uri: if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") },
            call: None,
            created: None,
            status: None,
        };
        Self { log: log.cloned(), observer, request: Some((kind, line)) }
    }

    /// The observer learns nothing of this request.
    pub fn drop_observer(&mut self) {
        self.observer = None;
    }

    /// Names the request's call. One that only reads is logged only if it is denied.
    pub fn name_call(&mut self, Call(name): Call) {
        let Some((kind, line)) = &mut self.request else { return };
        line.call = Some(name);
        if name.starts_with("GET_") || ["SUBSCRIBE", "LIST_FILES", "READ_FILE"].contains(&name) {
            *kind = Kind::Read;
        }
    }

    /// Names the request's user, and logs it as a change.
    pub fn name_principal(&mut self, Principal(name): &Principal) {
        let Some((kind, line)) = &mut self.request else { return };
        (*kind, line.source.principal) = (Kind::Change, Some(name.clone()));
    }

    /// Writes the entry, with the status and the headers of the response.
    pub fn finish(mut self, status: StatusCode, headers: &HeaderMap) {
        let Some((_, line)) = &mut self.request else { return };
        let location =
            headers.get(http::header::LOCATION).filter(|_| status == StatusCode::CREATED);
        line.created = location
            .and_then(|it| Some(http::Uri::try_from(it.as_bytes()).ok()?.path().to_owned()));
        // gRPC refuses with 200 and a status of its own.
        line.status = Some(match headers.get("grpc-status").map(|it| it.as_bytes()) {
            Some(b"16") => 401,
            Some(b"7") => 403,
            _ => status.as_u16(),
        });
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let Some((kind, line)) = &mut self.request else { return };
        if *kind == Kind::Read && !matches!(line.status, Some(401 | 403 | 429)) {
            return;
        }
        let is_refusal = *kind == Kind::Refused || matches!(line.status, Some(400..500));
        if let Some(observer) = self.observer.take().filter(|_| !is_refusal) {
            let Line { source, method, uri, call, created, status, .. } = &*line;
            let (principal, created) = (source.principal.as_deref(), created.as_deref());
            observer(Change { principal, method, uri, call: *call, created, status: *status });
        }
        if let Some(log) = self.log.as_ref().filter(|log| !is_refusal || log.admit_refusal(line)) {
            line.uri =
                cut(&line.uri, if is_refusal { REFUSED_URI_BYTES_MAX } else { URI_BYTES_MAX });
            log.write(line);
        }
    }
}

impl Refusals {
    fn admit(&mut self, source: &Source, status: Option<u16>) -> bool {
        let total = &mut self.totals[usize::from(source.principal.is_some())];
        if *total < LINES_MAX {
            let lines = self.lines.entry(source.clone()).or_default();
            if *lines < LINES_PER_SOURCE {
                *lines += 1;
                *total += 1;
                return true;
            }
        }
        let mut key = (source.clone(), status);
        if self.omitted.len() >= SUMS_MAX && !self.omitted.contains_key(&key) {
            // There are few principals, and they are what an audit looks for.
            key.0.address = None;
        }
        *self.omitted.entry(key).or_default() += 1;
        false
    }
}

fn cut(text: &str, bytes_max: usize) -> String {
    match text.len() > bytes_max {
        true => format!("{}…", &text[..text.floor_char_boundary(bytes_max)]),
        false => text.to_owned(),
    }
}

/// The end of a header, which is ASCII.
fn end_of(header: &str) -> String {
    match header.len().saturating_sub(FORWARDED_BYTES_MAX) {
        0 => header.to_owned(),
        start => format!("…{}", &header[start..]),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_flood_is_summed_up_and_hides_neither_changes_nor_the_refusals_of_principals() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let log = AuditLog::open(file.path().to_owned(), None).expect("it is writable");
        let long = "x".repeat(60_000);
        let mut headers = HeaderMap::new();
        for _ in 0..10 {
            headers.append(FORWARDED_FOR, long.parse().expect("it is ASCII"));
        }
        let request = |principal: Option<&str>, host: u16, status| {
            let peer = Some((IpAddr::from([0, 0, 0, 0, 0, 0, 1, host]), 1).into());
            let caller =
                &Caller { principal: principal.map(str::to_owned), ..Caller::anonymous(peer) };
            let (kind, method, headers) = (Kind::Change, &Method::PUT, &headers);
            let request = Request { kind, caller, method, path: &long, query: "", headers };
            let status = StatusCode::from_u16(status).expect("a status");
            Entry::begin(Some(&log), None, request).finish(status, &HeaderMap::new());
        };
        let lines = |status: u16| -> Vec<Value> {
            let text = std::fs::read_to_string(file.path()).expect("it is ours");
            assert!(
                text.lines()
                    .all(|line| line.len() < if line.ends_with("200}") { 5_000 } else { 1_000 })
            );
            let all = text.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
            all.filter(|line| line["status"] == status).collect()
        };
        (0..200).for_each(|_| request(None, 0, 401));
        assert_eq!(lines(401).len(), LINES_PER_SOURCE);
        (1..=300).for_each(|host| request(None, host, 401));
        (0..30).for_each(|_| request(Some("ann"), 0, 200));
        request(Some("ann"), 0, 403);
        assert_eq!([401, 200, 403].map(|status| lines(status).len()), [LINES_MAX, 30, 1]);

        tokio::time::sleep(PERIOD * 2).await;
        let refused = lines(401);
        assert_eq!(refused.len(), LINES_MAX + SUMS_MAX + 1);
        assert_eq!(refused.iter().map(|it| it["omitted"].as_u64().unwrap_or(1)).sum::<u64>(), 500);
        request(None, 0, 401);
        assert_eq!(lines(401).len(), refused.len() + 1, "a new period has begun");
    }
}
