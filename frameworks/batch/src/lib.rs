//! The batch role: three REST APIs over one core ([`meros_batch_core`]).
//!
//! `native` shows all jobs. `chronos` and `metronome` translate their documents to the core's
//! definitions, and each shows only the jobs that were made through it. [`meros_service`] does the
//! rest. Start at [`run()`].
//!
//! A request is a function that runs on the core's thread, so reading and changing a job is one step.

mod admission;
mod config;
mod run;

mod context;
mod document;
mod master;
mod notify;
mod notify_flags;
mod routes;

mod chronos;
mod metronome;
mod native;
mod pages;
mod waiting;

pub use config::{Config, Flags, PORT};
pub use run::run;
