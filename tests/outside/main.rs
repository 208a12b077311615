//! Programs as others write them against a release, with struct literals and exhaustive matches.
//!
//! The folders of releases are frozen. If one stops compiling, a change has broken other people's programs: undo that
//! change, and don't edit the folder. A release that adds public items gets a folder of its own.

mod constructors;
mod release_0_3_0;
