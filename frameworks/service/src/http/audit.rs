//! The audit log: a line of JSON for each request that may change something, or was denied.
//!
//! Bodies are left out, because definitions hold passwords. A request that may have changed something always
//! gets its line. Anybody can cause refusals, so their lines are short, and those beyond an allowance are only
//! counted ([`Refusals`]).

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::{HeaderMap, Method};
use meros_runtime::clock::Clock;
use serde::Serialize;
use tracing::error;

use super::proxy::FORWARDED_FOR;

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

pub(super) struct AuditLog {
    file: PathBuf,
    clock: Clock,
    /// Those of the current period, if there is one.
    refusals: Mutex<Option<Refusals>>,
}

/// What is known of a request before it is handled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Logged only if it is denied.
    Read,
    Change,
    /// No read, but it can't change anything: it wasn't admitted, or its path is public.
    Refused,
}

/// Who sent a request.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Source {
    pub(super) principal: Option<String>,
    pub(super) address: Option<IpAddr>,
}

/// Written when it is dropped, so that a client can't avoid it by going away early.
pub(super) struct Entry<'a> {
    log: &'a Arc<AuditLog>,
    kind: Kind,
    pub(super) line: Line,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Line {
    time: String,
    #[serde(flatten)]
    source: Source,
    /// As the client or a proxy states it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    forwarded_for: Vec<String>,
    method: String,
    uri: String,
    /// The path of what was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) created: Option<String>,
    /// None if the client didn't wait for the answer.
    pub(super) status: Option<u16>,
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
    pub(super) fn new(file: PathBuf) -> Arc<Self> {
        Arc::new(Self { file, clock: Clock::start(), refusals: Mutex::default() })
    }

    pub(super) fn begin<'a>(
        self: &'a Arc<Self>,
        kind: Kind,
        source: Source,
        method: &Method,
        uri: String,
        headers: &HeaderMap,
    ) -> Entry<'a> {
        // The last ones, because proxies append theirs to what the client claims.
        let forwarded = headers.get_all(FORWARDED_FOR).iter().rev().take(FORWARDED_HEADERS_MAX);
        let mut forwarded_for: Vec<String> =
            forwarded.filter_map(|it| Some(end_of(it.to_str().ok()?))).collect();
        forwarded_for.reverse();
        let line = Line {
            time: self.clock.now().wall.to_string(),
            source,
            forwarded_for,
            method: cut(method.as_str(), METHOD_BYTES_MAX),
            uri,
            created: None,
            status: None,
        };
        Entry { log: self, kind, line }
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
        // Opened each time, so that the file can be rotated without a signal.
        if let Err(error) = open(&self.file).and_then(|mut file| file.write_all(line.as_bytes())) {
            error!(%error, entry = line.trim_end(), "the audit log can't be written");
        }
    }

    fn refusals(&self) -> MutexGuard<'_, Option<Refusals>> {
        self.refusals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for AuditLog {
    fn drop(&mut self) {
        self.end_period();
    }
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        let line = &mut self.line;
        if self.kind == Kind::Read && !matches!(line.status, Some(401 | 403)) {
            return;
        }
        let is_refusal = self.kind == Kind::Refused || matches!(line.status, Some(400..500));
        if !is_refusal || self.log.admit_refusal(line) {
            line.uri =
                cut(&line.uri, if is_refusal { REFUSED_URI_BYTES_MAX } else { URI_BYTES_MAX });
            self.log.write(line);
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

pub(crate) fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).mode(0o600).open(path)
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
        let log = AuditLog::new(file.path().to_owned());
        let long = "x".repeat(60_000);
        let mut headers = HeaderMap::new();
        for _ in 0..10 {
            headers.append(FORWARDED_FOR, long.parse().expect("it is ASCII"));
        }
        let request = |principal: Option<&str>, host: u16, status| {
            let address = Some(IpAddr::from([0, 0, 0, 0, 0, 0, 1, host]));
            let source = Source { principal: principal.map(str::to_owned), address };
            let mut entry = log.begin(Kind::Change, source, &Method::PUT, long.clone(), &headers);
            entry.line.status = Some(status);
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
