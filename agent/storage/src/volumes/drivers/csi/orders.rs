//! Tells the masters which drivers work here, and expands and deletes the volumes that the leader names.

use std::collections::HashSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use meros_agent_base::mailbox::Mailbox;
use meros_agent_core::Input;
use meros_link::volumes::{CsiDrivers, Volume};
use meros_runtime::backoff::Backoff;
use meros_runtime::follow::{MasterStream, follow};
use meros_runtime::sync::lock;
use meros_volumes::Storage;
use meros_volumes::csi::{Change, ResizeStep};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::Status;
use tracing::{info, warn};

use super::Csi;
use crate::volumes::folder::Record;
use crate::volumes::leader::Session;
use crate::volumes::state::Volumes;

const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// How long an agent that has ended its tasks waits for their unmounts.
const CLOSE_WAIT_MAX: Duration = Duration::from_secs(10);

impl Volumes {
    /// Works until it is dropped.
    pub async fn serve_csi(self: Arc<Self>, core: Mailbox) {
        let (entries, orders) = (watch::Sender::default(), watch::Sender::default());
        tokio::join!(
            self.announce_drivers(&entries, core),
            self.receive_orders(entries.subscribe(), &orders),
            self.start_orders(orders.subscribe()),
        );
    }

    pub fn csi_drivers(&self) -> &meros_csi::Drivers {
        &self.drivers.csi
    }

    /// Unmounts the CSI volumes and ends the drivers' programs. All containers must have ended.
    pub async fn close_csi(&self) {
        let mounted = lock(&self.uses).mounted.clone();
        let unmounts = mounted.iter().map(|name| async move {
            let unmount = async {
                let mut slot = self.slot(name).await;
                match slot.mounted.as_ref().map(|it| it.spec.storage()) {
                    Some(Ok(Storage::Csi)) => self.unmount(&mut slot).await,
                    _ => Ok(()),
                }
            };
            let late = |_| Err("its driver doesn't answer".to_owned());
            if let Err(reason) = timeout(CLOSE_WAIT_MAX, unmount).await.unwrap_or_else(late) {
                warn!(?name, reason, "a volume may stay mounted");
            }
        });
        if !self.drivers.csi.health().is_empty() {
            join_all(unmounts).await;
        }
        self.drivers.csi.stop().await;
    }

    async fn announce_drivers(&self, entries: &watch::Sender<Vec<String>>, core: Mailbox) {
        loop {
            let (changed, now) = (self.drivers.csi.changed(), self.drivers.csi.entries());
            if *entries.borrow() != now {
                // Only an agent with a key joins the leader.
                if let Err(reason) = self.make_key().await {
                    warn!(reason, "could not make the folder of the volumes");
                }
                entries.send_replace(now.clone());
                // It fails when the agent stops.
                let _ = core.send(Input::CsiDrivers(now)).await;
            }
            changed.await;
        }
    }

    async fn receive_orders(
        &self,
        mut drivers: watch::Receiver<Vec<String>>,
        orders: &watch::Sender<Vec<Volume>>,
    ) {
        loop {
            let entries = drivers.borrow_and_update().clone();
            let stream = OrderStream { entries: &entries, orders };
            let receive = follow(self.leader.session.subscribe(), Option::clone, stream);
            tokio::select! {
                () = receive, if !entries.is_empty() => return,
                _ = drivers.changed() => {}
            }
            orders.send_replace(Vec::new());
        }
    }

    async fn start_orders(self: &Arc<Self>, mut orders: watch::Receiver<Vec<Volume>>) {
        let (mut jobs, mut busy) = (JoinSet::new(), HashSet::new());
        loop {
            let all = orders.borrow_and_update().clone();
            for volume in all.into_iter().filter(|it| busy.insert(it.id.clone())) {
                jobs.spawn(Arc::clone(self).repeat_order(volume, orders.clone()));
            }
            tokio::select! {
                _ = orders.changed() => {}
                Some(Ok(id)) = jobs.join_next() => drop(busy.remove(&id)),
            }
        }
    }

    /// Returns the volume's id once the order is withdrawn.
    async fn repeat_order(
        self: Arc<Self>,
        volume: Volume,
        mut orders: watch::Receiver<Vec<Volume>>,
    ) -> String {
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
        loop {
            if let Err(reason) = self.carry_out_order(&volume).await {
                warn!(
                    volume.namespace,
                    volume.name, reason, "could not expand or delete a CSI volume"
                );
            }
            let withdrawn = orders.wait_for(|all| all.iter().all(|it| it.id != volume.id));
            if timeout(backoff.next_pause(), withdrawn).await.is_ok() {
                return volume.id;
            }
        }
    }

    async fn carry_out_order(&self, volume: &Volume) -> Result<(), String> {
        let record = Record::of(volume)?;
        let csi = Csi { volumes: self, record: &record };
        // Without the lock, which a new volume of the name may need.
        if let Some(found) = csi.update(None).await?.filter(|it| it.answer.is_removed) {
            let deleted = async { csi.begin(found).await?.delete().await }.await;
            csi.update(Some(deleted.clone().err().map_or(Change::Deleted, Change::NotDeleted)))
                .await?;
            return deleted.inspect(|()| {
                info!(namespace = record.namespace, name = record.name, "deleted a volume");
            });
        }
        let slot = self.slot(&record.key()).await;
        let is_mounted = slot.opened.is_some() && slot.mounted.iter().any(|it| it.id == record.id);
        let expanded = csi.expand(is_mounted).await;
        if slot.mounted.is_none() && slot.claimed.is_none() {
            self.drop_slot(&record.key(), slot);
        }
        expanded
    }
}

/// The leader's orders for the drivers that `entries` describe.
struct OrderStream<'a> {
    entries: &'a [String],
    orders: &'a watch::Sender<Vec<Volume>>,
}

impl MasterStream<Arc<Session>> for OrderStream<'_> {
    const PAUSES: Backoff = Backoff::new(RETRY_MIN, RETRY_MIN);

    async fn carry(
        &mut self,
        session: &Arc<Session>,
        _: &mut Backoff,
    ) -> Result<Infallible, Status> {
        let request =
            CsiDrivers { agent: Some(session.agent.clone()), entries: self.entries.to_vec() };
        let mut stream = session.client.clone().serve_csi(request).await?.into_inner();
        while let Some(next) = stream.message().await? {
            self.orders.send_replace(next.volumes);
        }
        Err(Status::unavailable("the leader ended the stream"))
    }

    async fn close(&mut self, _: Option<Status>) {
        self.orders.send_replace(Vec::new());
    }
}

impl Csi<'_> {
    async fn expand(self, is_mounted: bool) -> Result<(), String> {
        let Some(found) = self.update(None).await? else { return Ok(()) };
        let Some(resize) = found.state.resize.clone().filter(|it| it.error.is_none()) else {
            return Ok(());
        };
        let mut session = self.begin(found).await?;
        if resize.step != ResizeStep::Node {
            session.expand_storage(resize, !session.state.nodes.is_empty()).await?;
        }
        if is_mounted { session.expand_file_system().await } else { Ok(()) }
    }
}
