//! Serves HTTP/2.

use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Poll, ready};
use std::time::Duration;

use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::time::Instant;

use super::batch::Batch;
use super::socket::Socket;
use super::state::{Alarm, HEAD_BYTES_MAX, Protocol};
use crate::request;
use crate::worker::LocalExecutor;

const STREAMS_MAX: u32 = 128;
/// Requests that a client may give up within [`RESET_INTERVAL`]. Each costs an instance work, and frees its stream
/// at once (CVE-2023-44487).
const RESETS_MAX: u32 = 500;
const RESET_INTERVAL: Duration = Duration::from_secs(10);
/// A quarter of the connection's, so that one upload that waits doesn't stop the others.
const STREAM_WINDOW_BYTES: u32 = 512 << 10;
const SEND_BUFFER_BYTES: usize = 64 << 10;

pub(super) async fn serve(socket: &mut Socket, alarm: &mut Alarm) {
    let client = Rc::clone(&socket.client);
    client.protocol.set(Protocol::Http2);
    let service = service_fn(|request| request::handle(&client, request));
    let batch = Batch::new(socket);
    let mut connection = Builder::new(LocalExecutor)
        .max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(STREAMS_MAX as usize)
        .max_header_list_size(HEAD_BYTES_MAX as u32)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(4 * STREAM_WINDOW_BYTES)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .serve_connection(TokioIo::new(&batch), service);
    let (mut is_leaving, mut is_idle, mut counted_since) = (false, false, Instant::now());
    poll_fn(|cx| {
        if client.progress.get() > counted_since + RESET_INTERVAL {
            counted_since = client.progress.get();
            client.resets.set(0);
        }
        while client.resets.get() <= RESETS_MAX {
            // Sends GOAWAY twice, a round trip apart, so requests that are under way are still served.
            if !is_leaving && (is_idle || client.worker.draining.get().is_some()) {
                is_leaving = true;
                Pin::new(&mut connection).graceful_shutdown();
                client.progress.set(Instant::now());
            }
            let has_ended = Pin::new(&mut connection).poll(cx).is_ready();
            if matches!(batch.poll_send(cx), Poll::Ready(Err(_))) || has_ended {
                break;
            }
            ready!(alarm.poll(cx, &client));
            if is_leaving || client.is_busy() {
                break;
            }
            is_idle = true;
        }
        Poll::Ready(())
    })
    .await;
    drop(connection);
    socket.close().await;
}
