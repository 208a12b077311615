//! The layers of crates, over `cargo metadata`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;

use crate::sources::pure_crates;

/// What the crates below a folder may depend on, beside those below `proto` and each other.
const LAYERS: &[(&str, &[&str])] = &[
    ("proto", &[]),
    ("plugins/docker", &["plugins/api", "agent/images"]),
    ("plugins", &[]),
    ("master", &["plugins/api", "plugins/access", "plugins/host", "plugins/restic"]),
    ("agent/gateway", &[]),
    ("agent", &["plugins/api", "plugins/access", "plugins/host", "plugins/restic", "plugins/csi"]),
    ("frameworks/sdk", &["frameworks/placement"]),
    ("frameworks/examples", &["frameworks/sdk"]),
    ("frameworks", &["plugins/api", "plugins/access", "plugins/host"]),
    ("marathon", &["plugins/api", "frameworks"]),
    (
        "src/cli",
        &[
            "src",
            "frameworks/sdk",
            "frameworks/placement",
            "plugins/access",
            "plugins/host",
            "agent/images",
            "agent/supervisor",
        ],
    ),
    ("src", &[]),
];

/// Only the binary and the tests depend on these.
const ROLES: &[&str] = &["master", "agent", "agent/gateway", "marathon", "frameworks/batch"];

/// Crates that would let the world into a core.
const WORLDLY: &[&str] =
    &["tokio", "hyper", "tonic", "warp", "mio", "rustix", "libc", "nix", "socket2", "async-std"];

/// Pure crates of which only the source is checked: `raft` brings `libc`, and the messages of gateways bring their gRPC.
const WITH_WORLDLY: &[&str] = &["meros-master-raft", "meros-master-routing"];

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
    workspace_members: BTreeSet<String>,
    workspace_default_members: BTreeSet<String>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    kind: Option<String>,
    /// Only of our own.
    path: Option<PathBuf>,
}

fn metadata() -> Metadata {
    serde_json::from_str(&cargo("metadata --format-version=1 --no-deps")).expect("JSON")
}

fn cargo(arguments: &str) -> String {
    let output = Command::new(env!("CARGO"))
        .args(arguments.split(' ').chain(["--offline"]))
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("cargo prints UTF-8")
}

#[test]
fn crates_depend_only_on_their_own_layer_and_those_below() {
    let folder =
        |path: &Path| path.strip_prefix(env!("CARGO_MANIFEST_DIR")).expect("ours").to_owned();
    for package in metadata().packages {
        let own = folder(&package.manifest_path);
        let Some((layer, below)) = LAYERS.iter().find(|(layer, _)| own.starts_with(layer)) else {
            assert!(package.name == "meros" || own.starts_with("tests"), "{own:?} is in no layer");
            continue;
        };
        for dependency in &package.dependencies {
            let Some(other) = dependency.path.as_deref().map(folder) else { continue };
            let for_tests = dependency.kind.iter().flat_map(|_| &["frameworks/sdk", "tests/kit"]);
            let mut allowed = below.iter().chain([layer, &"proto"]).chain(for_tests);
            let is_role = ROLES.iter().any(|role| other == Path::new(role));
            assert!(
                !is_role && allowed.any(|it| other.starts_with(it)),
                "{own:?} must not depend on {other:?}"
            );
        }
    }
}

#[test]
fn no_core_has_a_dependency_that_touches_the_world() {
    for (_, core) in pure_crates().iter().filter(|it| !WITH_WORLDLY.contains(&it.1.as_str())) {
        let tree = cargo(&format!("tree -p {core} -e normal --prefix none -f {{p}}"));
        let found: BTreeSet<&str> =
            tree.lines().filter_map(|line| line.split(' ').next()).collect();
        assert!(found.contains(core.as_str()), "{core}: the tree was not read: {tree}");
        for crate_name in WORLDLY {
            assert!(!found.contains(crate_name), "{core} depends on {crate_name}:\n{tree}");
        }
    }
}

#[test]
fn every_package_is_built_and_tested_by_default() {
    let all = metadata();
    assert_eq!(all.workspace_default_members, all.workspace_members);
}

#[test]
fn only_tests_use_what_is_for_tests_and_the_launcher_has_no_async_runtime() {
    for Package { name: user, dependencies, .. } in metadata().packages {
        for Dependency { name, kind, .. } in dependencies {
            let is_for_tests =
                ["meros-test-kit", "proptest", "prost-reflect"].contains(&name.as_str());
            assert!(
                !is_for_tests || kind.as_deref() == Some("dev"),
                "{user} uses {name} outside its tests"
            );
            let is_async = name.starts_with("tokio") || name.starts_with("futures");
            assert!(!is_async || user != "meros-launcher", "{user} uses {name}");
        }
    }
}
