//! A framework that launches nothing: it only sends calls and, optionally, reads events.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use meros_proto::v1::scheduler::Event;
use meros_proto::v1::scheduler::event::Type;
use meros_proto::v1::{OfferId, TaskStatus};
use tokio::sync::mpsc;

use super::connection::{Answered, CallConnection};
use super::encoder::CallEncoder;
use super::events::Events;

/// A subscribed framework with one connection for calls.
#[derive(Debug)]
pub(crate) struct MinimalFramework {
    events: Events,
    encoder: CallEncoder,
    connection: CallConnection,
    answers: mpsc::UnboundedReceiver<Answered>,
    asked: usize,
}

impl MinimalFramework {
    pub(crate) async fn subscribe(master: SocketAddr, name: &str) -> anyhow::Result<Self> {
        let (mut events, stream) = Events::open(&master.into(), name).await?;
        let (to_self, answers) = mpsc::unbounded_channel();
        let connection = CallConnection::open(master, to_self).await?;
        let encoder = CallEncoder::new(&master.into(), &stream, events.framework().await?);
        Ok(Self { events, encoder, connection, answers, asked: 0 })
    }

    /// Encodes this framework's calls.
    pub(crate) fn encoder(&self) -> &CallEncoder {
        &self.encoder
    }

    /// Queues a call.
    pub(crate) fn send(&self, call: Vec<u8>) {
        self.connection.send(call, true);
    }

    /// Waits for answers to calls. Returns their number.
    pub(crate) async fn answered(&mut self) -> anyhow::Result<usize> {
        self.answers.recv().await.context("the line is gone")?
    }

    /// Waits for offers.
    pub(crate) async fn offers(&mut self) -> anyhow::Result<Vec<OfferId>> {
        let mut events = Vec::new();
        loop {
            self.read(&mut events).await?;
            let offers = events.drain(..).filter_map(|event| event.offers);
            let ids = offers.flat_map(|offers| offers.offers).filter_map(|offer| offer.id);
            let ids: Vec<OfferId> = ids.collect();
            if !ids.is_empty() {
                return Ok(ids);
            }
        }
    }

    /// The time until the master reports a task's state: a call, its handling by the master, and an
    /// event.
    pub(crate) async fn ask(&mut self) -> anyhow::Result<Duration> {
        self.asked += 1;
        let name = format!("never-was-{}", self.asked);
        let began = Instant::now();
        self.connection.send(self.encoder.reconcile(std::iter::once(name.clone())), false);
        let is_it =
            |status: &TaskStatus| status.task_id.as_ref().is_some_and(|id| id.value() == name);
        let mut events = Vec::new();
        loop {
            self.read(&mut events).await?;
            let mut updates = events.drain(..).filter_map(|event| event.update);
            if updates.any(|update| update.status.as_ref().is_some_and(is_it)) {
                return Ok(began.elapsed());
            }
        }
    }

    async fn read(&mut self, events: &mut Vec<Event>) -> anyhow::Result<()> {
        self.events.read(events).await?;
        match events.iter().find(|event| event.r#type() == Type::Error) {
            Some(event) => {
                bail!("the master says: {}", event.error.clone().unwrap_or_default().message())
            }
            None => Ok(()),
        }
    }
}
