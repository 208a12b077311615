//! `fetch`, and its older form `uris`: read and shown.

use meros_marathon_core::apps::Fetch;
use meros_service::json::{At, Faults, boolean, nonempty_text, text};
use serde::Serialize;

/// The longest URI that Marathon takes, in characters.
const LENGTH_MAX: usize = 1_024;
/// The same for a `data:` URI, which Marathon doesn't have: 1 MiB in base64, and its media type.
const DATA_LENGTH_MAX: usize = 1_400_000;

/// What `uris` has unpacked, by the ending of its path.
const ARCHIVES: [&str; 9] =
    [".tar", ".tar.gz", ".tar.bz2", ".tar.xz", ".gz", ".tgz", ".tbz2", ".txz", ".zip"];

/// A URI alone becomes a whole entry.
pub(crate) const FETCH_COST: usize = 600;

/// Reads one of `fetch`; what is absent takes its default.
pub(crate) fn fetch(at: At<'_>) -> Option<Fetch> {
    let fields = at.fields()?;
    at.costs(FETCH_COST);
    Some(Fetch {
        uri: fields.required("uri", uri)?,
        extract: fields.optional("extract", boolean).unwrap_or(true),
        executable: fields.optional("executable", boolean).unwrap_or(false),
        cache: fields.optional("cache", boolean).unwrap_or(false),
        dest_path: fields.optional("destPath", text),
    })
}

fn uri(at: At<'_>) -> Option<String> {
    let uri = nonempty_text(at.clone())?;
    let most = if uri.starts_with("data:") { DATA_LENGTH_MAX } else { LENGTH_MAX };
    if uri.chars().count() > most { at.fault("error.maxLength") } else { Some(uri) }
}

/// What one of `uris` asks for.
pub(crate) fn of_uri(uri: String) -> Fetch {
    let path = uri.split(['?', '#']).next().unwrap_or_default();
    let extract = ARCHIVES.iter().any(|ending| path.ends_with(ending));
    Fetch { extract, executable: false, cache: false, dest_path: None, uri }
}

/// Notes those that are no URIs.
pub(crate) fn validate(fetch: &[Fetch], faults: &mut Faults) {
    for (index, fetch) in fetch.iter().enumerate() {
        if !is_uri(&fetch.uri) {
            faults.add(&format!("/fetch({index})/uri"), "URI has invalid syntax.");
        }
    }
}

/// Whether a text has only what a URI may have (RFC 2396, with other letters than ASCII's, as Java reads
/// it).
fn is_uri(text: &str) -> bool {
    let hex = |at: usize| text.as_bytes().get(at).is_some_and(u8::is_ascii_hexdigit);
    text.char_indices().all(|(at, c)| match c {
        '%' => hex(at + 1) && hex(at + 2),
        '"' | '<' | '>' | '\\' | '^' | '`' | '{' | '|' | '}' => false,
        c => !c.is_control() && !c.is_whitespace(),
    })
}

/// One of `fetch` as it is shown.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct FetchView<'a> {
    uri: &'a str,
    extract: bool,
    executable: bool,
    cache: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    dest_path: Option<&'a str>,
}

impl<'a> FetchView<'a> {
    /// Shows one.
    pub(crate) fn new(fetch: &'a Fetch) -> Self {
        Self {
            uri: &fetch.uri,
            extract: fetch.extract,
            executable: fetch.executable,
            cache: fetch.cache,
            dest_path: fetch.dest_path.as_deref(),
        }
    }
}
