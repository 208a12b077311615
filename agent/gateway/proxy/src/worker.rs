//! A thread that serves connections.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::{Id, spawn_local};
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::access_log::AccessLog;
use crate::client::{self, Accepted};
use crate::proxy::Shared;
use crate::upstream::Pool;

pub(crate) enum Order {
    Serve(Accepted),
    /// With the time after which idle connections are closed.
    Drain(Duration),
    Stop,
}

pub(crate) struct Worker {
    pub(crate) shared: Arc<Shared>,
    pub(crate) log: Option<AccessLog>,
    pub(crate) pool: Pool,
    /// See [`Order::Drain`].
    pub(crate) draining: Cell<Option<Duration>>,
    /// The tasks of the connections, to be woken when `draining` changes.
    pub(crate) connections: RefCell<HashMap<Id, Waker>>,
}

/// Runs hyper's tasks on the current thread.
#[derive(Clone, Copy)]
pub(crate) struct LocalExecutor;

impl<F: Future + 'static> hyper::rt::Executor<F> for LocalExecutor {
    fn execute(&self, future: F) {
        spawn_local(future);
    }
}

pub(crate) fn start(
    shared: Arc<Shared>,
    log: Option<AccessLog>,
    orders: UnboundedReceiver<Order>,
    running: TaskTrackerToken,
) -> io::Result<()> {
    let (failure, failed) = std::sync::mpsc::sync_channel(1);
    std::thread::Builder::new().name("gateway".to_owned()).spawn(move || {
        match Builder::new_current_thread().enable_all().build_local(LocalOptions::default()) {
            Ok(runtime) => {
                drop(failure);
                let worker = Worker {
                    shared,
                    log,
                    pool: Pool::default(),
                    draining: Cell::new(None),
                    connections: RefCell::default(),
                };
                runtime.block_on(work(Rc::new(worker), orders));
            }
            Err(error) => drop(failure.send(error)),
        }
        drop(running);
    })?;
    failed.recv().map_or(Ok(()), Err)
}

async fn work(worker: Rc<Worker>, mut orders: UnboundedReceiver<Order>) {
    let sweeper = Rc::clone(&worker);
    spawn_local(async move { sweeper.pool.keep_tidy().await });
    while let Some(order) = orders.recv().await {
        match order {
            Order::Serve(accepted) => {
                drop(spawn_local(client::serve(Rc::clone(&worker), accepted)));
            }
            Order::Drain(idle) => {
                worker.draining.set(Some(idle));
                worker.connections.borrow().values().for_each(Waker::wake_by_ref);
            }
            Order::Stop => return,
        }
    }
}
