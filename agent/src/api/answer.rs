//! An answer before it becomes bytes on a connection.

use std::convert::Infallible;

use bytes::Bytes;
use futures_util::StreamExt;
use http::header::CONTENT_ENCODING;
use http::{HeaderName, HeaderValue, StatusCode};
use meros_plugin_api::authz::Action;
use meros_proto::error_code::{ERROR_HEADER, ErrorCode};
use meros_runtime::files::Download;
use meros_runtime::http::{gzip, jsonp};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use warp::reply::{Reply, Response};

/// Smaller bodies aren't worth compressing (Mesos: 1024 bytes).
const GZIP_MIN: usize = 1024;

/// What a request is answered with.
#[derive(Debug)]
pub(crate) struct Answer {
    status: StatusCode,
    headers: Vec<(&'static str, String)>,
    body: Body,
}

#[derive(Debug)]
enum Body {
    Whole(Vec<u8>),
    File(Download),
    Events(mpsc::Receiver<Bytes>),
}

impl Answer {
    /// Words for people.
    pub(crate) fn text(status: StatusCode, text: impl Into<String>) -> Self {
        Self::of(status, "text/plain; charset=utf-8", text.into().into_bytes())
    }

    /// JSON; called `callback(...)` when the query asks for it, as browsers once needed it.
    pub(crate) fn json(value: &serde_json::Value, callback: Option<&str>) -> Self {
        let json = value.to_string().into_bytes();
        match callback.filter(|name| !name.is_empty()).map(|name| jsonp(name, &json)) {
            None => Self::of(StatusCode::OK, "application/json", json),
            Some(Some(script)) => Self::of(StatusCode::OK, "text/javascript", script),
            Some(None) => {
                Self::text(StatusCode::BAD_REQUEST, "'jsonp' must be the name of a function")
            }
        }
    }

    /// Bytes of a media type.
    pub(crate) fn of(status: StatusCode, media: &'static str, body: Vec<u8>) -> Self {
        let headers = vec![("content-type", media.to_owned())];
        Self { status, headers, body: Body::Whole(body) }
    }

    /// Nothing but a status.
    pub(crate) fn empty(status: StatusCode) -> Self {
        Self { status, headers: Vec::new(), body: Body::Whole(Vec::new()) }
    }

    /// A file, to be saved under its name.
    pub(crate) fn file(download: Download) -> Self {
        let headers = download.headers().to_vec();
        Self { status: StatusCode::OK, headers, body: Body::File(download) }
    }

    /// Records of a media type, each sent when it comes.
    pub(crate) fn events(media: &'static str, events: mpsc::Receiver<Bytes>) -> Self {
        let headers = vec![("content-type", media.to_owned())];
        Self { status: StatusCode::OK, headers, body: Body::Events(events) }
    }

    pub(super) fn status(&self) -> StatusCode {
        self.status
    }

    /// The same with one more header.
    pub(crate) fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    pub(super) fn with_code(mut self, code: Option<ErrorCode>) -> Self {
        self.headers.extend(code.map(|it| (ERROR_HEADER, it.name().to_owned())));
        self
    }

    /// As it goes over the connection; compressed where the caller takes that and it pays.
    pub(crate) fn into_response(self, takes_gzip: bool) -> Response {
        let mut compressed = false;
        let mut response = match self.body {
            Body::Whole(body) => {
                compressed = takes_gzip && body.len() >= GZIP_MIN;
                let body = if compressed { gzip(&body) } else { body.into() };
                Response::new(body.into())
            }
            Body::File(download) => warp::reply::stream(download.into_chunks()).into_response(),
            Body::Events(events) => {
                let events = ReceiverStream::new(events).map(Ok::<_, Infallible>);
                warp::reply::stream(events).into_response()
            }
        };
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        for (name, value) in self.headers {
            // A file's name may hold what a header can't.
            if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
                headers.insert(HeaderName::from_static(name), value);
            }
        }
        if compressed {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        response
    }
}

/// 403, with the right that the caller lacks for `what`.
pub(super) fn lacks(action: Action, what: &str) -> Answer {
    Answer::text(StatusCode::FORBIDDEN, meros_access::not_authorized(what, action))
}

/// 403, with what the caller may not do.
pub(super) fn forbidden(what: &str) -> Answer {
    Answer::text(StatusCode::FORBIDDEN, format!("Not authorized to {what}"))
}

pub(super) fn invalid(why: impl ToString) -> Answer {
    Answer::text(StatusCode::BAD_REQUEST, why.to_string())
}
