//! The load balancer: virtual addresses, published ports and service ports on this host.
//!
//! Start at [`Balancer`]. `routes` knows the tasks behind each frontend, and a `pool` how connections
//! are divided among them. `nftables` lets the kernel
//! forward, also while the agent is away. A `proxy` holds each published `port`, and forwards what the
//! kernel doesn't. `probes` tell dead tasks from those that are only suspect.

mod frontends;

mod pool;
pub(crate) mod probes;
mod routes;

mod nftables;
mod port;
mod proxy;

pub(crate) use frontends::Balancer;
