//! Project rules that the compiler doesn't check: the allowed dependencies between crates, and what
//! a core may use.
//!
//! The rules are in `ARCHITECTURE.md`, sections "Crates" and "Pure cores and I/O".

mod arrows;
mod cycles;
mod limits;
mod manual;
mod sources;
