//! Serves HTTP/1. hyper and its buffers exist only while there are requests.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use bytes::Bytes;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncWriteExt as _, copy_bidirectional};
use tokio::time::Instant;

use super::socket::Socket;
use super::state::{Alarm, HEAD_BYTES_MAX, Protocol};
use crate::exchange::Tunnel;
use crate::request;

#[derive(PartialEq)]
enum Next {
    Wait,
    Close,
    /// Without TLS's last message, so that a part of an answer doesn't look complete.
    Abort,
}

pub(super) async fn serve(socket: &mut Socket, alarm: &mut Alarm) {
    loop {
        let has_request = poll_fn(|cx| match socket.poll_readable(cx) {
            Poll::Ready(result) => Poll::Ready(result.is_ok()),
            Poll::Pending => alarm.poll(cx, &socket.client).map(|()| false),
        });
        let next =
            if has_request.await { Box::pin(answer(socket, alarm)).await } else { Next::Close };
        match next {
            Next::Wait => socket.client.arriving_since.set(None),
            Next::Close => return Box::pin(socket.close()).await,
            Next::Abort => return,
        }
    }
}

async fn answer(socket: &mut Socket, alarm: &mut Alarm) -> Next {
    let client = Rc::clone(&socket.client);
    let service = service_fn(|request| request::handle(&client, request));
    let mut connection = Builder::new()
        .max_header_size(HEAD_BYTES_MAX)
        .max_buf_size(2 * HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(&mut *socket), service);
    let next = poll_fn(|cx| {
        match connection.poll_without_shutdown(cx) {
            Poll::Ready(Err(error)) if !error.is_parse() => return Poll::Ready(Next::Abort),
            // hyper calls itself done while the end of the last answer is still in its buffer.
            Poll::Ready(_) if client.is_congested.get() => {}
            Poll::Ready(_) => return Poll::Ready(Next::Close),
            Poll::Pending if client.is_settled() => return Poll::Ready(Next::Wait),
            Poll::Pending if client.is_busy() || !client.is_flushed.get() => {}
            Poll::Pending => client.arriving_since.update(|it| it.or(Some(Instant::now()))),
        }
        alarm.poll(cx, &client).map(|()| Next::Abort)
    })
    .await;
    match client.tunnel.take() {
        Some(tunnel) if next == Next::Close => {
            let early = Bytes::copy_from_slice(&connection.into_parts().read_buf);
            Box::pin(relay(socket, alarm, tunnel, early)).await;
            Next::Abort
        }
        _ => next,
    }
}

/// `early` is what the client has sent right after its request.
async fn relay(socket: &mut Socket, alarm: &mut Alarm, mut tunnel: Box<Tunnel>, early: Bytes) {
    let client = Rc::clone(&socket.client);
    client.protocol.set(Protocol::Tunnel);
    let copying = async {
        socket.write_all(&std::mem::take(&mut tunnel.early)).await?;
        socket.flush().await?;
        tunnel.stream.write_all(&early).await?;
        copy_bidirectional(socket, &mut tunnel.stream).await
    };
    tokio::select! {
        copied = copying => if let Ok((received, sent)) = copied {
            (tunnel.exchange.received_bytes, tunnel.exchange.sent_bytes) = (received, sent);
        },
        () = poll_fn(|cx| alarm.poll(cx, &client)) => {}
    }
}
