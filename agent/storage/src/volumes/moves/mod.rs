//! Moves volumes between agents. The [`source`] finds a move among its duties, and sends the files to the [`target`]
//! over one HTTP request, whose body and answer are both streams.
//!
//! Invariants: the source only reads, and begins the last round only after the leader has said that no task can have
//! the volume. The target reports a copy as complete only when it is compared and on the disk.

mod exchange;
mod source;
mod target;

pub use exchange::{MOVE_MEDIA_TYPE, TICKET_HEADER};
