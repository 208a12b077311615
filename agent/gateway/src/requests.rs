//! Sends the leader the requests that somebody watches.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use meros_link::gateway::gateway_link_client::GatewayLinkClient;
use meros_link::gateway::{RequestLines, RequestWatch};
use meros_proxy::{Cursor, Proxy};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

/// Requests are collected for this time.
const INTERVAL: Duration = Duration::from_millis(500);
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// The newest of all routes of an app, in one message.
const LINES_MAX: usize = 5_000;

pub(crate) async fn report(
    hostname: &str,
    proxy: &Proxy,
    mut client: GatewayLinkClient<Channel>,
) -> Infallible {
    loop {
        serve(hostname, proxy, &mut client).await;
        sleep(RETRY_PAUSE).await;
    }
}

/// Returns when the stream has ended.
async fn serve(
    hostname: &str,
    proxy: &Proxy,
    client: &mut GatewayLinkClient<Channel>,
) -> Option<Infallible> {
    let (messages, queued) = mpsc::channel(1);
    let mut changes = client.report_requests(ReceiverStream::new(queued)).await.ok()?.into_inner();
    let (mut watches, mut cursors) =
        (Vec::<RequestWatch>::new(), BTreeMap::<u64, Vec<Cursor>>::new());
    loop {
        tokio::select! {
            changed = changes.message() => watches = changed.ok()??.watches,
            () = sleep(INTERVAL), if !watches.is_empty() => {}
        }
        cursors.retain(|id, _| watches.iter().any(|it| it.id == *id));
        for RequestWatch { id, routes, app } in &watches {
            let is_first = !cursors.contains_key(id);
            let own = cursors.entry(*id).or_default();
            own.resize_with(routes.len(), Cursor::default);
            let mut lines = Vec::from_iter(
                routes
                    .iter()
                    .zip(own)
                    .flat_map(|(route, cursor)| proxy.requests(route, app, cursor, hostname)),
            );
            lines.sort_unstable();
            lines.drain(..lines.len().saturating_sub(LINES_MAX));
            if is_first || !lines.is_empty() {
                messages.send(RequestLines { watch: *id, lines, is_first }).await.ok()?;
            }
        }
    }
}
