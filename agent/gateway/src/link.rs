//! The stream to the leading master: updates in, reports out.

use std::convert::Infallible;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use meros_link::gateway::gateway_link_client::GatewayLinkClient;
use meros_link::gateway::{Hello, MESSAGE_BYTES_MAX, Report, State, Update};
use meros_runtime::backoff::Backoff;
use meros_runtime::follow::{MasterStream, keep_open};
use meros_runtime::tls::connect::MasterConnector;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status, Streaming};
use tracing::{debug, info, warn};

use crate::run::Gateway;
use crate::{logins, requests};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Reports flow every second, so a dead host is noticed after this time.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(4);
/// More than two of the leader's intervals.
const SILENCE_MAX: Duration = Duration::from_secs(12);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);
const WARN_AFTER: Duration = Duration::from_secs(30);
const WARN_AFTER_REFUSALS: Duration = Duration::from_millis(1_500);

/// Asks the masters in turn, and stays with the one that answers.
pub(crate) async fn follow(gateway: &Gateway) -> Infallible {
    keep_open(gateway, &mut Outage::since_losing(String::new())).await
}

/// The current or last time without a leader.
struct Outage {
    lost: String,
    since: Instant,
    has_warned: bool,
}

/// Of one turn over all masters.
type Failures = Vec<(Code, String)>;

impl Outage {
    fn since_losing(lost: String) -> Self {
        Self { lost, since: Instant::now(), has_warned: false }
    }
}

impl MasterStream<Gateway, Failures> for Outage {
    const PAUSES: Backoff = Backoff::new(RETRY_MIN, RETRY_MAX);

    async fn carry(
        &mut self,
        gateway: &Gateway,
        pauses: &mut Backoff,
    ) -> Result<Infallible, Failures> {
        let (mut masters, mut failures) = (gateway.masters(), Vec::new());
        masters.sort_by_key(|it| *it == self.lost);
        for master in masters {
            let Err(status) = attend(gateway, &master).await;
            let reason = status.message();
            if gateway.is_connected.swap(false, Relaxed) {
                info!(master, reason, "lost the leader; keeping its routes");
                *self = Self::since_losing(master.clone());
                pauses.reset();
            }
            debug!(master, reason, "no routes from this master");
            failures.push((status.code(), format!("{master}: {reason}")));
        }
        Err(failures)
    }

    async fn close(&mut self, failures: Option<Failures>) {
        let (failures, lasted) = (failures.unwrap_or_default(), self.since.elapsed());
        let has = |code| failures.iter().any(|it| it.0 == code);
        let is_refused = has(Code::PermissionDenied) || has(Code::Unauthenticated);
        let is_lasting = (is_refused && lasted > WARN_AFTER_REFUSALS) || lasted > WARN_AFTER;
        if is_lasting && !std::mem::replace(&mut self.has_warned, true) {
            let reasons = Vec::from_iter(failures.iter().map(|it| it.1.as_str())).join("; ");
            warn!(reasons, "no master sends routes; trying until one does");
        }
    }
}

async fn attend(gateway: &Gateway, master: &str) -> Result<Infallible, Status> {
    let connector = MasterConnector::new(gateway.membership.identity());
    let channel = connector.connect_with(master, CONNECT_TIMEOUT, Some(UNACKNOWLEDGED_MAX)).await;
    let mut client = GatewayLinkClient::new(channel.map_err(Status::unavailable)?)
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    let (reports, queued) = mpsc::channel(1);
    let request = Request::new(ReceiverStream::new(queued));
    let (applied, numbers) = watch::channel(0);
    let receiving = async {
        let updates = timeout(SILENCE_MAX, client.follow(request)).await.map_err(silent)??;
        tokio::select! {
            biased;
            never = logins::ask(&gateway.config, &gateway.proxy, master, client.clone()) => match never {},
            ended = receive(gateway, master, updates.into_inner(), &applied) => ended,
            never = requests::report(&gateway.config.hostname, &gateway.proxy, client) => match never {},
        }
    };
    tokio::select! {
        ended = receiving => ended,
        never = report(gateway, reports, numbers) => match never {},
    }
}

async fn receive(
    gateway: &Gateway,
    master: &str,
    mut updates: Streaming<Update>,
    applied: &watch::Sender<u64>,
) -> Result<Infallible, Status> {
    while let Some(update) = timeout(SILENCE_MAX, updates.message()).await.map_err(silent)?? {
        if !gateway.is_connected.swap(true, Relaxed) {
            info!(master, "following the leader");
        }
        let number = update.number;
        if update != (Update { number, ..Update::default() }) {
            gateway.proxy.apply(update);
            // Before the report, after which an authority may come to check a challenge.
            gateway.ports.reconcile(Vec::new()).await;
            gateway.saved.mark_changed();
        }
        applied.send_replace(number);
    }
    Err(Status::unavailable("it ended the stream"))
}

async fn report(
    gateway: &Gateway,
    reports: mpsc::Sender<Report>,
    mut applied: watch::Receiver<u64>,
) -> Infallible {
    let config = &gateway.config;
    let mut hello = Some(Hello {
        hostname: config.hostname.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        groups: config.groups.clone(),
        http_port: config.http.port().into(),
        https_port: config.https.port().into(),
        answer_timeout_seconds: u32::try_from(config.proxy.answer_timeout.as_secs())
            .unwrap_or(u32::MAX),
        has_site_options: true,
    });
    let (mut states, mut reported) = (gateway.ports.state.subscribe(), None);
    // The requests of a time without a leader would look like a burst.
    gateway.proxy.take_traffic();
    while let Ok(permit) = reports.reserve().await {
        let number = *applied.borrow_and_update();
        let refusing = gateway.proxy.refusing_apps();
        let state = State { refusing, ..states.borrow_and_update().clone() };
        let state = (reported.replace(state.clone()).as_ref() != Some(&state)).then_some(state);
        let traffic = gateway.proxy.take_traffic();
        // Read after `number`, so it covers all instances that this update has removed.
        let finishing = gateway.proxy.finishing();
        permit.send(Report { hello: hello.take(), applied: number, state, traffic, finishing });
        tokio::select! {
            () = sleep(REPORT_INTERVAL) => {}
            () = gateway.proxy.demand() => {}
            () = gateway.proxy.finished() => {}
            Ok(()) = applied.changed() => {}
            Ok(()) = states.changed() => {}
        }
    }
    // The other direction tells why the stream has ended.
    std::future::pending().await
}

fn silent(_: tokio::time::error::Elapsed) -> Status {
    Status::unavailable("it is silent")
}
