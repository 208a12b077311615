//! A request as handlers see it, and the answer that they give.

use std::fmt::Display;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::{Buf, Bytes};
use futures_util::Stream;
use http::header::{ACCEPT, CONTENT_TYPE, HOST, LOCATION};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use meros_proto::caller::Caller;
use meros_proto::error_code::ERROR_HEADER;
use meros_runtime::http::{self as shell_http, BodyError, Query, percent_decoded};
use meros_runtime::spawn::spawn_blocking;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::errors::ApiError;
use crate::json::{self, ParseError};

/// The longest body that is read: far beyond any app, far below what would hurt.
const BODY_BYTES_MAX: usize = 16 << 20;

/// A request with its body.
#[derive(Debug, Clone)]
pub struct Request {
    /// The method; HEAD is told apart only when the answer is sent.
    pub method: Method,
    /// The path and the query as they came, for events.
    pub uri: String,
    /// The decoded segments of the path, without empty ones.
    pub segments: Vec<String>,
    /// The parameters.
    pub query: Query,
    /// The headers.
    pub headers: HeaderMap,
    /// Who asks.
    pub caller: Caller,
    /// The body.
    pub body: Bytes,
    /// For the headers of the response, also if that is an error.
    pub warnings: Arc<OnceLock<Vec<String>>>,
}

impl Request {
    /// Puts a request together.
    pub fn new(
        method: Method,
        path: &str,
        raw_query: &str,
        headers: HeaderMap,
        caller: Caller,
        body: Bytes,
    ) -> Self {
        // Some clients encode the slashes within an id: they count as slashes.
        let decoded = percent_decoded(path);
        let segments = decoded.split('/').filter(|segment| !segment.is_empty());
        Self {
            method,
            uri: path.to_owned(),
            segments: segments.map(str::to_owned).collect(),
            query: Query::parse(raw_query),
            headers,
            caller,
            body,
            warnings: Arc::default(),
        }
    }

    /// The body as JSON.
    ///
    /// # Errors
    /// As [`Self::json_within`].
    pub fn json(&self) -> Result<serde_json::Value, ApiError> {
        self.json_within(json::values_max(self.body.len()))
    }

    /// The fields of the body that `T` has, such as an id to authorize. Allocates nothing for the
    /// others. `None`: the body doesn't fit, which its reader will report.
    pub fn peek<T: DeserializeOwned>(&self) -> Option<T> {
        self.json_within(json::values_max(self.body.len())).ok()
    }

    /// The body as JSON with a limited number of values.
    ///
    /// # Errors
    /// 400 "Invalid JSON" with the parser's text; 413 when it has more values.
    pub fn json_within<T: DeserializeOwned>(&self, values_max: usize) -> Result<T, ApiError> {
        let not_json = |error: &dyn Display| ApiError::NotJson(error.to_string());
        let text =
            meros_runtime::text_file::decode(&self.body).map_err(|error| not_json(&error))?;
        json::parse(&text, values_max).map_err(|error| match error {
            ParseError::Invalid(error) => not_json(&error),
            error => ApiError::too_large(format!("The request body has {error}.")),
        })
    }

    /// Whether the client names `media_type` among those it takes.
    pub fn accepts(&self, media_type: &str) -> bool {
        self.accepted().any(|accepted| accepted.eq_ignore_ascii_case(media_type))
    }

    /// The media types that the client takes, without their parameters.
    pub fn accepted(&self) -> impl Iterator<Item = &str> {
        let values = self.headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
        values
            .flat_map(|value| value.split(','))
            .map(|item| item.split(';').next().unwrap_or(item).trim())
    }

    /// The address of the client, as text without a port.
    pub fn client_ip(&self) -> String {
        self.caller.peer.map(|peer| peer.ip().to_string()).unwrap_or_default()
    }
}

/// Reads a body up to [`BODY_BYTES_MAX`].
///
/// # Errors
/// 413 when it is longer, 503 when too many large ones are being read, 400 when it breaks off.
pub(crate) async fn read_body<B: Buf, E: Display>(
    headers: &HeaderMap,
    body: impl Stream<Item = Result<B, E>>,
) -> Result<Bytes, ApiError> {
    shell_http::read_body(headers, body, BODY_BYTES_MAX).await.map_err(|error| match error {
        BodyError::TooLarge(max) => {
            ApiError::too_large(format!("The request body is longer than {max} bytes."))
        }
        BodyError::Busy => ApiError::overloaded(),
        BodyError::Broken(why) => ApiError::bad_request(why),
    })
}

/// The frames of an event stream, until the server ends it.
pub type Frames = Pin<Box<dyn Stream<Item = Bytes> + Send + Sync>>;

/// The body of a response.
pub enum Body {
    /// All of it is there.
    Whole(Bytes),
    /// It goes on; never compressed.
    Frames(Frames),
}

/// A response without the common headers.
pub struct Reply {
    /// The status.
    pub status: StatusCode,
    /// Headers of its own.
    pub headers: HeaderMap,
    /// The body.
    pub body: Body,
}

impl Reply {
    /// A JSON body.
    pub fn json(status: StatusCode, body: &impl Serialize) -> Self {
        let body = serde_json::to_vec(body).expect("views hold no map whose keys aren't strings");
        Self::typed(status, "application/json", body)
    }

    /// 200 with a JSON body.
    pub fn ok(body: &impl Serialize) -> Self {
        Self::json(StatusCode::OK, body)
    }

    /// A body of another type.
    pub fn typed(status: StatusCode, media_type: &'static str, body: impl Into<Bytes>) -> Self {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
        Self { status, headers, body: Body::Whole(body.into()) }
    }

    /// No body.
    pub fn empty(status: StatusCode) -> Self {
        Self { status, headers: HeaderMap::new(), body: Body::Whole(Bytes::new()) }
    }

    /// 200 with an event stream.
    pub fn frames(frames: Frames) -> Self {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream;charset=UTF-8"));
        Self { status: StatusCode::OK, headers, body: Body::Frames(frames) }
    }

    /// Adds a header; a value that can't stand in one is left out.
    #[must_use]
    pub fn with_header(mut self, name: HeaderName, value: &str) -> Self {
        if let Ok(value) = HeaderValue::from_str(value) {
            self.headers.append(name, value);
        }
        self
    }

    /// Adds `Location`: the bare id under the address that the client used, as Marathon has it.
    #[must_use]
    pub fn with_location(self, request: &Request, id: &str) -> Self {
        match request.headers.get(HOST).and_then(|host| host.to_str().ok()) {
            Some(host) => self.with_header(LOCATION, &format!("http://{host}{id}")),
            None => self.with_header(LOCATION, id),
        }
    }
}

impl From<ApiError> for Reply {
    fn from(error: ApiError) -> Self {
        let reply = Self::json(error.status(), &error.body());
        match error.code() {
            Some(code) => reply.with_header(HeaderName::from_static(ERROR_HEADER), code.name()),
            None => reply,
        }
    }
}

/// Renders what may be large on a thread that may take its time.
///
/// # Errors
/// As `render`.
pub async fn render(
    render: impl FnOnce() -> Result<Reply, ApiError> + Send + 'static,
) -> Result<Reply, ApiError> {
    match spawn_blocking(render).await {
        Ok(reply) => reply,
        Err(error) => Err(ApiError::Message(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())),
    }
}
