//! Arrows between rooms, over `cargo metadata`.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use serde::Deserialize;

use crate::sources::pure_crates;

/// What each package may depend on directly, of our own. Arrows point one way.
const ARROWS: &[(&str, &[&str])] = &[
    ("meros-proto", &[]),
    ("meros-api", &[]),
    ("meros-archive", &[]),
    ("meros-integrity", &[]),
    ("meros-networks", &["meros-proto"]),
    ("meros-agent-network", &["meros-networks", "meros-proto", "meros-runtime"]),
    (
        "meros-objects",
        &["meros-namespaces", "meros-networks", "meros-proto", "meros-secrets", "meros-volumes"],
    ),
    ("meros-namespaces", &["meros-proto", "meros-services", "meros-volumes"]),
    ("meros-volumes", &["meros-proto"]),
    ("meros-link", &[]),
    ("meros-proxy", &["meros-link"]),
    (
        "meros-gateway",
        &["meros-link", "meros-integrity", "meros-proto", "meros-proxy", "meros-runtime"],
    ),
    ("meros-secrets", &["meros-proto"]),
    ("meros-restic", &["meros-objects", "meros-proto"]),
    ("meros-vault", &["meros-plugin-api", "meros-runtime"]),
    ("meros-runtime", &["meros-proto"]),
    ("meros-notify", &["meros-proto", "meros-runtime"]),
    ("meros-services", &["meros-proto"]),
    (
        "meros-agent-services",
        &[
            "meros-integrity",
            "meros-agent-network",
            "meros-networks",
            "meros-plugin-api",
            "meros-proto",
            "meros-runtime",
            "meros-services",
        ],
    ),
    ("meros-web", &["meros-api", "meros-proto", "meros-runtime"]),
    ("meros-plugin-api", &["meros-proto"]),
    ("meros-plugin-host", &["meros-api", "meros-plugin-api", "meros-proto", "meros-runtime"]),
    ("meros-csi", &["meros-plugin-host", "meros-proto", "meros-volumes"]),
    ("meros-access", &["meros-objects", "meros-plugin-api", "meros-proto", "meros-runtime"]),
    ("meros-launcher", &["meros-proto", "meros-runtime"]),
    ("meros-images", &["meros-namespaces", "meros-plugin-api", "meros-proto", "meros-runtime"]),
    ("meros-docker", &["meros-images", "meros-plugin-api", "meros-proto", "meros-runtime"]),
    ("meros-master-core", &["meros-namespaces", "meros-proto"]),
    ("meros-master-store", &["meros-proto"]),
    ("meros-master-raft", &["meros-proto"]),
    (
        "meros-master-routing",
        &["meros-api", "meros-link", "meros-objects", "meros-proto", "meros-services"],
    ),
    ("meros-master-usage-core", &["meros-jobs"]),
    ("meros-agent-core", &["meros-proto", "meros-secrets", "meros-volumes"]),
    ("meros-placement", &["meros-namespaces", "meros-proto", "meros-secrets", "meros-volumes"]),
    ("meros-task", &["meros-objects", "meros-proto", "meros-secrets", "meros-volumes"]),
    (
        "meros-batch-core",
        &[
            "meros-jobs",
            "meros-volumes",
            "meros-secrets",
            "meros-namespaces",
            "meros-objects",
            "meros-placement",
            "meros-proto",
            "meros-service-core",
            "meros-task",
        ],
    ),
    (
        "meros-batch",
        &[
            "meros-jobs",
            "meros-api",
            "meros-batch-core",
            "meros-notify",
            "meros-objects",
            "meros-placement",
            "meros-plugin-api",
            "meros-namespaces",
            "meros-proto",
            "meros-runtime",
            "meros-web",
            "meros-sdk",
            "meros-service",
        ],
    ),
    ("meros-service-core", &["meros-objects", "meros-placement", "meros-proto"]),
    (
        "meros-service",
        &[
            "meros-access",
            "meros-api",
            "meros-objects",
            "meros-placement",
            "meros-plugin-api",
            "meros-plugin-host",
            "meros-proto",
            "meros-runtime",
            "meros-web",
            "meros-sdk",
            "meros-service-core",
        ],
    ),
    ("meros-autoscale", &[]),
    (
        "meros-marathon-core",
        &[
            "meros-autoscale",
            "meros-secrets",
            "meros-namespaces",
            "meros-objects",
            "meros-service-core",
            "meros-placement",
            "meros-proto",
            "meros-services",
            "meros-task",
        ],
    ),
    (
        "meros-master-term",
        &[
            "meros-access",
            "meros-integrity",
            "meros-master-core",
            "meros-master-store",
            "meros-master-raft",
            "meros-objects",
            "meros-namespaces",
            "meros-plugin-api",
            "meros-proto",
            "meros-runtime",
            "meros-web",
        ],
    ),
    (
        "meros-master-secrets",
        &[
            "meros-access",
            "meros-master-core",
            "meros-master-term",
            "meros-objects",
            "meros-plugin-api",
            "meros-plugin-host",
            "meros-proto",
            "meros-secrets",
            "meros-runtime",
            "meros-volumes",
        ],
    ),
    (
        "meros-master-volumes",
        &[
            "meros-master-core",
            "meros-master-secrets",
            "meros-master-term",
            "meros-objects",
            "meros-namespaces",
            "meros-proto",
            "meros-secrets",
            "meros-runtime",
            "meros-link",
            "meros-volumes",
        ],
    ),
    (
        "meros-master-services",
        &[
            "meros-access",
            "meros-master-core",
            "meros-master-routing",
            "meros-master-term",
            "meros-namespaces",
            "meros-plugin-api",
            "meros-proto",
            "meros-runtime",
            "meros-services",
            "meros-web",
        ],
    ),
    (
        "meros-master-usage",
        &[
            "meros-jobs",
            "meros-access",
            "meros-api",
            "meros-master-core",
            "meros-master-term",
            "meros-master-usage-core",
            "meros-objects",
            "meros-namespaces",
            "meros-plugin-api",
            "meros-proto",
            "meros-runtime",
            "meros-services",
            "meros-link",
        ],
    ),
    (
        "meros-master-gateway",
        &[
            "meros-access",
            "meros-api",
            "meros-master-secrets",
            "meros-master-services",
            "meros-master-routing",
            "meros-master-term",
            "meros-master-usage",
            "meros-objects",
            "meros-plugin-api",
            "meros-proto",
            "meros-runtime",
            "meros-link",
            "meros-web",
        ],
    ),
    (
        "meros-master-backup",
        &[
            "meros-access",
            "meros-api",
            "meros-master-blobs",
            "meros-master-core",
            "meros-master-secrets",
            "meros-master-term",
            "meros-master-volumes",
            "meros-objects",
            "meros-plugin-api",
            "meros-proto",
            "meros-restic",
            "meros-runtime",
            "meros-volumes",
        ],
    ),
    (
        "meros-master-blobs",
        &[
            "meros-access",
            "meros-api",
            "meros-link",
            "meros-master-core",
            "meros-master-term",
            "meros-namespaces",
            "meros-objects",
            "meros-plugin-api",
            "meros-proto",
            "meros-runtime",
        ],
    ),
    ("meros-master-alerts-core", &["meros-objects", "meros-proto"]),
    (
        "meros-master-alerts",
        &[
            "meros-access",
            "meros-master-alerts-core",
            "meros-master-secrets",
            "meros-master-term",
            "meros-notify",
            "meros-objects",
            "meros-plugin-api",
            "meros-proto",
            "meros-runtime",
        ],
    ),
    (
        "meros-master",
        &[
            "meros-jobs",
            "meros-access",
            "meros-api",
            "meros-master-alerts",
            "meros-notify",
            "meros-master-backup",
            "meros-master-blobs",
            "meros-master-core",
            "meros-master-gateway",
            "meros-master-secrets",
            "meros-master-services",
            "meros-master-store",
            "meros-master-raft",
            "meros-master-routing",
            "meros-master-term",
            "meros-master-usage",
            "meros-master-usage-core",
            "meros-master-volumes",
            "meros-objects",
            "meros-namespaces",
            "meros-plugin-api",
            "meros-plugin-host",
            "meros-networks",
            "meros-proto",
            "meros-secrets",
            "meros-runtime",
            "meros-services",
            "meros-volumes",
            "meros-web",
        ],
    ),
    ("meros-agent-base", &["meros-agent-core", "meros-images", "meros-proto", "meros-runtime"]),
    (
        "meros-agent-members",
        &[
            "meros-agent-base",
            "meros-agent-network",
            "meros-networks",
            "meros-agent-core",
            "meros-agent-services",
            "meros-namespaces",
            "meros-proto",
            "meros-runtime",
            "meros-services",
        ],
    ),
    (
        "meros-agent-containers",
        &[
            "meros-jobs",
            "meros-agent-base",
            "meros-agent-members",
            "meros-agent-network",
            "meros-agent-core",
            "meros-agent-services",
            "meros-archive",
            "meros-images",
            "meros-launcher",
            "meros-namespaces",
            "meros-plugin-api",
            "meros-proto",
            "meros-secrets",
            "meros-runtime",
            "meros-services",
            "meros-volumes",
        ],
    ),
    (
        "meros-agent-storage",
        &[
            "meros-agent-base",
            "meros-agent-containers",
            "meros-agent-core",
            "meros-archive",
            "meros-csi",
            "meros-images",
            "meros-namespaces",
            "meros-plugin-api",
            "meros-proto",
            "meros-restic",
            "meros-runtime",
            "meros-services",
            "meros-link",
            "meros-volumes",
        ],
    ),
    (
        "meros-agent-syslog",
        &[
            "meros-agent-base",
            "meros-agent-core",
            "meros-namespaces",
            "meros-proto",
            "meros-runtime",
            "meros-services",
        ],
    ),
    (
        "meros-agent",
        &[
            "meros-jobs",
            "meros-agent-base",
            "meros-agent-containers",
            "meros-agent-members",
            "meros-agent-network",
            "meros-access",
            "meros-agent-core",
            "meros-agent-services",
            "meros-agent-storage",
            "meros-agent-syslog",
            "meros-api",
            "meros-archive",
            "meros-csi",
            "meros-images",
            "meros-launcher",
            "meros-namespaces",
            "meros-plugin-api",
            "meros-plugin-host",
            "meros-proto",
            "meros-secrets",
            "meros-runtime",
            "meros-services",
            "meros-link",
            "meros-volumes",
        ],
    ),
    (
        "meros-sdk",
        &["meros-integrity", "meros-placement", "meros-proto", "meros-secrets", "meros-services"],
    ),
    ("meros-examples", &["meros-proto", "meros-sdk"]),
    ("meros-outside", &["meros-plugin-api", "meros-proto", "meros-sdk"]),
    (
        "meros-marathon",
        &[
            "meros-api",
            "meros-autoscale",
            "meros-sdk",
            "meros-service",
            "meros-objects",
            "meros-placement",
            "meros-task",
            "meros-marathon-core",
            "meros-plugin-api",
            "meros-namespaces",
            "meros-proto",
            "meros-services",
            "meros-runtime",
            "meros-link",
            "meros-web",
        ],
    ),
    ("meros-draft", &["meros-proto", "meros-secrets", "meros-services", "meros-volumes"]),
    (
        "meros-compose",
        &[
            "meros-archive",
            "meros-draft",
            "meros-proto",
            "meros-runtime",
            "meros-secrets",
            "meros-services",
            "meros-volumes",
        ],
    ),
    (
        "meros-cli-shared",
        &[
            "meros-access",
            "meros-api",
            "meros-namespaces",
            "meros-objects",
            "meros-proto",
            "meros-runtime",
            "meros-services",
            "meros-web",
            "meros-sdk",
            "meros-compose",
            "meros-draft",
        ],
    ),
    (
        "meros-cli-tasks",
        &[
            "meros-jobs",
            "meros-volumes",
            "meros-web",
            "meros-api",
            "meros-archive",
            "meros-cli-shared",
            "meros-namespaces",
            "meros-proto",
            "meros-runtime",
            "meros-sdk",
            "meros-draft",
        ],
    ),
    (
        "meros-cli-objects",
        &[
            "meros-access",
            "meros-api",
            "meros-cli-shared",
            "meros-cli-tasks",
            "meros-objects",
            "meros-namespaces",
            "meros-networks",
            "meros-proto",
            "meros-runtime",
            "meros-services",
            "meros-web",
            "meros-secrets",
            "meros-sdk",
            "meros-draft",
        ],
    ),
    (
        "meros-cli-apps",
        &[
            "meros-api",
            "meros-cli-objects",
            "meros-cli-shared",
            "meros-cli-tasks",
            "meros-objects",
            "meros-namespaces",
            "meros-proto",
            "meros-runtime",
            "meros-services",
            "meros-sdk",
            "meros-draft",
        ],
    ),
    (
        "meros-cli-images",
        &[
            "meros-api",
            "meros-archive",
            "meros-cli-shared",
            "meros-cli-tasks",
            "meros-draft",
            "meros-images",
            "meros-objects",
            "meros-proto",
            "meros-runtime",
            "meros-sdk",
            "meros-volumes",
            "meros-web",
        ],
    ),
    (
        "meros-cli",
        &[
            "meros-cli-slurm",
            "meros-api",
            "meros-cli-images",
            "meros-cli-apps",
            "meros-cli-objects",
            "meros-cli-shared",
            "meros-cli-tasks",
            "meros-objects",
            "meros-namespaces",
            "meros-plugin-host",
            "meros-proto",
            "meros-runtime",
            "meros-services",
            "meros-web",
            "meros-secrets",
            "meros-sdk",
            "meros-compose",
            "meros-draft",
        ],
    ),
    (
        "meros",
        &[
            "meros-cli-slurm",
            "meros-jobs",
            "meros-supervisor",
            "meros-api",
            "meros-batch",
            "meros-master",
            "meros-agent",
            "meros-marathon",
            "meros-access",
            "meros-cli",
            "meros-docker",
            "meros-gateway",
            "meros-plugin-api",
            "meros-plugin-host",
            "meros-proto",
            "meros-sdk",
            "meros-runtime",
            "meros-vault",
            "meros-services",
        ],
    ),
    // Of the agent only the way to short turns on a processor, of the master the allocator and the log. The Docker
    // runtime is measured without an agent.
    (
        "meros-bench",
        &[
            "meros-link",
            "meros-agent",
            "meros-docker",
            "meros-master",
            "meros-master-core",
            "meros-plugin-api",
            "meros-proto",
            "meros-sdk",
            "meros-runtime",
        ],
    ),
    (
        "meros-fuzz",
        &[
            "meros-link",
            "meros-proxy",
            "meros-agent-services",
            "meros-batch-core",
            "meros-compose",
            "meros-draft",
            "meros-images",
            "meros-master-core",
            "meros-proto",
        ],
    ),
    ("meros-jobs", &[]),
    ("meros-supervisor", &["meros-archive", "meros-jobs", "meros-volumes"]),
    (
        "meros-cli-slurm",
        &[
            "meros-api",
            "meros-cli-shared",
            "meros-cli-tasks",
            "meros-jobs",
            "meros-placement",
            "meros-proto",
            "meros-runtime",
            "meros-sdk",
            "meros-supervisor",
        ],
    ),
];

/// What a package's tests may use beside that: the simulation hosts the cores themselves, the master's
/// state store is asked by the SDK's client, and is what the members of a log agree on.
const TEST_ARROWS: &[(&str, &[&str])] = &[
    (
        "meros",
        &[
            "meros-link",
            "meros-images",
            "meros-networks",
            "meros-objects",
            "meros-batch-core",
            "meros-service-core",
            "meros-agent-core",
            "meros-marathon-core",
            "meros-master-core",
            "meros-master-raft",
        ],
    ),
    ("meros-gateway", &["meros-link"]),
    ("meros-master", &["meros-sdk"]),
    ("meros-master-raft", &["meros-master-store"]),
];

/// Crates that would let the world into a core.
const WORLDLY: &[&str] =
    &["tokio", "hyper", "tonic", "warp", "mio", "rustix", "libc", "nix", "socket2", "async-std"];

/// Pure crates of which only the source is checked: `raft` brings `libc`, and the messages of gateways bring their gRPC.
const WITH_WORLDLY: &[&str] = &["meros-master-raft", "meros-master-routing"];

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
    workspace_members: Vec<String>,
}

#[derive(Deserialize)]
struct Package {
    id: String,
    name: String,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    kind: Option<String>,
}

fn members() -> Vec<Package> {
    let metadata = cargo(&["metadata", "--format-version=1", "--no-deps", "--offline"]);
    let metadata: Metadata = serde_json::from_str(&metadata).expect("cargo metadata is JSON");
    let Metadata { packages, workspace_members } = metadata;
    packages.into_iter().filter(|package| workspace_members.contains(&package.id)).collect()
}

fn cargo(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO"))
        .args(arguments)
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("cargo prints UTF-8")
}

#[test]
fn rooms_depend_on_each_other_along_the_arrows_only() {
    let arrows: BTreeMap<&str, &[&str]> = ARROWS.iter().copied().collect();
    for package in members() {
        let allowed = arrows.get(package.name.as_str()).unwrap_or_else(|| {
            panic!("{} is a new package: draw its arrows here and in ARCHITECTURE.md", package.name)
        });
        for dependency in &package.dependencies {
            let (name, ours) = (dependency.name.as_str(), arrows.contains_key(&*dependency.name));
            let in_tests = dependency.kind.as_deref() == Some("dev")
                && TEST_ARROWS.iter().any(|(of, more)| *of == package.name && more.contains(&name));
            assert!(
                !ours || in_tests || allowed.contains(&name),
                "{} must not depend on {}",
                package.name,
                dependency.name
            );
        }
    }
}

#[test]
fn only_programs_depend_on_the_master_or_the_agent() {
    for (package, allowed) in ARROWS.iter().chain(TEST_ARROWS) {
        let has_role = allowed.iter().any(|it| ["meros-master", "meros-agent"].contains(it));
        assert!(
            !has_role || ["meros", "meros-bench"].contains(package),
            "{package} depends on a role"
        );
    }
}

#[test]
fn no_core_has_a_dependency_that_touches_the_world() {
    for (_, core) in pure_crates().iter().filter(|it| !WITH_WORLDLY.contains(&it.1.as_str())) {
        let tree = cargo(&[
            "tree",
            "--offline",
            "-p",
            core,
            "-e",
            "normal",
            "--prefix",
            "none",
            "-f",
            "{p}",
        ]);
        let found: BTreeSet<&str> =
            tree.lines().filter_map(|line| line.split(' ').next()).collect();
        assert!(found.contains(core.as_str()), "{core}: the tree was not read: {tree}");
        for crate_name in WORLDLY {
            assert!(!found.contains(crate_name), "{core} depends on {crate_name}:\n{tree}");
        }
    }
}

#[test]
fn the_launcher_uses_no_async_runtime() {
    let launcher = members().into_iter().find(|it| it.name == "meros-launcher").expect("a member");
    let names = Vec::from_iter(launcher.dependencies.into_iter().map(|it| it.name));
    assert!(
        !names.iter().any(|it| it.starts_with("tokio") || it.starts_with("futures")),
        "{names:?}"
    );
}

#[test]
fn every_package_is_built_and_tested_by_default() {
    let metadata: serde_json::Value =
        serde_json::from_str(&cargo(&["metadata", "--format-version=1", "--no-deps", "--offline"]))
            .expect("cargo metadata is JSON");
    let ids = |key: &str| -> BTreeSet<String> {
        let list = metadata[key].as_array().expect("a list of package ids");
        list.iter().filter_map(|id| id.as_str().map(str::to_owned)).collect()
    };
    assert_eq!(ids("workspace_default_members"), ids("workspace_members"));
}

#[test]
fn only_tests_may_use_what_is_for_tests() {
    for package in members() {
        for dependency in &package.dependencies {
            let for_tests = ["proptest", "prost-reflect"].contains(&dependency.name.as_str());
            assert!(
                !for_tests || dependency.kind.as_deref() == Some("dev"),
                "{} uses {} outside its tests",
                package.name,
                dependency.name
            );
        }
    }
}
