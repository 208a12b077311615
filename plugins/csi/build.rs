//! Compiles `csi.proto` without a system protoc.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files = protox::compile(["csi.proto"], ["proto"])?;
    Ok(prost_build::Config::new().btree_map(["."]).compile_fds(files)?)
}
