//! Keeps streams beside the link open to the master with which the agent is registered.

use std::convert::Infallible;
use std::future::pending;

use meros_proto::ids::AgentId;
use meros_runtime::backoff::Backoff;
use meros_runtime::tls::identity::Identities;
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::Status;

/// The master that has taken the agent in, and under which id.
#[derive(Debug, Clone)]
pub struct Registration {
    pub master: String,
    pub agent: AgentId,
    /// The link's connection.
    pub channel: tonic::transport::Channel,
}

/// The way to the leading master.
#[derive(Debug, Clone)]
pub struct Leader {
    pub registration: watch::Receiver<Option<Registration>>,
    pub identities: Identities,
}

/// A feature's stream to the leader.
#[expect(async_fn_in_trait, reason = "each caller of `follow` knows its stream's type")]
pub trait LeaderStream {
    /// Between attempts at one master.
    const PAUSES: Backoff;

    /// Opens the stream and serves it. It resets the `pauses` once the stream has proved to work.
    async fn carry(
        &mut self,
        to: &Registration,
        pauses: &mut Backoff,
    ) -> Result<Infallible, Status>;

    /// `failure` is `None` if the registration has ended.
    async fn close(&mut self, failure: Option<Status>);

    /// Ends a pause early by returning.
    async fn hurry(&mut self) {
        pending::<()>().await;
    }
}

/// Returns when the agent's link has ended.
pub async fn follow(
    mut registration: watch::Receiver<Option<Registration>>,
    mut stream: impl LeaderStream,
) {
    loop {
        let current = registration.borrow_and_update().clone();
        let changed = match current {
            None => registration.changed().await,
            Some(current) => {
                let changed = tokio::select! {
                    never = stay(&current, &mut stream) => match never {},
                    changed = registration.changed() => changed,
                };
                stream.close(None).await;
                changed
            }
        };
        if changed.is_err() {
            return;
        }
    }
}

async fn stay<S: LeaderStream>(to: &Registration, stream: &mut S) -> Infallible {
    let mut pauses = S::PAUSES;
    loop {
        let Err(failure) = stream.carry(to, &mut pauses).await;
        stream.close(Some(failure)).await;
        let pause = pauses.next_pause();
        tokio::select! {
            () = sleep(rand::random_range(pause / 2..=pause)) => {}
            () = stream.hurry() => pauses.reset(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use tokio::sync::{Notify, mpsc};
    use tokio::time::Instant;
    use tonic::transport::Endpoint;

    use super::*;

    /// Reports each attempt with its master's name. The attempt with the number `works_at` fails only after it has worked.
    struct Failing {
        events: mpsc::UnboundedSender<String>,
        hurry: Arc<Notify>,
        attempts: u32,
        works_at: u32,
    }

    impl LeaderStream for Failing {
        const PAUSES: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(8));

        async fn carry(
            &mut self,
            to: &Registration,
            pauses: &mut Backoff,
        ) -> Result<Infallible, Status> {
            self.events.send(to.master.clone()).unwrap();
            self.attempts += 1;
            if self.attempts == self.works_at {
                pauses.reset();
            }
            Err(Status::unavailable("down"))
        }

        async fn close(&mut self, failure: Option<Status>) {
            if failure.is_none() {
                self.events.send("left".to_owned()).unwrap();
            }
        }

        async fn hurry(&mut self) {
            self.hurry.notified().await;
        }
    }

    struct World {
        registration: watch::Sender<Option<Registration>>,
        events: mpsc::UnboundedReceiver<String>,
        hurry: Arc<Notify>,
    }

    impl World {
        fn new(works_at: u32) -> Self {
            let (registration, hurry) = (watch::Sender::new(None), Arc::new(Notify::new()));
            let (sender, events) = mpsc::unbounded_channel();
            let stream =
                Failing { events: sender, hurry: Arc::clone(&hurry), attempts: 0, works_at };
            tokio::spawn(follow(registration.subscribe(), stream));
            Self { registration, events, hurry }
        }

        fn register(&self, master: &str) {
            let channel = Endpoint::from_static("http://127.0.0.1:1").connect_lazy();
            let (master, agent) = (master.to_owned(), "agent".parse().unwrap());
            self.registration.send_replace(Some(Registration { master, agent, channel }));
        }

        /// The event comes after each of these pauses in seconds, or up to half of it sooner.
        async fn expect(&mut self, event: &str, pauses: &[u64]) {
            for pause in pauses.iter().copied().map(Duration::from_secs) {
                let began = Instant::now();
                assert_eq!(self.events.recv().await.unwrap(), event);
                let took = began.elapsed();
                assert!(
                    (pause / 2..=pause + Duration::from_millis(1)).contains(&took),
                    "{took:?} for {pause:?}"
                );
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_grow_and_begin_anew_after_a_success_or_a_hurry() {
        let mut world = World::new(5);
        world.register("first");
        world.expect("first", &[0, 2, 4, 8, 8, 2, 4]).await;
        world.hurry.notify_one();
        world.expect("first", &[0, 2]).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_is_tried_at_once_and_following_ends_with_the_link() {
        let mut world = World::new(0);
        world.register("first");
        world.expect("first", &[0, 2, 4]).await;
        world.register("second");
        world.expect("left", &[0]).await;
        world.expect("second", &[0, 2]).await;

        world.registration.send_replace(None);
        world.expect("left", &[0]).await;
        sleep(Duration::from_secs(60)).await;
        drop(world.registration);
        assert_eq!(world.events.recv().await, None);
    }
}
