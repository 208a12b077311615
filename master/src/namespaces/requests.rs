//! Limits the open requests of each namespace's members. Streams of events and output share bounded places in all
//! roles, and members reach those only through a master.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use hyper::body::{Body, Frame, SizeHint};
use meros_access::Subject;
use meros_objects::Grant;
use meros_proto::caller::Caller;
use meros_runtime::sync::lock;

/// Half of the subscribers that the operator event stream takes.
const OPEN_REQUESTS_MAX: usize = 500;

/// By namespace, with one reference for each request.
#[derive(Default)]
pub(crate) struct OpenRequests(Mutex<HashMap<String, Arc<()>>>);

/// Counts a request until it is dropped.
#[derive(Default)]
pub(crate) struct Place(Vec<Arc<()>>);

/// A response's body with the place of its request.
pub(crate) struct Counted<B> {
    body: B,
    _place: Place,
}

impl OpenRequests {
    /// Counts a member's request in each of its namespaces. The error is for the member.
    pub(crate) fn enter(&self, member: &Caller) -> Result<Place, String> {
        let grants = Subject::of(member).map(|it| it.grants).unwrap_or_default();
        let names = grants.iter().filter_map(|it| Grant::parse(it).ok()?.namespace);
        let (mut all, mut place) = (lock(&self.0), Place::default());
        for name in std::collections::BTreeSet::from_iter(names) {
            let open = all.entry(name.to_owned()).or_default();
            if Arc::strong_count(open) > OPEN_REQUESTS_MAX {
                return Err(format!("The namespace {name} has {OPEN_REQUESTS_MAX} open requests"));
            }
            place.0.push(Arc::clone(open));
        }
        Ok(place)
    }
}

impl Place {
    pub(crate) fn until_end_of<B>(self, body: B) -> Counted<B> {
        Counted { body, _place: self }
    }
}

impl<B: Body + Unpin> Body for Counted<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
