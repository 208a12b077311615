//! The launcher: a small process of our own that is the parent of the tasks.
//!
//! It outlives the agent, so that an agent can be stopped, upgraded or killed without its tasks; it
//! has little memory and few files, so that starting a process from it is cheap; and it alone
//! reaps, so that an exit status is never lost. It doesn't use tokio, holds no lock for long, and
//! makes no decisions: the agent's orders say what to start, and in which sandbox and cgroups.
//!
//! The agent's side is in `agent/containers/src/launcher`. `wire` is the protocol between the
//! two, `socket` the files by which they find each other. The process begins in [`main()`], then
//! stays in `event_loop`; `peers` has its connections, `tasks` its table, `ends` the results of
//! ended tasks, and `ending` ends tasks. `start` starts tasks (`clone` creates each `child`, and
//! `setup` makes it a container) on the
//! threads of `workers`; `reap` reaps them; `tree` finds the descendants of a process; `pidfd`
//! identifies a process and its exit status; `cgroups` creates, empties and removes control groups,
//! and `freezer` stops their processes for a moment.
//! `output` copies what tasks write to their sandboxes.
//! `upgrade` lets another build replace the program, which takes over by a `state_file`.
//! `executable` keeps containers from changing the program's file.
//!
//! ```text
//! an agent's life      ├─ attach ── launch, kill, forget ──┤          ├─ attach ──▶
//! the launcher's       ├─ tasks and ends ─────────────── alone ────── list ─ upgrade ──▶
//! ```
//!
//! An agent of another build has the launcher `execve` the new program. Its table of tasks moves in a memory file,
//! and the tasks stay its children.
//!
//! Under systemd tasks are in a unit of their own, whose `ExecStop` runs an agent that only ends them.
//!
//! While many tasks wait for their start, starts and ends are reported every 50 ms, so that all roles handle them
//! in batches.
//!
//! `init` is a static program without a C library (`agent/launcher/init`), which the build compiles and the binary
//! includes.
//!
//! Invariants: the event thread never blocks and never starts a process; it alone reaps children;
//! between vfork and exec only the kernel is called; the result of a task is kept until the agent
//! confirms it.
//!
//! Launch latency: between ACCEPT and TASK_RUNNING a task passes some twenty threads. Processes
//! start directly in their v2 cgroup (moving them sometimes waits for an RCU grace period). Masters
//! and agents ask the kernel's scheduler for short time slices, so that a task that just started
//! doesn't delay the message about it.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]

/// Replaces the standard macro, which panics when the launcher's log is on a full disk.
macro_rules! eprintln {
    ($($line:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($line)*);
    }};
}

pub mod codec;
pub mod socket;
pub mod wire;

pub mod build;
pub mod cgroups;
pub mod clone;
pub mod freezer;
pub mod output;
pub mod pidfd;
pub mod setup;
pub mod sys;
pub mod tree;

mod child;
mod connection;
mod ending;
mod ends;
mod entry;
mod event_loop;
mod executable;
mod options;
mod peers;
mod reap;
mod start;
mod state_file;
mod tasks;
mod traces;
mod turns;
mod upgrade;
mod workers;

/// The program for the option `init`, from `init/main.rs`. Empty on architectures that it wasn't written for.
pub const INIT_PROGRAM: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/init"));

pub use entry::main;
pub use event_loop::LAUNCHER_GROUP;
pub use turns::take_with_heirs as take_short_turns;
