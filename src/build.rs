//! Links the binary of the tests at a fixed address.
//!
//! Unoptimised, it has nearly a million pointers, which the loader would adjust at each of the tests' many starts.
//! Only builds with debug assertions give up the random address. Those of the README and the packages keep it.

fn main() {
    println!("cargo::rerun-if-changed=src/build.rs");
    let is_for_tests = std::env::var_os("CARGO_CFG_DEBUG_ASSERTIONS").is_some();
    if is_for_tests && std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|it| it == "linux") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
