//! The ids of apps, pods and groups, and their paths in Marathon's API.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Resolves a relative id, with `.` and `..` in it, against its group.
pub fn absolute_id(group: &str, id: &str) -> String {
    let start = if id.starts_with('/') { "" } else { group };
    let mut segments = Vec::new();
    for segment in start.split('/').chain(id.split('/')) {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            other => segments.push(other),
        }
    }
    format!("/{}", segments.join("/"))
}

pub fn path_in(collection: &str, id: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.');
    format!("/v2/{collection}/{}", utf8_percent_encode(id.trim_start_matches('/'), ESCAPED))
}
