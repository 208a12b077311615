//! `meros.volumes.v1`, between an agent and the leading master. `proto/volumes.proto` describes it.

include!(concat!(env!("OUT_DIR"), "/meros.volumes.v1.rs"));

/// The leader sends something to a joined agent at least so often.
pub const KEEP_ALIVE: std::time::Duration = std::time::Duration::from_secs(60);
