//! Makes a program for `cargo fuzz` of a target in `meros-fuzz`.

use std::fs;
use std::path::Path;

use meros_fuzz::Target;

/// Defines the entry points of libFuzzer for the target of this name.
#[macro_export]
macro_rules! target {
    ($name:literal) => {
        libfuzzer_sys::fuzz_target!(init: $crate::write_seeds($name), |bytes: &[u8]| {
            ($crate::find($name).read)(bytes);
        });
    };
}

/// The target of this name.
pub fn find(name: &str) -> &'static Target {
    meros_fuzz::all().find(|target| target.name == name).expect("the name of a target")
}

/// Adds the target's seeds to the corpus that `cargo fuzz run` uses by default.
pub fn write_seeds(name: &str) {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(name);
    fs::create_dir_all(&corpus).expect("the corpus can be written");
    for (index, seed) in (find(name).seeds)().iter().enumerate() {
        fs::write(corpus.join(format!("seed-{index}")), seed).expect("the corpus can be written");
    }
}
