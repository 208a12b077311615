//! A host's clock, the end of its certificate, and whether its disk hangs. Agents send them with their heartbeats. A
//! master tells its own in headers of `/health`, for servers without an agent.

use std::time::Duration;

use http::{HeaderMap, HeaderValue, Request};
use meros_proto::time::Timestamp;
use meros_runtime::client::role::{self, Peer, RoleClient};
use meros_runtime::clock::Clock;
use meros_runtime::disk_probe::DiskProbe;
use meros_runtime::tls::Party;
use meros_runtime::tls::identity::Identities;
use meros_services::liveness::Report;

use crate::paths::Route;

/// A request has it empty. An answer has the clock in milliseconds and the certificate's end in seconds of Unix time.
const HEADER: &str = "meros-vitals";
/// An answer has it while the disk of the master's work directory hangs.
const DISK_HEADER: &str = "meros-disk-hangs";
/// Short, because pages wait for it.
const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Vitals {
    /// How far its clock is ahead of this master's. Whole seconds hide the message's way.
    pub(crate) skew_seconds: Option<i64>,
    pub(crate) certificate_until: Option<Timestamp>,
    pub(crate) disk_hangs: bool,
}

impl Vitals {
    pub(crate) fn of_agent(report: &Report, now: Timestamp) -> Self {
        let age = u64::try_from(report.age.as_millis()).unwrap_or(u64::MAX);
        let sent = if report.is_suspect { 0 } else { report.heartbeat.sent_ms };
        let received = now.as_millis().saturating_sub(age);
        let disk_hangs = !report.heartbeat.hung_folder.is_empty();
        Self { disk_hangs, ..Self::new(sent, received, report.heartbeat.certificate_until) }
    }

    /// `None` if it doesn't answer.
    pub(crate) async fn of_master(client: &RoleClient, address: &str) -> Option<Self> {
        let request =
            Request::get(Route::Health.path()).header(HEADER, "").body(role::whole("")).ok()?;
        let answer = tokio::time::timeout(
            TIMEOUT,
            client.send(&Peer::Role(Party::Master), address, request),
        );
        let answer = answer.await.ok()?.ok()?;
        let (sent, until) = answer.headers().get(HEADER)?.to_str().ok()?.split_once(' ')?;
        let disk_hangs = answer.headers().contains_key(DISK_HEADER);
        Some(Self { disk_hangs, ..Self::new(sent.parse().ok()?, now_ms(), until.parse().ok()?) })
    }

    /// A time of 0 is unknown.
    fn new(sent_ms: u64, received_ms: u64, until_seconds: u64) -> Self {
        let skew = (i128::from(sent_ms) - i128::from(received_ms)) / 1_000;
        let until = u32::try_from(until_seconds).ok().filter(|it| *it > 0);
        Self {
            skew_seconds: skew.try_into().ok().filter(|_| sent_ms > 0),
            certificate_until: until.map(|it| Timestamp::from_millis(u64::from(it) * 1_000)),
            disk_hangs: false,
        }
    }
}

pub(crate) fn is_asked<T>(request: &Request<T>) -> bool {
    request.headers().contains_key(HEADER) && request.uri().path() == Route::Health.path()
}

pub(crate) fn own(identities: &Identities, disk: &DiskProbe) -> HeaderMap {
    let until = identities.borrow().as_ref().map(|it| it.until()).unwrap_or_default();
    let times = format!("{} {}", now_ms(), until.as_secs());
    let mut headers = HeaderMap::new();
    headers.insert(HEADER, times.try_into().expect("digits are a header"));
    if disk.hung_folder().is_some() {
        headers.insert(DISK_HEADER, HeaderValue::from_static("true"));
    }
    headers
}

fn now_ms() -> u64 {
    Clock::start().now().wall.as_millis()
}
