//! Rules for source files.

use std::fs;
use std::path::{Path, PathBuf};

/// The folder and the name of each crate that `ARCHITECTURE.md` calls pure.
pub(crate) fn pure_crates() -> Vec<(String, String)> {
    let page = text(&Path::new(env!("CARGO_MANIFEST_DIR")).join("ARCHITECTURE.md"));
    let pure = Vec::from_iter(page.lines().filter_map(|row| {
        let (folder, contents) = row.strip_prefix("| `")?.split_once("/` |")?;
        contents.contains(" pure").then(|| (folder.to_owned(), package_name(folder)))
    }));
    assert!(pure.len() >= 18, "the table of crates was not read: {pure:?}");
    pure
}

fn package_name(folder: &str) -> String {
    let manifest = text(&Path::new(env!("CARGO_MANIFEST_DIR")).join(folder).join("Cargo.toml"));
    let name = manifest.lines().find_map(|line| line.strip_prefix("name = "));
    name.expect("a package's name").trim_matches('"').to_owned()
}

/// All Rust files below a directory of the project, without build output.
pub(crate) fn rust_files(below: &str) -> Vec<PathBuf> {
    fn walk(dir: &Path, files: &mut Vec<PathBuf>) {
        for entry in fs::read_dir(dir).expect("a readable folder") {
            let path = entry.expect("a readable entry").path();
            if path.is_dir() && path.file_name().is_some_and(|name| name != "target") {
                walk(&path, files);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                files.push(path);
            }
        }
    }
    let mut files = Vec::new();
    walk(&Path::new(env!("CARGO_MANIFEST_DIR")).join(below), &mut files);
    assert!(!files.is_empty(), "{below} holds no source");
    files
}

pub(crate) fn text(path: &Path) -> String {
    fs::read_to_string(path).expect("readable UTF-8")
}

#[test]
fn cores_use_no_clock_thread_file_or_socket() {
    let worldly = [
        "Instant::now",
        "SystemTime",
        "std::fs",
        "std::net::Tcp",
        "std::thread",
        "rand::rng(",
        "std::env",
        "tokio",
    ];
    for (core, _) in pure_crates() {
        let rules = format!("{core}/clippy.toml");
        assert!(Path::new(env!("CARGO_MANIFEST_DIR")).join(&rules).exists(), "{rules} is missing");
        for file in rust_files(&format!("{core}/src")) {
            for (number, line) in text(&file).lines().enumerate() {
                let code = line.split("//").next().unwrap_or_default();
                for word in worldly {
                    assert!(!code.contains(word), "{}:{}: {word}", file.display(), number + 1);
                }
            }
        }
    }
}

#[test]
fn unsafe_code_is_only_in_the_launcher_and_the_isolators() {
    for file in rust_files("") {
        let path = file.to_string_lossy().into_owned();
        let allowed = [
            "agent/launcher/",
            "agent/containers/src/launcher/",
            "agent/containers/src/containerizer/isolators/",
            "tests/house/",
        ]
        .iter()
        .any(|place| path.contains(place));
        let has = text(&file).lines().any(|line| line.trim_start().contains("unsafe {"));
        assert!(allowed || !has, "{path} has an unsafe block");
    }
}

#[test]
fn no_source_file_is_too_long() {
    const LINES_MAX: usize = 800;
    for file in rust_files("") {
        let lines = text(&file).lines().count();
        assert!(lines <= LINES_MAX, "{} has {lines} lines: cut it", file.display());
    }
}

/// Our own errors have types and codes, and texts that are part of a format are in `proto/src/phrase.rs`.
#[test]
fn no_code_looks_for_a_sentence() {
    const SEARCHES: [&str; 6] =
        ["contains(", "starts_with(", "ends_with(", "strip_prefix(", "split_once(", ".find("];
    const EXEMPT: [&str; 14] = [
        // They read what other programs and libraries print.
        "agent/containers/src/containerizer/launcher_events.rs",
        "agent/containers/src/task_commands/exec.rs",
        "agent/images/src/credentials/helper.rs",
        "master/gateway/src/acme/lego.rs",
        "plugins/docker/",
        "plugins/restic/",
        "src/cli/shared/src/json_text.rs",
        "src/cli/shared/src/registry_auth.rs",
        "src/doctor/",
        // They have hints for Marathon's own messages.
        "marathon/src/api/hints.rs",
        "src/cli/shared/src/failure.rs",
        // They recognize releases that have no codes.
        "src/cli/shared/src/client/api.rs",
        "src/cli/shared/src/client/session.rs",
        "tests",
    ];
    let has_words = |literal: &str| {
        let is_word = |it: &&str| it.len() > 1 && it.chars().skip(1).all(char::is_lowercase);
        literal.split(' ').filter(is_word).count() > 1
    };
    for file in rust_files("") {
        let path = file.strip_prefix(env!("CARGO_MANIFEST_DIR")).expect("a file of the project");
        let (path, source) = (path.to_string_lossy(), text(&file));
        let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        for search in SEARCHES.iter().filter(|_| !EXEMPT.iter().any(|it| path.contains(it))) {
            for rest in product.split(search).skip(1) {
                let quoted = rest.trim_start_matches('b').strip_prefix('"');
                let literal = quoted.and_then(|it| it.split('"').next()).unwrap_or_default();
                assert!(!has_words(literal), "{path} looks for {literal:?}");
            }
        }
    }
}

/// New features are components with private fields.
#[test]
fn marathon_gains_no_methods() {
    const METHODS_MAX: usize = 425;
    let mut count = 0;
    for source in rust_files("marathon/core/src").iter().map(|file| text(file)) {
        for block in source.split("\nimpl Marathon {").skip(1) {
            let lines = block.lines().take_while(|line| *line != "}");
            let items = lines.filter(|it| it.starts_with("    pub") || it.starts_with("    fn "));
            count += items.filter(|it| it.contains(" fn ")).count();
        }
    }
    assert!((1..=METHODS_MAX).contains(&count), "Marathon has {count} methods");
}
