//! Our parsers as functions from bytes, for the fuzzer of this package and for `cargo fuzz` in `libfuzzer`.

mod targets;

pub use targets::{Target, all};
