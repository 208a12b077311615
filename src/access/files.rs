//! Reads the text of security settings. JSON may have comments and trailing commas; no setting may be empty.

use std::path::Path;

use meros_access::{Acls, Credentials, disabled_endpoints};
use meros_runtime::relaxed_json::{unambiguous, without_extensions};
use meros_runtime::text_file::value_or_file;
use tracing::warn;

const EMPTY: &str = "it is empty";
/// These files are reloaded while they change, and half of a file with ACLs may permit more than the whole.
const NO_YAML: &str = "write it as JSON: YAML isn't read for security settings, because it stays valid when it is cut off";

pub(super) fn acls(text: &str) -> Result<Acls, String> {
    let acls = Acls::parse(&json(text)?).map_err(|error| error.to_string())?;
    for warning in acls.warnings() {
        warn!("--acls: {warning}");
    }
    Ok(acls)
}

pub(super) fn credentials(text: &str) -> Result<Credentials, String> {
    // In the format with lines, `#` and `//` may be part of a secret.
    let plain = without_extensions(text).unwrap_or_else(|_| text.to_owned());
    let is_json = plain.trim_start().starts_with(['{', '[']) || text.trim_start().starts_with("/*");
    if matches!(plain.split_whitespace().next(), Some("credentials:" | "---")) {
        return Err(NO_YAML.to_owned());
    }
    let text = if is_json { json(text)? } else { text.to_owned() };
    let credentials = Credentials::parse(&text).map_err(|error| error.to_string())?;
    match credentials.is_empty() {
        true if !is_json => return Err(EMPTY.to_owned()),
        true => warn!("the list of credentials is empty, so nobody can authenticate"),
        false => {}
    }
    Ok(credentials)
}

/// The paths that `--firewall-rules` disables. `has_endpoint` knows those of the role.
pub(super) fn firewall(
    value: Option<&str>,
    has_endpoint: fn(&str) -> bool,
) -> Result<Vec<String>, String> {
    let Some(value) = value else { return Ok(Vec::new()) };
    let paths = value_or_file(value).and_then(|text| disabled_endpoints(&json(&text)?));
    let paths = paths.map_err(|why| format!("--firewall-rules: {why}"))?;
    if paths.is_empty() {
        warn!("--firewall-rules: no endpoint is disabled");
    }
    // No error: rules for Mesos name endpoints that don't exist here, and roles may share a file.
    for path in paths.iter().filter(|path| !has_endpoint(path)) {
        warn!("--firewall-rules: {path:?} is no endpoint of this role, so it disables nothing");
    }
    Ok(paths)
}

/// The key of executors' tokens: a file's bytes, the trimmed text of a `file://`, or the value itself.
pub(super) fn key(value: &str) -> Result<Vec<u8>, String> {
    let has_extension = value.rsplit_once('.').is_some_and(|(_, extension)| {
        (1..=6).contains(&extension.len()) && extension.bytes().all(|it| it.is_ascii_lowercase())
    });
    let key = if value.starts_with("file://") {
        value_or_file(value)?.trim().into()
    } else if value.starts_with(['/', '.', '~']) || has_extension || Path::new(value).is_file() {
        std::fs::read(value).map_err(|error| format!("read {value}: {error}"))?
    } else {
        warn!("--jwt-secret-key names no file, so its value itself is the key");
        value.into()
    };
    let is_empty = meros_runtime::text_file::decode(&key).is_ok_and(|it| it.trim().is_empty());
    if is_empty { Err("an empty key keeps nobody out".to_owned()) } else { Ok(key) }
}

fn json(text: &str) -> Result<String, String> {
    let plain = unambiguous(text)?;
    match plain.split_whitespace().next() {
        None => Err(EMPTY.to_owned()),
        Some(word) if word == "---" || word.ends_with(':') && !word.contains(['{', '[']) => {
            Err(NO_YAML.to_owned())
        }
        Some(_) => Ok(plain),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_may_have_comments_in_both_formats() {
        for text in [
            "// ours\n{\"credentials\": [{\"principal\": \"ann\", \"secret\": \"a#/*\"}, /* bob */],}",
            "/* ours */ {\"credentials\": [{\"principal\": \"ann\", \"secret\": \"a#/*\"}]}",
            "# ours\nann a#/*\n",
        ] {
            let read = credentials(text).expect(text);
            assert!(read.verify("ann", "a#/*"), "{text}");
            assert_eq!(format!("{read:?}"), r#"Credentials(["ann"])"#);
        }
    }

    #[test]
    fn yaml_is_refused_with_the_reason() {
        let refusal = Some(NO_YAML.to_owned());
        assert_eq!(acls("# ours\npermissive: false\n").err(), refusal);
        assert_eq!(credentials("credentials:\n- principal: ann\n  secret: a\n").err(), refusal);
        assert!(acls("{\"permissive\": false}").is_ok());
    }

    #[test]
    fn a_missing_or_blank_file_is_no_key() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let path = file.path().to_str().expect("it is text");
        for blank in ["", "\n", "\u{feff}\r\n"] {
            std::fs::write(path, blank).expect("it is ours");
            assert_eq!(key(path), Err("an empty key keeps nobody out".to_owned()), "{blank:?}");
        }
        assert!(key("missing.key").expect_err("no file").starts_with("read missing.key"));
        // Running executors have tokens that were signed with these.
        std::fs::write(path, "k\n").expect("it is ours");
        assert_eq!(key(path), Ok(b"k\n".to_vec()));
        assert_eq!(key(&format!("file://{path}")), Ok(b"k".to_vec()));
        assert_eq!(key("word"), Ok(b"word".to_vec()));
    }

    #[test]
    fn the_example_has_no_rule_without_effect() {
        let example = acls(include_str!("../../examples/security/acls.json")).expect("valid ACLs");
        assert_eq!(example.warnings(), [""; 0]);
    }
}
