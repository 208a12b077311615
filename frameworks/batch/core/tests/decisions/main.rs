//! The core against a model of the master, with a store that survives crashes.

mod calendars;
mod crashes;
mod formats;
mod networks;
mod notices;
mod pause;
mod rounds;
mod runs;
mod schedules;
mod secrets;
mod space;
mod space_histories;
mod triggers;
mod volumes;
mod world;
