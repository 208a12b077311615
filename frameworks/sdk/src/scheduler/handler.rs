//! The interface that schedulers implement.

use std::future::Future;

use bytes::Bytes;
use meros_proto::ids::{AgentId, ExecutorId};
use meros_proto::{extension, v1};

use super::cluster::Cluster;
use crate::offers::Offer;

/// The result of a handler. Errors are logged and the scheduler continues: an update that failed is
/// sent again, and dropped offers are declined.
pub type HandlerResult = Result<(), Box<dyn std::error::Error + Send + Sync>>;

/// A scheduler's decisions. Methods are called one at a time and can be implemented as `async fn`.
pub trait Handler: Send {
    /// The framework was subscribed, for the first time or again.
    fn subscribed(&mut self, cluster: &mut Cluster) -> impl Future<Output = HandlerResult> + Send {
        let _ = cluster;
        async { Ok(()) }
    }

    /// New offers. Launch tasks on them or keep them. Dropped offers are declined.
    fn offers(
        &mut self,
        cluster: &mut Cluster,
        offers: Vec<Offer>,
    ) -> impl Future<Output = HandlerResult> + Send;

    /// A task's state, from its agent, from the master, or from a reconciliation. The same state
    /// may be repeated. Acknowledged once this returns `Ok`.
    fn update(
        &mut self,
        cluster: &mut Cluster,
        status: &v1::TaskStatus,
    ) -> impl Future<Output = HandlerResult> + Send;

    /// The scheduler has started, the time of [`Cluster::wake_after`] has come, or a [`Waker`](super::Waker) was
    /// used. It may not be subscribed.
    fn woken(&mut self, cluster: &mut Cluster) -> impl Future<Output = HandlerResult> + Send {
        let _ = cluster;
        async { Ok(()) }
    }

    /// The subscription was lost. Tasks keep running, but offers are invalid.
    fn disconnected(
        &mut self,
        cluster: &mut Cluster,
        why: &str,
    ) -> impl Future<Output = HandlerResult> + Send {
        let _ = (cluster, why);
        async { Ok(()) }
    }

    /// An event of Meros's extension, if the framework has [opted in](extension::opt_in).
    fn extension(
        &mut self,
        cluster: &mut Cluster,
        event: extension::event::Message,
    ) -> impl Future<Output = HandlerResult> + Send {
        let _ = (cluster, event);
        async { Ok(()) }
    }

    /// A message from an executor.
    fn message(
        &mut self,
        cluster: &mut Cluster,
        agent: &AgentId,
        executor: &ExecutorId,
        data: Bytes,
    ) -> impl Future<Output = HandlerResult> + Send {
        let _ = (cluster, agent, executor, data);
        async { Ok(()) }
    }
}
