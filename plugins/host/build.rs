//! Compiles `plugin.proto` without a system protoc.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let mut prost = prost_build::Config::new();
    // The agent stores it for the step after a task.
    let stored = "#[derive(serde::Serialize, serde::Deserialize)] #[serde(default)]";
    prost.btree_map(["."]).type_attribute(".meros.plugin.v1.Task", stored);
    Ok(prost.compile_fds(protox::compile(["plugin.proto"], ["proto"])?)?)
}
