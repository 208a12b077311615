//! How a runtime with a daemon puts a container into the cluster's networks, which the agent manages.
//!
//! A daemon creates a container's network namespace and starts its process in one step. So the process begins as
//! [`GATE`], which executes the command once the agent has connected that namespace.

use std::fmt;
use std::net::IpAddr;

use meros_proto::ids::ContainerId;

use crate::container_runtime::ContainerLaunch;
use crate::future::BoxFuture;

/// A program in each member's container. It waits for a route, and then executes its arguments.
pub const GATE: &str = "/dev/await-network";

/// The agent's side. A runtime calls [`join`](Self::join) for each launch that names a network.
pub trait ClusterNetworks: fmt::Debug + Send + Sync {
    /// Decides whose networks the launch means. `of_daemon` are those of its names that the daemon has.
    ///
    /// Returns true if they are the cluster's. The container then has an address, `launch` asks for an empty
    /// network namespace, and the runtime must put [`GATE`] before the command. The error is for the user.
    fn join<'a>(
        &'a self,
        launch: &'a mut ContainerLaunch,
        of_daemon: &'a [String],
    ) -> BoxFuture<'a, Result<bool, String>>;

    /// Connects a container that was started or found running, unless it is connected, and returns its address.
    /// `None`: it is no member. After an error the runtime must remove the container.
    fn connect<'a>(
        &'a self,
        container: &'a ContainerId,
        pid: i32,
    ) -> BoxFuture<'a, Result<Option<IpAddr>, String>>;
}
