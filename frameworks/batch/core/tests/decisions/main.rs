//! The core against a model of the master, with a store that survives crashes.

mod calendars;
mod crashes;
mod notices;
mod runs;
mod triggers;
mod world;
