//! An agent's search for the leading master: the rules of the shell's link, without its sockets.

use std::time::Duration;

use meros_agent::{Backoff, Masters};
use meros_runtime::follow::Pauses;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::member::{address, at};
use crate::kernel::Kernel;
use crate::network::Node;

/// Which master an agent contacts, and when.
#[derive(Debug)]
pub(crate) struct LeaderSearch {
    pub(crate) masters: Masters,
    backoff: Backoff,
    rng: StdRng,
    asked: String,
    /// The last connection was accepted.
    pub(crate) registered: bool,
    /// The master is there and rejects the agent for now.
    pub(crate) refused: bool,
}

impl LeaderSearch {
    /// Creates a search that starts with one master or with all.
    pub(crate) fn new(kernel: &mut Kernel) -> Self {
        let all = 0..kernel.masters;
        let given = match kernel.chance.random_bool(0.3) {
            true => vec![address(Node(kernel.chance.random_range(all)))],
            false => all.map(|number| address(Node(number))).collect(),
        };
        let masters = Masters::new(given);
        let (backoff, rng) = (Backoff::FIRST, StdRng::seed_from_u64(kernel.chance.random()));
        let asked = String::new();
        Self { masters, backoff, rng, asked, registered: false, refused: false }
    }

    /// The next master to contact.
    pub(crate) fn next(&mut self) -> Node {
        self.asked = self.masters.choose();
        at(&self.asked)
    }

    /// How long to wait after a lost or failed connection.
    pub(crate) fn wait(&mut self) -> Duration {
        self.backoff.set_masters(self.masters.all().count());
        if std::mem::take(&mut self.refused) {
            self.backoff.go_slowly();
        } else if std::mem::take(&mut self.registered) {
            self.masters.lose(self.asked.clone());
            self.backoff.start_over();
        }
        self.backoff.next_wait(&mut self.rng)
    }
}
