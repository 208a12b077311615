//! The output of all tasks, and the thread that copies it: a piece of each task in turn.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use meros_runtime::sync::lock;
use meros_runtime::task_output::open_sandbox;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::io::FdFlags;

use super::pipes::{Ends, Pipes, name_of};
use super::task::{PIECE_BYTES, TaskOutput};

/// After a round of short pieces the thread waits so long, so that it doesn't wake for each line.
const GATHER: Duration = Duration::from_millis(2);
const THREAD_STACK: usize = 512 << 10;

#[derive(Debug)]
pub(crate) struct Outputs {
    pipes: Pipes,
    epoll: OwnedFd,
    /// Never locked while a task's output is.
    table: Mutex<Table>,
    /// The thread copies nothing.
    is_paused: AtomicBool,
}

#[derive(Debug, Default)]
struct Table {
    /// By their tokens in the epoll set.
    entries: BTreeMap<u64, Entry>,
    /// Whose pipes have each name now.
    tokens: BTreeMap<Arc<str>, u64>,
    next_token: u64,
}

#[derive(Debug)]
struct Entry {
    name: Arc<str>,
    output: Arc<Mutex<TaskOutput>>,
    /// The task has ended, but a process that escaped from it may still write.
    is_finished: bool,
}

impl Outputs {
    /// Takes over the pipes of earlier launchers, and starts the thread.
    pub(crate) fn start(work_dir: &Path) -> io::Result<Arc<Self>> {
        let outputs = Arc::new(Self {
            pipes: Pipes::in_dir(work_dir),
            epoll: epoll::create(epoll::CreateFlags::CLOEXEC)?,
            table: Mutex::default(),
            is_paused: AtomicBool::new(false),
        });
        let mut found = Vec::new();
        for name in outputs.pipes.names() {
            let opened = outputs.pipes.open(&name);
            match opened
                .and_then(|(to, ends)| outputs.add(&name, TaskOutput::new(to, ends, [None, None])))
            {
                Ok(token) => found.push(token),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    outputs.pipes.remove(&name);
                }
                Err(error) => eprintln!("could not take over the output of {name}: {error}"),
            }
        }
        let shared = Arc::clone(&outputs);
        let builder = thread::Builder::new().name("output".to_owned()).stack_size(THREAD_STACK);
        builder.spawn(move || shared.run(found))?;
        Ok(outputs)
    }

    /// Creates a container's pipes, and returns its ends. `files` are those in its sandbox.
    pub(crate) fn open(
        &self,
        container: &str,
        sandbox: &Path,
        files: [OwnedFd; 2],
    ) -> io::Result<Ends> {
        // The operator may have put a link above the sandboxes.
        let sandbox = match open_sandbox(sandbox) {
            Ok(_) => sandbox.to_owned(),
            Err(_) => sandbox.canonicalize()?,
        };
        let name = name_of(container);
        lock(&self.table).tokens.remove(&*name);
        let (ours, theirs) = self.pipes.create(&name, &sandbox)?;
        let is_root = rustix::process::geteuid().is_root();
        let kept = files.map(|file| (!is_root).then(|| File::from(file)));
        let added = self.add(&name, TaskOutput::new(sandbox, ours, kept));
        added.map(|_| theirs).inspect_err(|_| self.pipes.remove(&name))
    }

    /// Returns when all that an ended container has written is in its sandbox.
    pub(crate) fn finish(&self, container: &str) {
        let mut table = lock(&self.table);
        let Some(token) = table.tokens.get(&*name_of(container)).copied() else { return };
        table.entries.entry(token).and_modify(|entry| entry.is_finished = true);
        drop(table);
        self.with(token, |output| output.copy_rest(&self.epoll));
    }

    /// Whether a task's output is still copied, also of one that a dead launcher has started.
    pub(crate) fn has_unfinished(&self) -> bool {
        lock(&self.table).entries.values().any(|entry| !entry.is_finished)
    }

    /// Stops copying, and keeps the pipes open across `execve`, which would otherwise lose the
    /// output of a task that ends meanwhile. Waits for a write that is in progress.
    pub(crate) fn hand_over(&self) -> Vec<RawFd> {
        self.is_paused.store(true, Ordering::SeqCst);
        self.set_flags(FdFlags::empty())
    }

    /// Undoes [`hand_over`](Self::hand_over).
    pub(crate) fn go_on(&self) {
        self.set_flags(FdFlags::CLOEXEC);
        self.is_paused.store(false, Ordering::SeqCst);
    }

    /// Copies what is left, before the launcher exits.
    pub(crate) fn close(&self) {
        for token in self.tokens() {
            self.with(token, |output| output.copy_rest(&self.epoll));
        }
    }

    fn set_flags(&self, flags: FdFlags) -> Vec<RawFd> {
        let set = |output: &mut TaskOutput| -> Vec<RawFd> {
            let changed = output.pipes().filter(|it| rustix::io::fcntl_setfd(it, flags).is_ok());
            changed.map(|pipe| pipe.as_raw_fd()).collect()
        };
        self.tokens().into_iter().filter_map(|token| self.with(token, set)).flatten().collect()
    }

    fn tokens(&self) -> Vec<u64> {
        lock(&self.table).entries.keys().copied().collect()
    }

    fn add(&self, name: &str, output: TaskOutput) -> io::Result<u64> {
        let (name, mut table) = (Arc::<str>::from(name), lock(&self.table));
        table.next_token += 1;
        let token = table.next_token;
        // Events come in the order in which the pipes became readable, which orders a task's two streams.
        for (index, pipe) in output.numbered_pipes() {
            let data = EventData::new_u64(token << 1 | index as u64);
            epoll::add(&self.epoll, pipe, data, EventFlags::IN)?;
        }
        table.tokens.insert(Arc::clone(&name), token);
        let output = Arc::new(Mutex::new(output));
        table.entries.insert(token, Entry { name, output, is_finished: false });
        Ok(token)
    }

    /// Works on a task's output, and removes it once its pipes have ended.
    fn with<T>(&self, token: u64, work: impl FnOnce(&mut TaskOutput) -> T) -> Option<T> {
        let shared = Arc::clone(&lock(&self.table).entries.get(&token)?.output);
        let mut output = lock(&shared);
        let (result, has_ended) = (work(&mut output), output.pipes().next().is_none());
        drop(output);
        if has_ended {
            let mut table = lock(&self.table);
            if let Some(Entry { name, .. }) = table.entries.remove(&token)
                && table.tokens.get(&name) == Some(&token)
            {
                table.tokens.remove(&name);
                self.pipes.remove(&name);
            }
        }
        Some(result)
    }

    fn run(&self, found: Vec<u64>) {
        let is_active = || !self.is_paused.load(Ordering::SeqCst);
        // No event reports the end of a pipe that had no writer when it was opened.
        for token in found {
            self.with(token, |output| is_active().then(|| output.copy_rest(&self.epoll)));
        }
        let mut events = Vec::with_capacity(256);
        loop {
            events.clear();
            let _ = epoll::wait(&self.epoll, rustix::buffer::spare_capacity(&mut events), None);
            let copied = events.iter().filter_map(|event| {
                let (token, index) = (event.data.u64() >> 1, (event.data.u64() & 1) as usize);
                self.with(token, |it| is_active().then(|| it.copy_next(index, &self.epoll)))?
            });
            let is_light = copied.max().is_none_or(|longest| longest < PIECE_BYTES / 4);
            if is_light && events.len() < events.capacity() {
                thread::sleep(GATHER);
            }
        }
    }
}
