//! Ports that no other test on this machine uses, in blocks that are leased by locking a file.
//!
//! They lie below the kernel's ephemeral ports, so a role that restarts finds its port free. `tests/ports` leases
//! the same blocks for scripts.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::sync::Mutex;

use tokio::net::TcpSocket;

/// Above Marathon's first service ports. The last block ends below the default ports of agents and `meros dev`.
const FIRST: u16 = 11_000;
const BLOCK_SIZE: u16 = 200;
const BLOCKS: u16 = 90;

/// The blocks of one test, which are free again when it is dropped.
#[derive(Default)]
pub(crate) struct Ports {
    /// By what uses them.
    blocks: Mutex<BTreeMap<String, Block>>,
}

struct Block {
    ports: RangeInclusive<u16>,
    unused: RangeInclusive<u16>,
    _lock: File,
}

impl Ports {
    /// The ports for the tasks of the agent or `meros dev` with this name: the same at each of its starts.
    pub(crate) fn for_tasks(&self, name: &str) -> RangeInclusive<u16> {
        self.with_block(&format!("tasks of {name}"), |block| block.ports.clone())
    }

    /// A port to listen on that this test hasn't got before.
    pub(crate) fn next(&self) -> u16 {
        self.with_block("roles", |block| block.unused.find(is_free)).expect("a port is left")
    }

    fn with_block<T>(&self, user: &str, work: impl FnOnce(&mut Block) -> T) -> T {
        let mut blocks = self.blocks.lock().expect("nobody panics with it");
        work(blocks.entry(user.to_owned()).or_insert_with(Block::lease))
    }
}

/// The socket doesn't listen: a program that another test is starting has a copy of it until its `exec`, and a copy
/// that listened would keep the port from its user.
fn is_free(port: &u16) -> bool {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("every socket has this option");
    socket.bind((Ipv4Addr::UNSPECIFIED, *port).into()).is_ok()
}

impl Block {
    fn lease() -> Self {
        let folder = format!("/tmp/meros-test-ports-{}", rustix::process::geteuid().as_raw());
        fs::create_dir_all(&folder).expect("/tmp is writable");
        // A random start leaves a block that was just released alone for a while.
        let start = RandomState::new().hash_one(()) as u16 % BLOCKS;
        let leased = (start..BLOCKS).chain(0..start).find_map(|number| {
            let first = FIRST + number * BLOCK_SIZE;
            let lock = File::create(format!("{folder}/{first}")).expect("the folder is ours");
            let ports = first..=first + BLOCK_SIZE - 1;
            lock.try_lock().is_ok().then(|| Self { unused: ports.clone(), ports, _lock: lock })
        });
        leased.expect("a block of ports is free: run fewer tests at once")
    }
}
