//! A core's input queue: bounded, first in first out.
//!
//! Ordinary and urgent inputs (kills, acknowledgements, terminal updates) share the queue but have
//! separate limits. So a flood of launches can't block kills, and no input overtakes another.
//! Bulky inputs have a third limit, on the items in them, so that others never wait behind much work.

use std::collections::VecDeque;
use std::mem;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::sync::lock;

/// The items in all bulky inputs that wait. A larger input waits alone.
const BULK_MAX: u32 = 2_048;

/// The queue's limits.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    pub ordinary: usize,
    /// In addition to the ordinary ones.
    pub urgent: usize,
}

impl Default for Bounds {
    fn default() -> Self {
        Self { ordinary: 16_384, urgent: 65_536 }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The queue is full. Answer the client that the role is busy.
    #[error("too many calls are waiting")]
    Full,
    #[error("shutting down")]
    Stopped,
}

/// Sends inputs to a core. Cheap to clone.
#[derive(Debug)]
pub struct Inbox<I> {
    shared: Arc<Shared<I>>,
}

impl<I> Clone for Inbox<I> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

#[derive(Debug)]
struct Shared<I> {
    queue: Mutex<Queue<I>>,
    filled: Condvar,
    ordinary: Semaphore,
    urgent: Semaphore,
    bulk: Semaphore,
}

#[derive(Debug)]
struct Queue<I> {
    waiting: VecDeque<(Priority, I)>,
    /// Whether the core waits for an input. It is woken only then, because waking costs more than
    /// adding an input.
    asleep: bool,
    closed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Priority {
    Ordinary,
    Urgent,
    /// With its share of [`BULK_MAX`].
    Bulk(usize),
}

/// The place of one bulky input.
#[derive(Debug)]
pub struct BulkTurn<'a, I> {
    inbox: &'a Inbox<I>,
    permit: SemaphorePermit<'a>,
}

impl<I> BulkTurn<'_, I> {
    /// # Errors
    /// [`Refused::Stopped`]. The input is dropped.
    pub fn send(self, input: I) -> Result<(), Refused> {
        let priority = Priority::Bulk(self.permit.num_permits());
        self.permit.forget();
        self.inbox.push(priority, input)
    }
}

impl<I> Inbox<I> {
    pub(crate) fn new(bounds: Bounds) -> Self {
        Self {
            shared: Arc::new(Shared {
                queue: Mutex::new(Queue { waiting: VecDeque::new(), asleep: false, closed: false }),
                filled: Condvar::new(),
                ordinary: Semaphore::new(bounds.ordinary),
                urgent: Semaphore::new(bounds.urgent),
                bulk: Semaphore::new(BULK_MAX as usize),
            }),
        }
    }

    /// Adds an input without waiting.
    ///
    /// # Errors
    /// See [`Refused`]. The input is dropped.
    pub fn try_send(&self, input: I) -> Result<(), Refused> {
        self.admit(&self.shared.ordinary, Priority::Ordinary, input)
    }

    /// Adds an urgent input without waiting.
    ///
    /// # Errors
    /// See [`Refused`]. The input is dropped.
    pub fn send_urgent(&self, input: I) -> Result<(), Refused> {
        self.admit(&self.shared.urgent, Priority::Urgent, input)
    }

    /// Adds an input once there is room.
    ///
    /// # Errors
    /// [`Refused::Stopped`]. The input is dropped.
    pub async fn send(&self, input: I) -> Result<(), Refused> {
        let permit = self.shared.ordinary.acquire().await.map_err(|_| Refused::Stopped)?;
        permit.forget();
        self.push(Priority::Ordinary, input)
    }

    /// Waits for the place of an input with so many items. Build the input afterwards: that is work too.
    ///
    /// # Errors
    /// [`Refused::Stopped`].
    pub async fn bulk_turn(&self, items: usize) -> Result<BulkTurn<'_, I>, Refused> {
        let share = u32::try_from(items).unwrap_or(BULK_MAX).clamp(1, BULK_MAX);
        let permit = self.shared.bulk.acquire_many(share).await.map_err(|_| Refused::Stopped)?;
        Ok(BulkTurn { inbox: self, permit })
    }

    fn admit(&self, room: &Semaphore, priority: Priority, input: I) -> Result<(), Refused> {
        match room.try_acquire() {
            Ok(permit) => permit.forget(),
            Err(tokio::sync::TryAcquireError::NoPermits) => return Err(Refused::Full),
            Err(tokio::sync::TryAcquireError::Closed) => return Err(Refused::Stopped),
        }
        self.push(priority, input)
    }

    fn push(&self, priority: Priority, input: I) -> Result<(), Refused> {
        let mut queue = lock(&self.shared.queue);
        if queue.closed {
            return Err(Refused::Stopped);
        }
        queue.waiting.push_back((priority, input));
        let asleep = mem::take(&mut queue.asleep);
        drop(queue);
        if asleep {
            self.shared.filled.notify_one();
        }
        Ok(())
    }

    /// Moves up to `most` inputs to `batch`. Waits for the first one, at most until `until`.
    ///
    /// Returns false if the inbox is closed and empty.
    pub(crate) fn drain(&self, batch: &mut Vec<I>, most: usize, until: Option<Instant>) -> bool {
        let mut queue = lock(&self.shared.queue);
        while queue.waiting.is_empty() {
            if queue.closed {
                return false;
            }
            let wait = match until {
                None => Duration::MAX,
                Some(until) => match until.checked_duration_since(Instant::now()) {
                    Some(wait) if !wait.is_zero() => wait,
                    _ => return true,
                },
            };
            // `Duration::MAX` would overflow the deadline.
            let wait = wait.min(Duration::from_hours(1));
            queue.asleep = true;
            queue = self
                .shared
                .filled
                .wait_timeout(queue, wait)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
            queue.asleep = false;
        }
        let taken = queue.waiting.len().min(most);
        let (mut ordinary, mut urgent, mut bulk) = (0, 0, 0);
        for (priority, input) in queue.waiting.drain(..taken) {
            match priority {
                Priority::Ordinary => ordinary += 1,
                Priority::Urgent => urgent += 1,
                Priority::Bulk(share) => bulk += share,
            }
            batch.push(input);
        }
        drop(queue);
        self.shared.urgent.add_permits(urgent);
        self.shared.ordinary.add_permits(ordinary);
        self.shared.bulk.add_permits(bulk);
        true
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.shared.queue).waiting.is_empty()
    }

    /// The number of waiting inputs.
    pub fn waiting(&self) -> usize {
        lock(&self.shared.queue).waiting.len()
    }

    /// Rejects further inputs. Waiting ones are still handled.
    pub(crate) fn close(&self) {
        self.shared.ordinary.close();
        self.shared.urgent.close();
        self.shared.bulk.close();
        lock(&self.shared.queue).closed = true;
        self.shared.filled.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn drained(inbox: &Inbox<u32>) -> Vec<u32> {
        let mut batch = Vec::new();
        inbox.drain(&mut batch, usize::MAX, Some(Instant::now()));
        batch
    }

    #[test]
    fn ordinary_inputs_cannot_block_urgent_ones_and_inputs_stay_in_order() {
        let inbox = Inbox::new(Bounds { ordinary: 2, urgent: 1 });
        assert_eq!(inbox.try_send(1), Ok(()));
        assert_eq!(inbox.try_send(2), Ok(()));
        assert_eq!(inbox.try_send(3), Err(Refused::Full));
        assert_eq!(inbox.send_urgent(4), Ok(()));
        assert_eq!(inbox.send_urgent(5), Err(Refused::Full));
        assert_eq!(drained(&inbox), [1, 2, 4]);
        assert_eq!(inbox.try_send(6), Ok(()));
        assert_eq!(inbox.send_urgent(7), Ok(()));
        assert_eq!(drained(&inbox), [6, 7]);
    }

    #[test]
    fn a_closed_inbox_returns_waiting_inputs_and_then_ends() {
        let inbox = Inbox::new(Bounds::default());
        inbox.try_send(1).expect("open");
        inbox.close();
        assert_eq!(inbox.try_send(2), Err(Refused::Stopped));
        let mut batch = Vec::new();
        assert!(inbox.drain(&mut batch, 10, None));
        assert_eq!(batch, [1]);
        assert!(!inbox.drain(&mut batch, 10, None));
    }

    #[test]
    fn bulky_inputs_wait_outside_so_that_others_pass_them() {
        let inbox = Inbox::new(Bounds { ordinary: 1, urgent: 0 });
        let turn = |items| inbox.bulk_turn(items).now_or_never();
        drop(turn(usize::MAX).expect("the largest fits alone"));
        turn(BULK_MAX as usize - 1).expect("unused room is back").unwrap().send(1).unwrap();
        assert!(turn(2).is_none());
        inbox.try_send(2).expect("it has its own limit");
        assert_eq!(drained(&inbox), [1, 2]);
        turn(BULK_MAX as usize).expect("the core has taken the first").unwrap().send(3).unwrap();
        inbox.close();
        assert_eq!(turn(1).map(Result::err), Some(Some(Refused::Stopped)));
    }

    #[tokio::test]
    async fn a_patient_sender_waits_for_room() {
        let inbox = Inbox::new(Bounds { ordinary: 1, urgent: 0 });
        inbox.try_send(1).expect("room");
        let sender = tokio::spawn({
            let inbox = inbox.clone();
            async move { inbox.send(2).await }
        });
        tokio::task::yield_now().await;
        assert_eq!(drained(&inbox), [1]);
        sender.await.expect("no panic").expect("open");
        assert_eq!(drained(&inbox), [2]);
    }
}
