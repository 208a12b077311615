//! Frees TCP connections that wait for a backend which is gone.
//!
//! The kernel keeps the backend that it chose for a SYN for two minutes after the last try. The client's
//! retries go there too, and so does a later connection from the same port.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use crate::tools::{list_flows, succeeds};

const PAUSE_MIN: Duration = Duration::from_millis(200);
/// A round reads the kernel's whole table of connections, so the pause is a multiple of its time.
const PAUSE_FACTOR: u32 = 10;
const UNANSWERED: [&str; 4] = ["-p", "tcp", "--state", "SYN_SENT"];

/// Its thread starts with the first backend, and ends after it is dropped.
#[derive(Debug, Default)]
pub struct Unanswered(Option<Sender<SocketAddr>>);

impl Unanswered {
    /// Doesn't wait. Call it once no rule leads to the backend.
    pub fn forget(&mut self, backend: SocketAddr) {
        let sender = self.0.get_or_insert_with(|| {
            // The backends that leave during one round bound the queue: the next takes them all.
            let (sender, backends) = channel();
            let thread = std::thread::Builder::new().name("unanswered".to_owned());
            let _ = thread.spawn(move || forget_in_rounds(&backends));
            sender
        });
        if sender.send(backend).is_err() {
            self.0 = None;
        }
    }
}

fn forget_in_rounds(backends: &Receiver<SocketAddr>) {
    while let Ok(first) = backends.recv() {
        let (began, gone) =
            (Instant::now(), BTreeSet::from_iter(backends.try_iter().chain([first])));
        forget_unanswered(|backend| gone.contains(&backend));
        std::thread::sleep(PAUSE_MIN.max(began.elapsed() * PAUSE_FACTOR));
    }
}

/// Makes the kernel choose anew for the next SYN of each connection whose backend `is_gone`. Blocks.
pub(crate) fn forget_unanswered(is_gone: impl Fn(SocketAddr) -> bool) {
    let backends = BTreeSet::from_iter(list_flows(&UNANSWERED).lines().filter_map(backend_of));
    for backend in backends.into_iter().filter(|it| is_gone(*it)) {
        let from = format!("--reply-src {} --reply-port-src {}", backend.ip(), backend.port());
        succeeds(Command::new("conntrack").arg("--delete").args(UNANSWERED).args(from.split(' ')));
    }
}

/// The source of a connection's replies, which `conntrack` prints last.
fn backend_of(connection: &str) -> Option<SocketAddr> {
    let last = |key| connection.rsplit(' ').find_map(|it| it.strip_prefix(key));
    Some(SocketAddr::new(last("src=")?.parse().ok()?, last("sport=")?.parse().ok()?))
}
