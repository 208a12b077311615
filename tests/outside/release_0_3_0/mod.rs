//! Written against release 0.3.0. Frozen.

mod framework;
mod runtime;
