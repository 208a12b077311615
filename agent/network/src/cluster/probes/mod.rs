//! Finds out whether the tunnel carries small and large packets to the hosts that members send to.
//!
//! The filter records those hosts in a set, which `records` reads. The `prober` pings their gateways through the tunnel, and
//! their kernels answer, also while the agent is down. The pure `verdicts` decide when to ask, and what a silence means.
//!
//! A host that gets no traffic gets no probes, unless it has a fault: then they continue until it has none.
//! Each round also reads where members have sent to outside the tunnel.

mod prober;
mod verdicts;

pub(super) use prober::Probes;
pub(super) use verdicts::Fault;
