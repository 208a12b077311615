//! Keeps a stream to a master open.
//!
//! [`follow`] is for those who are told which master leads, and [`keep_open`] for streams that choose one themselves.
//! A scheduler's subscription is kept by the SDK's driver instead, which is a pure state machine and has no loop.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;
use tonic::Status;

use crate::backoff::Backoff;

/// A stream to the master or masters that `To` describes.
#[expect(async_fn_in_trait, reason = "each caller of `follow` knows its stream's type")]
pub trait MasterStream<To, Failure = Status, P = Backoff> {
    const PAUSES: P;

    /// Opens the stream and serves it. It resets the `pauses` once the stream has proved to work.
    async fn carry(&mut self, to: &To, pauses: &mut P) -> Result<Infallible, Failure>;

    /// `failure` is `None` if the master is no longer followed.
    async fn close(&mut self, failure: Option<Failure>);

    /// Ends a pause early by returning.
    async fn hurry(&mut self) {
        pending::<()>().await;
    }
}

/// The pauses between attempts to open a stream.
pub trait Pauses {
    /// The next one. It has jitter, so that the hosts of a cluster don't come together.
    fn draw(&mut self) -> Duration;

    fn start_over(&mut self);
}

impl Pauses for Backoff {
    /// Shortens each pause by up to half.
    fn draw(&mut self) -> Duration {
        let pause = self.next_pause();
        rand::random_range(pause / 2..=pause)
    }

    fn start_over(&mut self) {
        self.reset();
    }
}

/// Begins anew whenever `news` changes, with the master that `master_in` finds there. Returns when they end.
pub async fn follow<News, To, Failure>(
    mut news: watch::Receiver<News>,
    master_in: fn(&News) -> Option<To>,
    mut stream: impl MasterStream<To, Failure>,
) {
    loop {
        let current = master_in(&news.borrow_and_update());
        let changed = match current {
            None => news.changed().await,
            Some(current) => {
                let changed = tokio::select! {
                    never = keep_open(&current, &mut stream) => match never {},
                    changed = news.changed() => changed,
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

/// Opens the stream again whenever it has ended.
pub async fn keep_open<To, Failure, P: Pauses, S: MasterStream<To, Failure, P>>(
    to: &To,
    stream: &mut S,
) -> Infallible {
    let mut pauses = S::PAUSES;
    loop {
        let Err(failure) = stream.carry(to, &mut pauses).await;
        stream.close(Some(failure)).await;
        tokio::select! {
            () = sleep(pauses.draw()) => {}
            () = stream.hurry() => pauses.start_over(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::{Notify, mpsc};
    use tokio::time::Instant;

    use super::*;

    /// Reports each attempt with its master's name. The attempt with the number `works_at` fails only after it has worked.
    struct Failing {
        events: mpsc::UnboundedSender<String>,
        hurry: Arc<Notify>,
        attempts: u32,
        works_at: u32,
    }

    impl MasterStream<String> for Failing {
        const PAUSES: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(8));

        async fn carry(&mut self, to: &String, pauses: &mut Backoff) -> Result<Infallible, Status> {
            self.events.send(to.clone()).unwrap();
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
        leader: watch::Sender<Option<String>>,
        events: mpsc::UnboundedReceiver<String>,
        hurry: Arc<Notify>,
    }

    impl World {
        fn new(works_at: u32) -> Self {
            let (leader, hurry) = (watch::Sender::new(None), Arc::new(Notify::new()));
            let (sender, events) = mpsc::unbounded_channel();
            let stream =
                Failing { events: sender, hurry: Arc::clone(&hurry), attempts: 0, works_at };
            tokio::spawn(follow(leader.subscribe(), Option::clone, stream));
            Self { leader, events, hurry }
        }

        fn elect(&self, master: &str) {
            self.leader.send_replace(Some(master.to_owned()));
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
        world.elect("first");
        world.expect("first", &[0, 2, 4, 8, 8, 2, 4]).await;
        world.hurry.notify_one();
        world.expect("first", &[0, 2]).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_is_tried_at_once_and_following_ends_with_the_news() {
        let mut world = World::new(0);
        world.elect("first");
        world.expect("first", &[0, 2, 4]).await;
        world.elect("second");
        world.expect("left", &[0]).await;
        world.expect("second", &[0, 2]).await;

        world.leader.send_replace(None);
        world.expect("left", &[0]).await;
        sleep(Duration::from_secs(60)).await;
        drop(world.leader);
        assert_eq!(world.events.recv().await, None);
    }
}
