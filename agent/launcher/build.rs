//! Compiles `init/main.rs` to a static program, which the library includes.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

const SOURCE: &str = "init/main.rs";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    let variable = |name| env::var(name).expect("cargo sets it");
    let program = Path::new(&variable("OUT_DIR")).join("init");
    if !["x86_64", "aarch64"].contains(&&*variable("CARGO_CFG_TARGET_ARCH")) {
        return fs::write(program, []).expect("cargo made the folder");
    }
    let options = "opt-level=s panic=abort strip=symbols relocation-model=static \
                   link-arg=-nostartfiles link-arg=-nostdlib link-arg=-static";
    let status = Command::new(variable("RUSTC"))
        .args([SOURCE, "--edition=2024", "--target", &variable("TARGET"), "-o"])
        .arg(program)
        .args(options.split_whitespace().map(|option| format!("-C{option}")))
        // Otherwise rustc adds musl's start files.
        .args((variable("CARGO_CFG_TARGET_ENV") == "musl").then_some("-Clink-self-contained=no"))
        .args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")))
        .status();
    assert!(status.is_ok_and(|status| status.success()), "rustc could not compile {SOURCE}");
}
