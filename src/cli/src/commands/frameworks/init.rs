//! `meros framework init`: writes a project that runs, from the examples of this repository.

use std::fs;
use std::path::{Path, PathBuf};

use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::terminal::escape;
use meros_objects::check_label_name;

/// A file's name in the project, and its content.
type File = (&'static str, &'static str);

macro_rules! source {
    ($path:expr) => {
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../frameworks/", $path))
    };
}

macro_rules! package {
    ($($name:literal)*) => {
        &[$((concat!("meros/", $name), source!(concat!("python/meros/", $name)))),*]
    };
}

/// The name of the examples, which the project's replaces.
const PLACEHOLDER: &str = "starter";
const SHARED: &[File] = &[
    ("README.md", source!("examples/starter/README.md")),
    ("compose.yaml", source!("examples/starter/compose.yaml")),
];
const PYTHON: &[File] = &[
    ("framework.py", source!("examples/starter/framework.py")),
    ("test_framework.py", source!("examples/starter/test_framework.py")),
    ("Dockerfile", source!("examples/starter/Dockerfile.python")),
    (".dockerignore", "**/__pycache__\n"),
    (".gitignore", "__pycache__\n"),
];
/// The project gets a copy of the package, so that it needs no installation and matches this release.
const PYTHON_PACKAGE: &[File] = package!(
    "py.typed" "__init__.py" "client.py" "connection.py" "constraints.py" "context.py" "election.py"
    "framework.py" "group.py" "homes.py" "offer.py" "scheduler.py" "store.py" "subscription.py" "task.py" "testing.py"
);
const RUST: &[File] = &[
    ("Cargo.toml", source!("examples/starter/Cargo.toml.in")),
    ("src/main.rs", source!("examples/src/bin/starter.rs")),
    ("tests/cluster.rs", source!("examples/tests/starter.rs")),
    ("Dockerfile", source!("examples/starter/Dockerfile.rust")),
    (".dockerignore", "target\n"),
    (".gitignore", "/target\n"),
];

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// A new or empty folder. Its name is the framework's
    folder: PathBuf,
    /// In Python
    #[arg(long, required_unless_present = "rust", conflicts_with = "rust")]
    python: bool,
    /// In Rust
    #[arg(long, requires = "sdk")]
    rust: bool,
    /// The git URL of Meros's repository, or its folder
    #[arg(long, value_name = "URL|FOLDER", conflicts_with = "python")]
    sdk: Option<String>,
}

pub(super) fn run(flags: &Flags) -> Result<(), Failure> {
    let folder = &flags.folder;
    let failed = |why: &dyn std::fmt::Display| Failure::new(format!("{}: {why}", folder.display()));
    let whole = std::path::absolute(folder).map_err(|error| failed(&error))?;
    let name = whole.file_name().unwrap_or_default().to_string_lossy();
    check_label_name(&name).map_err(|why| failed(&format!("the framework's name {why}")))?;
    if fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(failed(&"the folder isn't empty"));
    }
    let sdk = flags.sdk.as_deref().map(dependency).transpose()?.unwrap_or_default();
    let (own, package, test, start) = match flags.python {
        true => (PYTHON, PYTHON_PACKAGE, "python3 -m unittest", "python3 framework.py"),
        false => (RUST, &[][..], "cargo test", "cargo run"),
    };
    let filled = SHARED.iter().chain(own).map(|(path, content)| {
        let content = content.replace(PLACEHOLDER, &name).replace("SDK_SOURCE", &sdk);
        (path, content.replace("TEST_COMMAND", test).replace("RUN_COMMAND", start))
    });
    for (path, content) in filled.chain(package.iter().map(|it| (&it.0, it.1.to_owned()))) {
        let path = folder.join(path);
        let written = fs::create_dir_all(path.with_file_name("")).and(fs::write(&path, content));
        written.map_err(|error| failed(&error))?;
    }
    let shown = escape(&folder.to_string_lossy()).to_string();
    outln!("wrote {shown}; `{test}` tests it there, and its README.md says how to deploy it");
    Ok(())
}

/// Where Cargo finds the SDK.
fn dependency(source: &str) -> Result<String, Failure> {
    if source.contains("://") {
        return Ok(format!("git = {}", serde_json::json!(source)));
    }
    let folder = Path::new(source).join("frameworks/sdk").canonicalize().map_err(|error| {
        Failure::new(format!("--sdk {source}: frameworks/sdk: {error}"))
            .hint("name Meros's repository by its folder, or by a URL such as ssh://git@HOST/meros")
    })?;
    errln!(
        "warning: `meros deploy` builds without this folder, so it needs `git = URL` in Cargo.toml"
    );
    Ok(format!("path = {}", serde_json::json!(folder.to_string_lossy())))
}
