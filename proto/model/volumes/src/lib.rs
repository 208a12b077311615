//! The cluster's volumes: what describes one ([`Volume`]), where it is ([`Status`]), and how a task names it
//! ([`Reference`]). A [`Ledger`] decides among the copies on the disks, and keeps the trash.
//! This crate knows no store and no files.

mod copies;
pub mod csi;
mod databases;
mod identity;
mod ledger;
mod moves;
mod reference;
mod restore;
mod sent_files;

pub mod known_paths;
mod spec;
mod status;
mod workspace;
mod writers;

pub use copies::{Conflict, DiskCopy, Found, History};
pub use databases::{
    POSTGRESQL, REDIS, database_with_files, expected_database, is_same_server, is_server,
    lacks_locks, named_data_directory, open_file_of, server_of, turns_on_redis_log,
};
pub use identity::accept_command;
pub use ledger::{
    Cause, CopyOrder, Discarded, Ledger, Named, Refusal, Removal, Report, TRASH_SECONDS,
};
pub use moves::{Move, MoveOrder, TOGETHER_MAX, advance_moves};
pub use reference::{DRIVER, Reference, add_grants, is_reference, remove_grants};
pub use restore::Restore;
pub use sent_files::SentFiles;
pub use spec::{LOCAL, Storage, Volume, check_name};
pub use status::{Claim, Home, Status};
pub use workspace::Workspace;
pub use writers::{Mode, Writer, WriterConflict, WriterReport, Writing};

/// In an agent's list of runtimes: it mounts the cluster's volumes.
pub const AGENT_RUNTIME: &str = "volumes";
