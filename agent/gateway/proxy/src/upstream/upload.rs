//! The body of a request. It is passed on as it arrives, and its start is kept for another attempt.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::Instant;

use crate::client::Busy;
use crate::headers::{names_origin, remove_hop_by_hop};
use crate::refusal::Refusal;

/// A request can't be repeated once more of its body has been sent.
const REPLAY_BYTES_MAX: u64 = 64 << 10;
/// On average, after the client's timeout.
const BODY_BYTES_PER_SECOND_MIN: u64 = 100;

#[derive(Clone)]
pub(crate) struct Upload(Rc<RefCell<State>>);

/// The body for one attempt.
#[derive(Default)]
pub(super) struct Reader {
    upload: Option<Upload>,
    attempt: u32,
    position: u64,
}

struct State {
    /// `None` after its end.
    source: Option<(Incoming, Busy)>,
    length: Option<u64>,
    limit: u64,
    received: u64,
    /// All that was received, while the request may be repeated.
    kept: Option<Vec<u8>>,
    attempt: u32,
    refusal: Option<Refusal>,
    progress: Instant,
    waits_since: Option<Instant>,
    waited: Duration,
}

impl Upload {
    pub(crate) fn new(body: Incoming, limit: u64, busy: Busy) -> Self {
        Self(Rc::new(RefCell::new(State {
            length: body.size_hint().exact(),
            source: Some((body, busy)),
            limit,
            received: 0,
            kept: Some(Vec::new()),
            attempt: 0,
            refusal: None,
            progress: Instant::now(),
            waits_since: None,
            waited: Duration::ZERO,
        })))
    }

    /// Earlier readers fail from now on.
    pub(super) fn reader(&self) -> Reader {
        let mut state = self.0.borrow_mut();
        state.attempt += 1;
        state.waits_since = None;
        Reader { upload: Some(self.clone()), attempt: state.attempt, position: 0 }
    }

    pub(super) fn length(&self) -> Option<u64> {
        self.0.borrow().length
    }

    pub(crate) fn received(&self) -> u64 {
        self.0.borrow().received
    }

    pub(crate) fn is_repeatable(&self) -> bool {
        self.0.borrow().kept.is_some()
    }

    /// What the client has done wrong.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        self.0.borrow().refusal
    }

    pub(crate) fn is_too_slow(&self, now: Instant, timeout: Duration) -> bool {
        let state = self.0.borrow();
        let earned = Duration::from_secs(state.received / BODY_BYTES_PER_SECOND_MIN);
        state
            .waits_since
            .is_some_and(|since| now - since + state.waited.saturating_sub(earned) > timeout)
    }

    /// Since when it has been the instance's turn, to read or to answer.
    pub(crate) fn instances_turn_since(&self, now: Instant) -> Instant {
        let state = self.0.borrow();
        if state.waits_since.is_some() { now } else { state.progress }
    }
}

impl State {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Frame<Bytes>>, Refusal>> {
        let Some((body, _)) = &mut self.source else { return Poll::Ready(Ok(None)) };
        let now = Instant::now();
        let since = *self.waits_since.get_or_insert(now);
        let mut frame = ready!(Pin::new(&mut *body).poll_frame(cx))
            .transpose()
            .map_err(|_| Refusal::BadBody)?;
        (self.progress, self.waits_since, self.waited) = (now, None, self.waited + (now - since));
        if frame.is_none() || body.is_end_stream() {
            self.source = None;
        }
        if let Some(data) = frame.as_ref().and_then(Frame::data_ref) {
            self.received += data.len() as u64;
            match &mut self.kept {
                Some(kept) if self.received <= REPLAY_BYTES_MAX => kept.extend_from_slice(data),
                kept => *kept = None,
            }
        } else if let Some(trailers) = frame.as_mut().and_then(Frame::trailers_mut) {
            remove_hop_by_hop(trailers, names_origin);
            (self.kept, self.source) = (None, None);
        }
        Poll::Ready(if self.received > self.limit { Err(Refusal::LargeBody) } else { Ok(frame) })
    }
}

impl Body for Reader {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let Self { upload: Some(upload), attempt, position } = self.get_mut() else {
            return Poll::Ready(None);
        };
        let mut state = upload.0.borrow_mut();
        let next = if *attempt != state.attempt || state.refusal.is_some() {
            Err(Refusal::BadBody)
        } else if *position < state.received {
            state.kept.clone().map(|it| Some(Frame::data(it.into()))).ok_or(Refusal::BadBody)
        } else {
            ready!(state.poll_next(cx)).inspect_err(|it| state.refusal = Some(*it))
        };
        *position = state.received;
        Poll::Ready(next.map_err(|it| io::Error::other(it.word())).transpose())
    }

    fn is_end_stream(&self) -> bool {
        let state = self.upload.as_ref().map(|it| it.0.borrow());
        state.is_none_or(|it| {
            it.source.is_none() && it.received == self.position && it.refusal.is_none()
        })
    }

    fn size_hint(&self) -> SizeHint {
        let length = self.upload.as_ref().map_or(Some(0), Upload::length);
        length
            .map_or_else(SizeHint::new, |it| SizeHint::with_exact(it.saturating_sub(self.position)))
    }
}
