//! Import cycles between the top-level modules of a shell.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::sources::{pure_crates, rust_files, text};

const CYCLE_MAX: usize = 3;

/// Crates that have a larger cycle, and its size. Add none. In the gateway's data plane, a connection, its exchanges
/// and its worker refer to each other, so that a request needs no lock.
const TANGLED: &[(&str, usize)] = &[("agent/gateway/proxy", 7)];

type Imports = BTreeMap<String, BTreeSet<String>>;

/// Without comments and tests.
fn code(file: &Path) -> String {
    let text = text(file);
    let lines = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default().lines();
    Vec::from_iter(lines.filter(|line| !line.trim_start().starts_with("//"))).join("\n")
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !it.is_alphanumeric() && it != '_').filter(|it| !it.is_empty())
}

/// The names that follow `root`, also in `root{a, b::c}`.
fn names_after<'a>(root: &'a str, code: &'a str) -> impl Iterator<Item = &'a str> {
    code.split(root).skip(1).flat_map(|rest| {
        let (list, count) = match rest.strip_prefix('{') {
            Some(list) => (list.split(';').next().unwrap_or_default(), usize::MAX),
            None => (rest, 1),
        };
        list.split(',').take(count).filter_map(|path| words(path).next())
    })
}

/// A name that the crate's root exports counts for the module that has it.
fn imports(folder: &Path) -> Imports {
    let root = code(&folder.join("lib.rs"));
    let mut exported = BTreeMap::new();
    for path in root.split("use ").skip(1).filter_map(|it| it.split(';').next()) {
        let mut names = words(path).filter(|it| !["crate", "self"].contains(it));
        let module = names.next().expect("a path");
        exported.extend(names.map(|name| (name, module)));
    }
    let mut imports = Imports::new();
    for file in rust_files(folder.to_str().expect("UTF-8")) {
        let path = file.strip_prefix(folder).expect("it is inside").with_extension("");
        let path = Vec::from_iter(words(path.to_str().expect("UTF-8")).filter(|it| *it != "mod"));
        if path.contains(&"tests") {
            continue;
        }
        let (code, upwards) = (code(&file), "super::".repeat(path.len()));
        let names = names_after("crate::", &code).chain(names_after(&upwards, &code));
        let modules = names.map(|name| (*exported.get(name).unwrap_or(&name)).to_owned());
        imports.entry(path[0].to_owned()).or_default().extend(modules);
    }
    imports
}

fn reached<'a>(imports: &'a Imports, from: &'a str) -> BTreeSet<&'a str> {
    let (mut reached, mut open) = (BTreeSet::new(), vec![from]);
    while let Some(module) = open.pop() {
        if reached.insert(module) {
            open.extend(imports.get(module).into_iter().flatten().map(String::as_str));
        }
    }
    reached
}

/// The most modules that all reach each other.
fn largest_cycle(imports: &Imports) -> Vec<&str> {
    let cycles = imports.keys().map(|module| {
        let others = reached(imports, module).into_iter();
        Vec::from_iter(others.filter(|other| reached(imports, other).contains(module.as_str())))
    });
    cycles.max_by_key(Vec::len).unwrap_or_default()
}

#[test]
fn no_shell_has_a_cycle_of_more_than_three_modules() {
    let (pure, mut wrong) = (pure_crates(), Vec::new());
    for root in rust_files("").iter().filter(|it| it.ends_with("src/lib.rs")) {
        let folder = root.parent().expect("it is in src");
        let name = folder.strip_prefix(env!("CARGO_MANIFEST_DIR")).expect("it is in the project");
        let name = name.to_str().expect("UTF-8").trim_end_matches("/src");
        if pure.iter().any(|it| it.0 == name) || name.starts_with("tests/") {
            continue;
        }
        let imports = imports(folder);
        let cycle = largest_cycle(&imports);
        let listed = TANGLED.iter().find(|it| it.0 == name).map(|it| it.1);
        if listed != Some(cycle.len()).filter(|size| *size > CYCLE_MAX) {
            wrong.push(format!("{name} has {}: {}", cycle.len(), cycle.join(", ")));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_cycle_is_found_through_lists_exports_and_parents_but_not_comments() {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("lib.rs", "pub use c::{First, Second};"),
        ("a.rs", "use crate::{e, b::Thing};"),
        ("b.rs", "fn make() -> crate::Second {}"),
        ("c.rs", "use super::d;"),
        ("d.rs", "use crate::a::{One, Two};"),
        ("e.rs", "// See crate::a."),
    ] {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    assert_eq!(largest_cycle(&imports(folder.path())), ["a", "b", "c", "d"]);
}
