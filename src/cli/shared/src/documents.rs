//! Reads the JSON and YAML documents of files, folders and standard input.

use std::fmt;
use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use meros_compose::data::{self, Places};
use meros_draft::json::items;
use meros_runtime::text_file;
use serde_json::Value;

use crate::failure::Failure;
use crate::json_text;
use crate::output::warnings::warn;

/// A YAML file in a folder is meant for us if it has one of these keys.
const DEFINITION_KEYS: [&str; 9] =
    ["id", "app", "apps", "pods", "cmd", "args", "container", "containers", "task"];

/// The documents of one file.
#[derive(Debug)]
pub struct File {
    /// As messages name it.
    pub name: String,
    pub documents: Vec<(Value, Source)>,
}

/// Where a value comes from. It is shown as its file, for YAML with line and column.
#[derive(Debug, Clone)]
pub struct Source {
    pub file: Arc<str>,
    places: Option<Arc<Places>>,
    /// The value's path in its document.
    path: String,
}

/// Reads files, standard input for `-`, and the JSON and YAML files of folders.
///
/// # Errors
/// The first file that can't be read, or that is for another tool.
pub fn read(paths: &[PathBuf]) -> Result<Vec<File>, Failure> {
    let mut files = Vec::new();
    for path in paths {
        if path != "-" && path.is_dir() {
            files.extend(read_folder(path)?);
            continue;
        }
        let file = read_file(path)?;
        file.documents.iter().try_for_each(|(value, _)| refuse_foreign(&file.name, value))?;
        files.push(file);
    }
    Ok(files)
}

impl Source {
    /// Of a document without lines.
    pub fn named(file: &str) -> Self {
        Self { file: file.into(), places: None, path: String::new() }
    }

    /// That of the value at `path` in this one, such as `/apps(0)`.
    pub fn at(&self, path: &str) -> Self {
        Self { path: format!("{}{path}", self.path), ..self.clone() }
    }

    pub fn failure(&self, why: impl fmt::Display) -> Failure {
        Failure::new(format!("{self}: {why}"))
    }

    /// Names the field at `path` of the definition `id`.
    pub fn field(&self, id: &str, path: &str) -> String {
        format!("{}: {id}: {path}", self.at(path))
    }

    /// Gives amounts and times with units, such as `512m`, the form that the APIs take.
    pub fn resolve_units(&self, id: &str, definition: &mut Value) -> Result<(), Failure> {
        meros_draft::fields::resolve_units(definition)
            .map_err(|(path, why)| Failure::new(format!("{}: {why}", self.field(id, &path))))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.places.as_ref().map(|places| places.of(&self.path)) {
            Some((line, column)) => write!(f, "{}:{line}:{column}", self.file),
            None => f.write_str(&self.file),
        }
    }
}

impl File {
    /// Folders often have YAML for other tools too.
    pub fn is_for_us(&self, path: &Path) -> bool {
        !is_yaml(path) || self.documents.iter().any(|it| defines(&it.0))
    }
}

fn read_folder(folder: &Path) -> Result<Vec<File>, Failure> {
    let mut files = Vec::new();
    for path in entries(folder)?.into_iter().filter(|path| is_data_name(path)) {
        // Their tags can't be read as data.
        let file = if is_compose_name(&path) { None } else { Some(read_file(&path)?) };
        match file.filter(|it| it.is_for_us(&path)) {
            Some(file) => files.push(file),
            None => warn(&format!("{}: is skipped: it has no app, pod or job", path.display())),
        }
    }
    if files.is_empty() { Err(empty_folder(folder)) } else { Ok(files) }
}

/// Sorted by name.
pub fn entries(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let unreadable = |error| Failure::new(format!("read {}: {error}", folder.display()));
    let entries = fs::read_dir(folder).map_err(unreadable)?.map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<std::io::Result<Vec<_>>>().map_err(unreadable)?;
    paths.sort();
    Ok(paths)
}

pub fn empty_folder(folder: &Path) -> Failure {
    Failure::new(format!(
        "{} holds no .json file, and no .yaml file with definitions",
        folder.display()
    ))
}

pub fn is_data_name(path: &Path) -> bool {
    is_yaml(path) || has_extension(path, "json")
}

pub fn is_compose_name(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    is_yaml(path) && name.trim_start_matches("docker-").starts_with("compose.")
}

fn defines(value: &Value) -> bool {
    DEFINITION_KEYS.iter().any(|key| value.get(key).is_some())
        || items(value).chain(items(&value["groups"])).any(defines)
        || value["spec"]["id"].is_string()
}

fn refuse_foreign(file: &str, value: &Value) -> Result<(), Failure> {
    if value["services"].is_object() && !defines(value) {
        return Err(compose_file(file));
    }
    if value["apiVersion"].is_string() && value["kind"].is_string() && !defines(value) {
        return Err(Failure::new(format!("{file} is for Kubernetes"))
            .hint("`meros app init` and `meros job init` write a file to start from"));
    }
    Ok(())
}

fn compose_file(file: &str) -> Failure {
    let argument = if file == STANDARD_INPUT { "-" } else { file };
    Failure::new(format!("{file} is a Compose file"))
        .hint(format!("`meros compose -f {argument} up` runs it"))
}

const STANDARD_INPUT: &str = "standard input";

pub fn read_file(path: &Path) -> Result<File, Failure> {
    let mut bytes = Vec::new();
    let (name, read) = match path == "-" {
        true => (STANDARD_INPUT.to_owned(), std::io::stdin().read_to_end(&mut bytes)),
        false => {
            let read = fs::File::open(path).and_then(|mut file| file.read_to_end(&mut bytes));
            (path.display().to_string(), read)
        }
    };
    let whole = Source::named(&name);
    read.map_err(|error| whole.failure(error))?;
    let text = text_file::decode(&bytes).map_err(|error| whole.failure(error))?;
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    // YAML would take many a mistake in JSON for text, so it is tried only where it may be meant.
    if json_text::begins_like_json(&text) {
        match json_text::parse(&text) {
            Ok(values) => {
                json_text::repeated_keys(&text).for_each(|it| warn(&format!("{name}: {it}")));
                let documents = values.into_iter().map(|value| (value, whole.clone())).collect();
                return Ok(File { name, documents });
            }
            Err(_) if is_yaml(path) || text.lines().any(|line| line.trim_end() == "---") => {}
            Err(error) => return Err(whole.failure(error)),
        }
    }
    let documents = data::parse(&name, &text).map_err(|why| {
        let has_services = text.lines().any(|line| line.starts_with("services:"));
        if has_services { compose_file(&name) } else { Failure::new(why) }
    })?;
    let documents = documents.into_iter().map(|data::Document { value, places }| {
        (value, Source { places: Some(Arc::new(places)), ..whole.clone() })
    });
    Ok(File { name, documents: documents.collect() })
}

fn is_yaml(path: &Path) -> bool {
    has_extension(path, "yaml") || has_extension(path, "yml")
}

fn has_extension(path: &Path, wanted: &str) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case(wanted))
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::json;

    use super::*;
    use crate::output::format::Format;

    fn values(name: &str, bytes: &[u8]) -> Result<Vec<Value>, String> {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join(name);
        fs::write(&path, bytes).expect("it is written");
        let files = read(&[path]).map_err(|failure| failure.to_string())?;
        Ok(files.into_iter().flat_map(|file| file.documents).map(|(value, _)| value).collect())
    }

    #[test]
    fn both_formats_are_read_in_every_encoding_that_editors_write() {
        let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(unit).collect()
        };
        for text in ["{\"id\": \"/wéb\",\r\n \"cpus\": 1}\r\n", "id: /wéb\r\ncpus: 1\r\n"] {
            let marked = format!("\u{feff}{text}");
            for bytes in [
                text.as_bytes().to_vec(),
                marked.as_bytes().to_vec(),
                utf16(&marked, u16::to_le_bytes),
                utf16(&marked, u16::to_be_bytes),
                utf16(text, u16::to_le_bytes),
                utf16(text, u16::to_be_bytes),
            ] {
                let wanted = vec![json!({"id": "/wéb", "cpus": 1})];
                assert_eq!(values("a", &bytes), Ok(wanted), "{bytes:?}");
            }
        }
    }

    #[test]
    fn the_content_decides_between_the_formats() {
        for (name, text) in [
            ("a", "# it's\ncmd: ls /*\n"),
            ("a.json", "---\ncmd: ls /*\n...\n---\n"),
            ("a.yaml", "{cmd: ls /*}"),
            ("a.yaml", "// JSON\n{\"cmd\": \"ls /*\",}"),
            ("a", "{\"cmd\": \"ls /*\"}\n---\n"),
        ] {
            assert_eq!(values(name, text.as_bytes()), Ok(vec![json!({"cmd": "ls /*"})]), "{text}");
        }
    }

    #[test]
    fn what_cannot_be_read_is_named() {
        for (text, says) in [
            (&b"{\"cmd\": tru}"[..], "expected ident at line 1, column 12"),
            (b"id: a\n  cmd: b", "a:2:6: not valid YAML"),
            (b"{\n\"a\": \"\xFF\"}", "line 2 is not UTF-8"),
            (b"\xFF\xFE{", "not valid UTF-16"),
            (b"services:\n  web: {image: nginx}", "is a Compose file"),
            (b"services:\n  web: {ports: !reset []}", "is a Compose file"),
            (b"apiVersion: v1\nkind: Pod\nspec: {containers: []}", "is for Kubernetes"),
        ] {
            let error = values("a", text).expect_err(says);
            assert!(error.contains(says), "{says:?} is not in {error:?}");
        }
    }

    #[test]
    fn what_is_printed_as_yaml_is_read_back_the_same() {
        #[derive(Parser)]
        struct Line {
            #[command(flatten)]
            format: Format,
        }
        let long = "a very long line  with: two spaces ".repeat(9);
        let texts = [
            "",
            " ",
            "1",
            "1.10",
            "1e3",
            "+1",
            ".5",
            "010",
            "True",
            "null",
            "~",
            "no",
            "<<",
            "- a",
            "a: b",
            "a #b",
            "'",
            "\"\\",
            " a\nb\n\n",
            "a\n",
            "\n",
            "a\r\nb",
            "\t",
            "*a",
            "!a",
            "{a}",
            "---",
            "a\n---\nb",
            "\u{1b}\u{85}\u{a0}\u{2028}é",
            &long,
        ];
        let pairs = Value::from_iter(texts.map(|text| (text, text)));
        let value = json!({"a": texts[..], "env": pairs, "b": [0.1, 1e21, -3, null, true, {}, []]});
        let printed = Line::parse_from(["x", "-o", "yaml"]).format.compact(&value);
        assert_eq!(values("a", printed.as_bytes()), Ok(vec![value]), "{printed}");
    }
}
