//! What the agent's core does, told by its inputs and effects.

mod bench;
mod executor;

mod adopting;
mod checking;
mod commands;
mod crowd;
mod disk;
mod draining;
mod ending;
mod executors;
mod fetching;
mod history;
mod hosting;
mod kill_delay;
mod launcher;
mod lending;
mod model;
mod operations;
mod recovery;
mod registering;
mod running;
mod runtimes;
mod updating;
