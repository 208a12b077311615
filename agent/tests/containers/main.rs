//! The containerizer with real processes: the launcher runs as a process of its own.

mod cgroups;
mod contract;
mod fixture;
mod kill;
mod launch;
mod launcher_death;
mod output;
mod peers;
mod recover;
mod upgrade;
