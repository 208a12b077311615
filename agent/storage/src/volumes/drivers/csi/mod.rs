//! A volume of a CSI driver. The agent that has it also calls the driver's controller.
//!
//! ```text
//! claim → create → unpublish removed agents → publish at the controller → stage → publish → tasks
//! release ← unpublish at the controller ← unstage ← unpublish ←─────────────────────────────┘
//! ```
//!
//! Start at [`steps`]. Calls to the [`controller`] are recorded at the leader ([`session`]), and those to the
//! [`node`] in the agent's folder. The leader's [`orders`] ask for deletions, and for the steps of a [`resize`].

mod controller;
mod node;
mod orders;
mod resize;
mod session;
mod steps;

pub(in crate::volumes) use steps::Csi;
