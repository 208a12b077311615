//! Clusters for tests. A [`LocalCluster`] has a real master and real agents, which a test can kill.
//!
//! [`FakeMaster`] runs in the test's process and uses the real protocol on a loopback socket. It
//! records every call and simulates agents that run all launched tasks. A framework
//! under test needs only its address. On request it fails, redirects, stays silent or loses
//! acknowledgements. It neither allocates resources nor stores anything.

mod answer;
mod http;
mod local;
mod master;
mod messages;
mod stream;
mod tasks;

pub use answer::SubscribeAnswer;
pub use local::{LocalCluster, Process, wait_for};
pub use master::FakeMaster;
pub use messages::{event, offer, status};
