//! ATTACH_CONTAINER_INPUT: the only call whose request is a stream.

use std::fmt;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, TryStreamExt};
use http::StatusCode;
use meros_plugin_api::authz::Action;
use meros_proto::recordio::Decoder;
use meros_proto::v1::agent::call::AttachContainerInput;
use meros_proto::v1::agent::{Call, ProcessIo};
use meros_proto::wire::Encoding;
use tokio::sync::{Mutex, mpsc};

use super::answer::invalid;
use super::sessions::Input;
use super::{Answer, Api, Request, operator};

const RECORD_BYTES_MAX: usize = 1 << 20;
/// A request with one piece of input is below this, and is read to its end within this time.
const SHORT_BYTES_MAX: usize = 2 * RECORD_BYTES_MAX;
const SHORT_TIMEOUT: Duration = Duration::from_secs(30);

type Chunks = BoxStream<'static, Result<Bytes, warp::Error>>;

/// An unread body in RecordIO.
pub(crate) struct Records(Mutex<(Chunks, Decoder)>);

impl Records {
    pub(super) fn new(
        body: impl Stream<Item = Result<impl Buf, warp::Error>> + Send + 'static,
    ) -> Self {
        let chunks = body.map_ok(|mut chunk| chunk.copy_to_bytes(chunk.remaining())).fuse().boxed();
        Self(Mutex::new((chunks, Decoder::new(RECORD_BYTES_MAX))))
    }

    /// The body as it is, for one with another framing.
    pub(super) async fn take_chunks(&self) -> Chunks {
        std::mem::replace(&mut self.0.lock().await.0, futures_util::stream::empty().boxed())
    }

    async fn next(&self, encoding: Encoding) -> Result<Option<AttachContainerInput>, Answer> {
        let (chunks, decoder) = &mut *self.0.lock().await;
        loop {
            if let Some(record) = decoder.next().map_err(invalid)? {
                let input = operator::read::<Call>(encoding, &record)?.0.attach_container_input;
                return input
                    .map(Some)
                    .ok_or_else(|| invalid("Expecting 'attach_container_input' to be present"));
            }
            match chunks.try_next().await.map_err(invalid)? {
                Some(chunk) => decoder.push(&chunk),
                None => return Ok(None),
            }
        }
    }
}

impl fmt::Debug for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Records")
    }
}

impl Api {
    /// Answers at the end of the request or of the session. Another request may continue the input.
    pub(super) async fn attach_input(
        &self,
        request: &Request,
        records: &Records,
    ) -> Result<Answer, Answer> {
        let answer = self.copy_input(request, records).await;
        // Unread data would reset the connection, and a client that still writes would miss the answer.
        let length = request.header("content-length").and_then(|it| it.parse::<usize>().ok());
        if length.is_some_and(|length| length <= SHORT_BYTES_MAX) {
            let mut rest = records.take_chunks().await;
            let discarding = async { while let Some(Ok(_)) = rest.next().await {} };
            // A client that has stalled gets the answer all the same.
            let _ = tokio::time::timeout(SHORT_TIMEOUT, discarding).await;
        }
        answer
    }

    async fn copy_input(&self, request: &Request, records: &Records) -> Result<Answer, Answer> {
        let encoding = request
            .header("message-content-type")
            .and_then(Encoding::from_media_type)
            .ok_or_else(|| {
            let refusal =
                "Expecting 'Message-Content-Type' of application/json or application/x-protobuf";
            Answer::text(StatusCode::UNSUPPORTED_MEDIA_TYPE, refusal)
        })?;
        let id = records.next(encoding).await?.and_then(|first| first.container_id);
        let (session, mut output) = match self.session(
            request,
            Action::AttachInput,
            &self.access(request, id.as_ref())?.1,
        )? {
            Some(session) => (session, mpsc::channel(1).1),
            None => self.attach(request, Action::AttachInput, id.as_ref(), encoding).await?,
        };
        let copy = async {
            let mut input = session.input.try_lock().map_err(|_| {
                Answer::text(StatusCode::CONFLICT, "Multiple input connections are not allowed")
            })?;
            if input.stdin.is_none() && !session.is_exec() {
                return Err(invalid(
                    "The container has no input: it needs a terminal or the option interactive",
                ));
            }
            while let Some(record) = records.next(encoding).await? {
                write(
                    &mut input,
                    record.process_io.ok_or_else(|| invalid("Expecting 'process_io'"))?,
                )
                .await;
            }
            // The attachment may end with this request.
            if let Some(stdin) = input.stdin.as_ref().filter(|_| !session.is_exec()) {
                flush(stdin).await;
            }
            Ok::<_, Answer>(())
        };
        // A request of unknown length gets a moment to finish even then.
        let ended = async {
            while output.recv().await.is_some() {}
            session.exit.wait().await;
            tokio::time::sleep(Duration::from_millis(500)).await;
        };
        tokio::select! {
            () = ended => {}
            copied = copy => if !session.exit.initialized() { copied?; },
        }
        Ok(Answer::empty(StatusCode::OK))
    }
}

/// A command that has closed its input, or has ended, ignores the rest.
async fn write(input: &mut Input, message: ProcessIo) {
    if let Some((resize, terminal)) =
        input.resize.as_ref().zip(message.control.and_then(|it| it.tty_info))
    {
        let _ = resize.send((&terminal).into());
    }
    match (message.data.map(|it| it.data.unwrap_or_default()), &input.stdin) {
        (Some(data), _) if data.is_empty() && input.resize.is_none() => input.stdin = None,
        (Some(data), Some(stdin)) => drop(stdin.send(data).await),
        _ => {}
    }
}

/// Waits until the runtime has written all that is queued: it takes a piece only after writing the one before.
async fn flush(stdin: &mpsc::Sender<Bytes>) {
    if stdin.send(Bytes::new()).await.is_ok() {
        drop(stdin.reserve_many(stdin.max_capacity()).await);
    }
}
