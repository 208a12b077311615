//! What a URI asks for, by Mesos's rules.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT;
use meros_agent_base::sandbox::paths::within;
use meros_proto::v1::command_info::Uri;
use meros_runtime::http::percent_decoded;
use percent_encoding::percent_decode_str;

use super::archive::Archive;

/// One thing to fetch.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Item {
    pub(super) source: Source,
    /// Where it goes, below the sandbox.
    pub(super) name: PathBuf,
    pub(super) then: Then,
    /// It may come from the cache, and be kept there.
    pub(super) cache: bool,
}

/// Where it is.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Source {
    Http(String),
    /// A file of this host.
    File(PathBuf),
    /// The content of a `data:` URI.
    Data(Vec<u8>),
}

/// What is done with it in the sandbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Then {
    Nothing,
    MakeExecutable,
    /// If it is an archive.
    Extract,
}

impl Item {
    /// `home` is where relative paths begin (Mesos `--frameworks_home`).
    ///
    /// # Errors
    /// What is wrong with it, for the framework.
    pub(super) fn of(uri: &Uri, home: Option<&Path>) -> Result<Self, String> {
        let value = uri.value().trim();
        if value.is_empty() {
            return Err("the URI is empty".to_owned());
        }
        if value.contains(['\\', '\'', '\0']) {
            return Err("the URI has a character that it must not have".to_owned());
        }
        let is_data = data_part(value).is_some();
        let name = match uri.output_file.as_deref() {
            None if is_data => return Err("a data: URI needs an output file".to_owned()),
            None => within(&file_name(value)?).filter(|name| name.components().count() == 1),
            Some(output) => within(output),
        };
        Ok(Self {
            source: source(value, home)?,
            name: name.ok_or("URI output file must be within the sandbox directory")?,
            then: match (uri.executable(), uri.extract()) {
                (true, _) => Then::MakeExecutable,
                (false, true) => Then::Extract,
                (false, false) => Then::Nothing,
            },
            cache: uri.cache() && !is_data,
        })
    }
}

/// The URI for logs and messages: without the content of a `data:` URI.
pub(super) fn shown(uri: &Uri) -> &str {
    if is_inline(uri) { "data:..." } else { uri.value() }
}

/// Whether the URI holds the file itself. Writing that out isn't worth a line in the task's output.
pub(super) fn is_inline(uri: &Uri) -> bool {
    data_part(uri.value().trim()).is_some()
}

fn data_part(value: &str) -> Option<&str> {
    let (scheme, rest) = value.split_once(':')?;
    scheme.eq_ignore_ascii_case("data").then_some(rest)
}

/// Decodes `[MEDIA_TYPE][;base64],DATA` (RFC 2397).
fn decode_data(text: &str) -> Result<Vec<u8>, String> {
    let (kind, data) = text.split_once(',').ok_or("a data: URI needs a comma before its data")?;
    let bytes = Vec::from_iter(percent_decode_str(data));
    match kind.to_ascii_lowercase().ends_with(";base64") {
        true => STANDARD_PAD_INDIFFERENT
            .decode(bytes)
            .map_err(|error| format!("the data is not base64: {error}")),
        false => Ok(bytes),
    }
}

/// The name of the fetched file. Of a web address that is the decoded end of its path. The query
/// counts, as in Mesos, only if the path has no name, or if only the query names an archive.
fn file_name(value: &str) -> Result<String, String> {
    let with_query = base_name(value).map(str::to_owned);
    if !matches!(source(value, None), Ok(Source::Http(_))) {
        return with_query;
    }
    let address = percent_decoded(value.split(['?', '#']).next().unwrap_or(value));
    let is_archive = |name: &str| Archive::named(Path::new(name)).is_some();
    match base_name(&address) {
        Ok(name) if is_archive(name) || !with_query.as_deref().is_ok_and(is_archive) => {
            Ok(name.to_owned())
        }
        _ => with_query,
    }
}

/// All behind the last slash, a query too.
fn base_name(value: &str) -> Result<&str, String> {
    let path = match value.split_once("://") {
        None => value,
        Some((_, rest)) => rest.split_once('/').map_or("", |(_, path)| path),
    };
    match path.rsplit('/').next() {
        None | Some("") => Err("Malformed URI (missing path)".to_owned()),
        Some(name) => Ok(name),
    }
}

fn source(value: &str, home: Option<&Path>) -> Result<Source, String> {
    if let Some(data) = data_part(value) {
        return decode_data(data).map(Source::Data);
    }
    let Some((scheme, rest)) = value.split_once("://") else {
        let path = Path::new(value);
        return match home {
            _ if path.is_absolute() => Ok(Source::File(path.to_owned())),
            Some(home) => Ok(Source::File(home.join(path))),
            None => Err("a relative path needs an agent with --frameworks-home".to_owned()),
        };
    };
    match scheme.to_ascii_lowercase().as_str() {
        "http" | "https" => Ok(Source::Http(value.to_owned())),
        "file" => match rest.strip_prefix("localhost").unwrap_or(rest) {
            path if path.starts_with('/') => Ok(Source::File(path.into())),
            _ => Err("File URI only supports absolute paths".to_owned()),
        },
        other => {
            Err(format!("this agent fetches http, https and files, and nothing from {other}://"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uri(value: &str) -> Uri {
        Uri { value: Some(value.to_owned()), ..Uri::default() }
    }

    fn file(path: &str) -> Source {
        Source::File(path.into())
    }

    #[test]
    fn a_uri_says_where_something_is_and_what_it_is_called() {
        let http = |url: &str| Source::Http(url.to_owned());
        for (value, source, name) in [
            ("http://h/a/b.tgz", http("http://h/a/b.tgz"), "b.tgz"),
            ("https://h/b?x=1", http("https://h/b?x=1"), "b"),
            ("https://h/a.tgz?C=A/s3&S=0", http("https://h/a.tgz?C=A/s3&S=0"), "a.tgz"),
            ("http://h/..%2Fa%20b#c", http("http://h/..%2Fa%20b#c"), "a b"),
            ("http://h/get?f=a.zip", http("http://h/get?f=a.zip"), "get?f=a.zip"),
            ("file:///a/b", file("/a/b"), "b"),
            ("file://localhost/a/b", file("/a/b"), "b"),
            (" /a/b ", file("/a/b"), "b"),
            ("a/b", file("/home/a/b"), "b"),
        ] {
            let item = Item::of(&uri(value), Some(Path::new("/home"))).expect(value);
            assert_eq!((item.source, item.name), (source, name.into()), "{value}");
        }
    }

    #[test]
    fn what_can_not_be_fetched_is_refused_with_the_reason() {
        for (value, output, why) in [
            ("", None, "the URI is empty"),
            ("http://h", None, "Malformed URI (missing path)"),
            ("http://h/a/", None, "Malformed URI (missing path)"),
            ("http://h/it's", None, "the URI has a character"),
            ("http://h/..", None, "URI output file must be within the sandbox"),
            ("http://h/a", Some("../a"), "URI output file must be within the sandbox"),
            ("http://h/a", Some("/a"), "URI output file must be within the sandbox"),
            ("file://a/b", None, "File URI only supports absolute paths"),
            ("a/b", None, "a relative path needs"),
            ("data:,a", None, "a data: URI needs an output file"),
            ("data:a", Some("a"), "a data: URI needs a comma"),
            ("data:;base64,!", Some("a"), "the data is not base64"),
            ("hdfs://h/a", None, "this agent fetches http, https and files, and nothing from hdfs"),
        ] {
            let asked = Uri { output_file: output.map(str::to_owned), ..uri(value) };
            let error = Item::of(&asked, None).expect_err(value);
            assert!(error.starts_with(why), "{value}: {error}");
        }
    }

    #[test]
    fn a_data_uri_is_decoded_but_neither_cached_nor_logged() {
        for (value, content) in [
            ("data:,a%20b,http://c", &b"a b,http://c"[..]),
            ("DATA:text/plain;charset=utf-8;base64,aGk=", b"hi"),
            ("data:;base64,/wA", b"\xff\0"),
            ("data:;base64,", b""),
        ] {
            let asked = Uri { output_file: Some("a".into()), cache: Some(true), ..uri(value) };
            let item = Item::of(&asked, None).expect(value);
            assert_eq!((item.source, item.cache), (Source::Data(content.to_vec()), false));
            assert_eq!(shown(&asked), "data:...");
        }
    }

    #[test]
    fn what_is_to_be_executed_is_not_unpacked() {
        for (executable, extract, then) in [
            (None, None, Then::Extract),
            (Some(true), Some(true), Then::MakeExecutable),
            (None, Some(false), Then::Nothing),
        ] {
            let asked = Uri { executable, extract, ..uri("/a.tar") };
            assert_eq!(Item::of(&asked, None).expect("valid").then, then);
        }
    }
}
