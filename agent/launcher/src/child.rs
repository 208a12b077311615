//! The child, from its first instruction to the program's.
//!
//! It shares our memory until it executes the program, and the starting thread waits for that
//! (`CLONE_VM | CLONE_VFORK`): this is why the cost of a start doesn't depend on the size of the
//! launcher. So the child calls the kernel and nothing else. It neither allocates nor panics nor takes
//! a lock; all data that it needs is prepared in [`Plan`].
//!
//! Entering a PID namespace affects only later children. A task that joins namespaces is therefore
//! started by an intermediate child, as its sibling.

use std::cell::Cell;
use std::ffi::CStr;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::atomic::AtomicI32;
use std::{io, ptr};

use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, Result};
use rustix::process::{DumpableBehavior, set_dumpable_behavior};
use rustix::thread::{
    ThreadNameSpaceType, move_into_link_name_space, move_into_thread_name_spaces,
};

use super::setup::{Child, Setup, SetupStep};
use super::{clone, sys};

/// The stacks for the children of one thread, which starts one task at a time.
pub(crate) struct Stack(Vec<u128>);

impl Stack {
    pub(crate) fn new() -> Self {
        Self(vec![0; 2 * clone::STACK_WORDS])
    }
}

/// All data that the child needs, prepared before it exists.
pub(crate) struct Plan<'a> {
    /// Writing to these joins a cgroup.
    pub(crate) joins: &'a [&'a OwnedFd],
    /// The same, but only before the cgroup namespace is created.
    pub(crate) late_joins: &'a [&'a OwnedFd],
    pub(crate) sandbox: &'a CStr,
    /// The descriptors that become 0, 1 and 2. None of them has one of these numbers now.
    pub(crate) stdio: [&'a OwnedFd; 3],
    pub(crate) oom_score: Option<&'a [u8]>,
    pub(crate) setup: &'a Setup,
    /// Those that `setup` names.
    pub(crate) parent: Option<BorrowedFd<'a>>,
    pub(crate) outer_user_namespace: Option<BorrowedFd<'a>>,
    pub(crate) inner_user_namespace: Option<BorrowedFd<'a>>,
    /// The child's parent. Without it the child must not continue.
    pub(crate) launcher: u32,
    /// NULL-terminated, as the next two.
    pub(crate) candidates: &'a [*const libc::c_char],
    pub(crate) argv: &'a [*const libc::c_char],
    pub(crate) env: &'a [*const libc::c_char],
    /// Set by the kernel before the task's process runs its first instruction.
    pub(crate) pid: &'a AtomicI32,
    pub(crate) failure: Cell<Option<(Step, Errno)>>,
    /// A descriptor that stays open until the program is executed, or 0.
    pub(crate) in_use: Cell<RawFd>,
    /// The intermediate child has waited for the task's process.
    pub(crate) has_joined: Cell<bool>,
}

/// The steps of the child, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Join,
    Sandbox,
    OomScore,
    Namespaces,
    Session,
    Output,
    Setup(usize),
    Exec,
}

type Progress = std::result::Result<(), (Step, Errno)>;

/// The argument of [`child`].
struct Stage<'a> {
    plan: &'a Plan<'a>,
    is_first: bool,
    /// For the intermediate child: the stack of the task's process.
    next_stack: Option<&'a mut [u128]>,
}

impl Plan<'_> {
    /// Returns when the program was executed, or `failure` is set.
    pub(crate) fn spawn(&self, stack: &mut Stack, group: Option<BorrowedFd<'_>>) -> io::Result<()> {
        let (first, second) = stack.0.split_at_mut(clone::STACK_WORDS);
        let joins = self.outer_user_namespace.is_some() || self.shared_namespaces() != 0;
        let stage = Stage { plan: self, is_first: true, next_stack: joins.then_some(second) };
        if !joins {
            return stage.start(first, self.setup.new_namespaces, group, self.pid);
        }
        // If the intermediate child is killed, the task's process still uses `self` and its stack. Both inherit
        // this pipe, which is closed when they have ended or executed the program.
        let (done, in_use) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
        self.in_use.set(in_use.as_raw_fd());
        stage.start(first, 0, group, &AtomicI32::new(0))?;
        drop(in_use);
        if !self.has_joined.get() {
            rustix::io::retry_on_intr(|| rustix::io::read(&done, &mut [0]))?;
            self.failure.set(self.failure.get().or(Some((Step::Namespaces, Errno::INTR))));
        }
        Ok(())
    }

    fn shared_namespaces(&self) -> u32 {
        self.setup.parent.as_ref().map_or(0, |parent| parent.shared_namespaces.cast_unsigned())
    }

    /// What needs the host's files, and is inherited.
    fn enter_cgroups_and_sandbox(&self) -> Progress {
        join(self.joins)?;
        at(Step::Sandbox, rustix::process::chdir(self.sandbox))?;
        let Some(score) = self.oom_score else { return Ok(()) };
        let file = rustix::fs::open(c"/proc/self/oom_score_adj", OFlags::WRONLY, Mode::empty());
        at(Step::OomScore, file.and_then(|file| rustix::io::write(file, score)))
    }

    fn join_namespaces(&self, stack: &mut [u128]) -> Result<()> {
        // The container's processes are about to see one that shares the launcher's memory.
        set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
        if let Some(namespace) = self.outer_user_namespace {
            move_into_link_name_space(namespace, None)?;
        }
        if let (Some(parent), shared @ 1..) = (self.parent, self.shared_namespaces()) {
            move_into_thread_name_spaces(parent, ThreadNameSpaceType::from_bits_retain(shared))?;
        }
        let stage = Stage { plan: self, is_first: false, next_stack: None };
        let started =
            stage.start(stack, self.setup.new_namespaces | libc::CLONE_PARENT, None, self.pid);
        self.has_joined.set(true);
        started.map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))
    }

    /// Returns only if a step failed.
    fn become_task(&self) -> Progress {
        at(Step::Session, rustix::process::setsid())?;
        let [input, output, errors] = self.stdio;
        at(Step::Output, rustix::stdio::dup2_stdin(input))?;
        at(Step::Output, rustix::stdio::dup2_stdout(output))?;
        at(Step::Output, rustix::stdio::dup2_stderr(errors))?;
        let mut child = Child::new(self.parent, self.inner_user_namespace);
        for (index, step) in self.setup.steps.iter().enumerate() {
            if matches!(step, SetupStep::CgroupNamespace) {
                join(self.late_joins)?;
            }
            at(Step::Setup(index), child.execute(step))?;
        }
        drop(child);
        // Exec closes them too late: the program's path could lead through `/proc/self/fd`.
        let kept = self.in_use.get().max(2).cast_unsigned();
        sys::close_range(3, kept - 1);
        sys::close_range(kept + 1, u32::MAX);
        // If the launcher ended before it reported this start, the agent doesn't know of it: a
        // program must not be executed after the agent has searched for processes that were left.
        // In a PID namespace the parent is unknown, and the agent relies on the cgroup.
        if rustix::process::getppid()
            .is_some_and(|it| it.as_raw_nonzero().get().cast_unsigned() != self.launcher)
        {
            return Err((Step::Exec, Errno::SRCH));
        }
        Err((Step::Exec, self.execute()))
    }

    /// Tries each candidate. As with `execvp`, a candidate without permission is remembered.
    #[expect(unsafe_code, reason = "between vfork and exec only the kernel may be called")]
    fn execute(&self) -> Errno {
        let none: u64 = 0;
        // SAFETY: eight bytes are the kernel's signal set; the C library's is larger.
        unsafe {
            libc::syscall(
                libc::SYS_rt_sigprocmask,
                libc::SIG_SETMASK,
                &raw const none,
                ptr::null::<u8>(),
                8_usize,
            )
        };
        let mut reason = Errno::NOENT;
        for candidate in self.candidates.iter().take_while(|it| !it.is_null()) {
            // SAFETY: NUL-terminated strings, and NULL-terminated arrays of such.
            let result = unsafe { libc::execve(*candidate, self.argv.as_ptr(), self.env.as_ptr()) };
            match sys::check(result.into()).err().unwrap_or(Errno::IO) {
                errno @ (Errno::ACCESS
                | Errno::NOENT
                | Errno::NOTDIR
                | Errno::STALE
                | Errno::NODEV
                | Errno::TIMEDOUT) => {
                    reason = if reason == Errno::ACCESS { reason } else { errno };
                }
                errno => return errno,
            }
        }
        reason
    }
}

impl Stage<'_> {
    #[expect(unsafe_code, reason = "a child that shares our memory until it executes its program")]
    fn start(
        mut self,
        stack: &mut [u128],
        flags: i32,
        group: Option<BorrowedFd<'_>>,
        pid: &AtomicI32,
    ) -> io::Result<()> {
        // SAFETY: `child` follows the rule in the module's header, and takes a `Stage`, which outlives it.
        unsafe { clone::vfork(stack, flags, group, child, (&raw mut self).cast(), pid).map(drop) }
    }

    fn run(&mut self) -> Progress {
        if self.is_first {
            self.plan.enter_cgroups_and_sandbox()?;
        }
        match self.next_stack.take() {
            Some(stack) => at(Step::Namespaces, self.plan.join_namespaces(stack)),
            None => self.plan.become_task(),
        }
    }
}

#[expect(unsafe_code, reason = "between vfork and exec only the kernel may be called")]
extern "C" fn child(stage: *mut libc::c_void) -> libc::c_int {
    // SAFETY: `Stage::start` passes itself, and is suspended meanwhile.
    let stage = unsafe { &mut *stage.cast::<Stage<'_>>() };
    if let Err(failure) = stage.run() {
        stage.plan.failure.set(Some(failure));
    }
    // SAFETY: ends this process without running anything that the parent registered.
    unsafe { libc::_exit(127) }
}

fn join(groups: &[&OwnedFd]) -> Progress {
    at(Step::Join, groups.iter().try_for_each(|group| rustix::io::write(group, b"0").map(drop)))
}

fn at<T>(step: Step, result: Result<T>) -> Progress {
    result.map(drop).map_err(|errno| (step, errno))
}
