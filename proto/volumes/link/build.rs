//! Compiles `volumes.proto` without a system protoc.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files = protox::compile(["volumes.proto"], ["proto"])?;
    let mut prost = prost_build::Config::new();
    prost.btree_map(["."]);
    Ok(tonic_prost_build::configure()
        .build_transport(false)
        .compile_fds_with_config(files, prost)?)
}
