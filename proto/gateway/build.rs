//! Compiles `gateway.proto` without a system protoc.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files = protox::compile(["gateway.proto"], ["proto", "../usage/proto"])?;
    let mut prost = prost_build::Config::new();
    prost.extern_path(".meros.usage.v1", "::meros_usage_link");
    Ok(tonic_prost_build::configure()
        .build_transport(false)
        .compile_fds_with_config(files, prost)?)
}
