//! Limits what tasks and volumes use, and keeps them from exhausting the host.
//!
//! Start at [`Limits`], which has the leader's policy and what was found. Two loops measure: [`disk`] lists the
//! [`places`] that tasks write to and counts them with a [`walk`], and [`pressure`] watches the memory and the process
//! table of the [`host`]. The choice of victims is pure: `meros_agent_core::limits` and
//! `meros_namespaces::memory_victims`. [`admission`] keeps a stopped writer from starting again, and the leader
//! gets a [`report`] with each sample of usage. What the agent itself writes to volumes are [`arrivals`].
//!
//! Sizes travel with the samples, and the leader answers on the same stream with each agent's limits and what its
//! namespaces use elsewhere, so only the switch is stored, and which containers are [`spared`].
//! Agents enforce disk quotas, since they see who grows.
//! For a memory quota the leader chooses, so that no more tasks end than are needed.
//!
//! Invariants: no task ends unless the policy or `--enforce-container-disk-quota` says so. No volume's data is deleted.

mod spared;
mod state;

mod disk;
mod places;

pub(crate) mod host;
mod pressure;

mod admission;
mod arrivals;
mod consumers;
mod report;

pub use arrivals::Arrival;
pub use disk::DiskWatch;
pub use places::Places;
pub use pressure::watch_pressure;
pub use state::Limits;
