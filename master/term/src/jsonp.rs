//! Answers with JSON in the form that a request asks for.

use bytes::Bytes;
use http::{HeaderValue, StatusCode};
use meros_runtime::http::{accepts_gzip, jsonp};
use warp::reply::Response;

use crate::request::Request;
use crate::respond::{self, Rendered};

/// JSON, or JSONP if the query has a callback.
pub fn json(request: &Request, text: Vec<u8>) -> Response {
    match request.query.filled("jsonp") {
        Some(callback) => script(callback, &text),
        None => Rendered::json(text, accepts_gzip(&request.headers)).into_response(),
    }
}

pub fn script(callback: &str, json: &[u8]) -> Response {
    match jsonp(callback, json) {
        Some(script) => {
            let response = respond::body("text/javascript", Bytes::from(script));
            let sniffed = http::header::X_CONTENT_TYPE_OPTIONS;
            respond::with_header(response, sniffed, HeaderValue::from_static("nosniff"))
        }
        None => respond::text(StatusCode::BAD_REQUEST, "'jsonp' must be the name of a function"),
    }
}
