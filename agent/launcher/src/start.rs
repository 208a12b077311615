//! Starts one task: creates its cgroups and sandbox files, and executes its program in a new
//! process, the [`child`](super::child).

use std::{
    cell::Cell,
    ffi::CString,
    io,
    os::fd::{AsFd, AsRawFd, OwnedFd},
    path::Path,
    ptr,
    sync::{
        Arc,
        atomic::{AtomicI32, Ordering},
    },
    time::Duration,
};

use rustix::fs::{Mode, OFlags};

use super::{
    cgroups,
    child::{Plan, Stack, Step},
    output::Outputs,
    pidfd,
    setup::{DevicePrograms, Setup, SetupStep},
    wire::{Credentials, Start},
};

/// Where programs are searched for when the environment has no `PATH`.
const DEFAULT_PATH: &[u8] = b"/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// How often, a millisecond apart, the removal of a failed start's cgroups is tried.
const CLEAN_TRIES: u32 = 100;

/// What all starts have in common.
#[derive(Debug)]
pub(crate) struct Common {
    /// `/dev/null`, to read from.
    pub(crate) null: OwnedFd,
    /// The `oom_score_adj` of tasks, when the launcher's own was changed.
    pub(crate) oom_score: Option<Vec<u8>>,
    pub(crate) outputs: Arc<Outputs>,
    device_programs: DevicePrograms,
}

impl Common {
    pub(crate) fn new(null: OwnedFd, oom_score: Option<Vec<u8>>, outputs: Arc<Outputs>) -> Self {
        Self { null, oom_score, outputs, device_programs: DevicePrograms::default() }
    }
}

/// A program that was executed.
#[derive(Debug)]
pub(crate) struct Started {
    pub(crate) pid: i32,
    /// See [`pidfd::identity`]; 0 for one that ended at once.
    pub(crate) identity: u64,
    /// Readable when the task ran out of memory.
    pub(crate) oom_events: Option<OwnedFd>,
}

/// A program that could not be executed.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) step: String,
    pub(crate) errno: i32,
}

/// Starts a task. `pid` is set by the kernel before the child runs its first instruction.
///
/// After a failure nothing of the task is left but its sandbox; a child that was created before the
/// failure has to be reaped by the event thread.
pub(crate) fn start(
    order: &Start,
    common: &Common,
    stack: &mut Stack,
    pid: &AtomicI32,
) -> Result<Started, Failure> {
    let program = Program::of(order)?;
    let plain = switch_user(order.user.as_ref());
    let setup = order.setup.as_deref().unwrap_or(&plain);
    let files = Files::open(order, setup, &common.outputs)?;
    let started = join_and_run(order, setup, common, &program, &files, stack, pid);
    if started.is_err() {
        remove_groups(order);
    }
    started
}

/// The setup of a task that brings none.
fn switch_user(user: Option<&Credentials>) -> Setup {
    let steps = |Credentials { uid, gid, groups }| {
        [SetupStep::SetGroups { gid, groups }, SetupStep::SetUser { uid, capabilities: None }]
    };
    Setup { steps: user.cloned().into_iter().flat_map(steps).collect(), ..Setup::default() }
}

fn join_and_run(
    order: &Start,
    setup: &Setup,
    common: &Common,
    program: &Program,
    files: &Files,
    stack: &mut Stack,
    pid: &AtomicI32,
) -> Result<Started, Failure> {
    let mut groups = Vec::with_capacity(order.groups.len());
    for group in &order.groups {
        groups.push(cgroups::make(group).map_err(|(step, error)| failure(step, &error))?);
    }
    for step in &setup.steps {
        let done = match step {
            SetupStep::RestrictDevices { cgroup, program } => {
                common.device_programs.attach(cgroup, program).map_err(Into::into)
            }
            SetupStep::JoinCgroup(dir) => {
                cgroups::enter(cgroups::path(dir.as_bytes())).map(|group| groups.push(group))
            }
            _ => Ok(()),
        };
        done.map_err(|error| failure(step.to_string(), &error))?;
    }
    // There is only one v2 hierarchy, so that at most one group belongs to it.
    groups.sort_by_key(|group| group.dir.is_none());
    let birthplace = groups.first().and_then(|group| group.dir.as_ref());
    let oom_events = match &order.oom_watch {
        Some(dir) => Some(watch_oom(cgroups::path(dir)).map_err(|e| failure("watch memory", &e))?),
        None => None,
    };
    let joins: Vec<&OwnedFd> = groups.iter().map(|group| &group.procs).collect();
    let argv = pointers(&program.argv);
    let env = pointers(&program.env);
    let candidates = pointers(&program.candidates);
    // Mounts take locks of the whole host, so they shouldn't run with the task's small share of the CPU.
    let others = joins.get(usize::from(birthplace.is_some())..).unwrap_or_default();
    let is_late = birthplace.is_some() && setup.steps.contains(&SetupStep::CgroupNamespace);
    let (early, late) = others.split_at(if is_late { 0 } else { others.len() });
    let mut plan = Plan {
        joins: early,
        late_joins: late,
        sandbox: &files.sandbox,
        stdio: [files.stdin.as_ref().unwrap_or(&common.null), &files.stdout, &files.stderr],
        oom_score: common.oom_score.as_deref(),
        setup,
        parent: files.parent.as_ref().map(AsFd::as_fd),
        outer_user_namespace: files.outer_user_namespace.as_ref().map(AsFd::as_fd),
        inner_user_namespace: files.inner_user_namespace.as_ref().map(AsFd::as_fd),
        launcher: std::process::id(),
        candidates: &candidates,
        argv: &argv,
        env: &env,
        pid,
        failure: Cell::new(None),
        in_use: Cell::new(0),
        has_joined: Cell::new(false),
    };
    match plan.spawn(stack, birthplace.map(AsFd::as_fd)) {
        Err(error) if error.kind() == io::ErrorKind::Unsupported => {
            (plan.joins, plan.late_joins) = (&joins, &[]);
            plan.spawn(stack, None)
        }
        outcome => outcome,
    }
    .map_err(|error| failure("start a process", &error))?;
    let pid = pid.load(Ordering::SeqCst);
    match plan.failure.get() {
        None => Ok(Started { pid, identity: identity(pid), oom_events }),
        Some((step, errno)) => Err(failure(describe(step, order, setup), &errno.into())),
    }
}

fn identity(pid: i32) -> u64 {
    pidfd::open(pid).map_or(0, |process| pidfd::identity(process.as_fd()))
}

/// Waits until the last process has left them: it has ended, but the kernel may still be removing
/// it.
fn remove_groups(order: &Start) {
    for group in order.groups.iter().rev() {
        let dir = cgroups::path(&group.dir);
        for _ in 0..CLEAN_TRIES {
            match cgroups::remove(dir) {
                Ok(cgroups::Removal::Busy) => {
                    cgroups::kill(dir);
                    std::thread::sleep(Duration::from_millis(1));
                }
                _ => break,
            }
        }
    }
}

/// Makes a v1 memory cgroup report when it is out of memory.
fn watch_oom(dir: &Path) -> io::Result<OwnedFd> {
    use rustix::event::{EventfdFlags, eventfd};
    let events = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
    let flags = OFlags::RDONLY | OFlags::CLOEXEC;
    let control = rustix::fs::open(dir.join("memory.oom_control"), flags, Mode::empty())?;
    let request = format!("{} {}", events.as_raw_fd(), control.as_raw_fd());
    cgroups::write(&dir.join("cgroup.event_control"), request.as_bytes())?;
    Ok(events)
}

/// The program to execute, in the form that the kernel takes.
struct Program {
    candidates: Vec<CString>,
    argv: Vec<CString>,
    env: Vec<CString>,
}

impl Program {
    fn of(order: &Start) -> Result<Self, Failure> {
        Ok(Self {
            candidates: candidates(&order.program, &order.env)?,
            argv: order.argv.iter().map(|bytes| c_string(bytes)).collect::<Result<_, _>>()?,
            env: order.env.iter().map(|bytes| c_string(bytes)).collect::<Result<_, _>>()?,
        })
    }
}

/// The files that a name may refer to, in the order in which `execvp` tries them.
fn candidates(program: &[u8], env: &[Vec<u8>]) -> Result<Vec<CString>, Failure> {
    if program.is_empty() || program.contains(&b'/') {
        return Ok(vec![c_string(program)?]);
    }
    let path = env.iter().rev().find_map(|variable| variable.strip_prefix(b"PATH="));
    path.unwrap_or(DEFAULT_PATH)
        .split(|byte| *byte == b':')
        .map(|dir| match dir {
            // An empty entry is the working directory.
            [] => c_string(program),
            dir => c_string(&[dir, b"/", program].concat()),
        })
        .collect()
}

/// The files that the child needs.
struct Files {
    sandbox: CString,
    stdin: Option<OwnedFd>,
    stdout: OwnedFd,
    stderr: OwnedFd,
    parent: Option<OwnedFd>,
    outer_user_namespace: Option<OwnedFd>,
    inner_user_namespace: Option<OwnedFd>,
}

impl Files {
    fn open(order: &Start, setup: &Setup, outputs: &Outputs) -> Result<Self, Failure> {
        let sandbox = cgroups::path(&order.sandbox);
        let open_log = |name: &str| {
            let path = sandbox.join(name);
            // The task can write to its sandbox: a link in the place of its output must not be
            // followed.
            let flags = OFlags::WRONLY
                | OFlags::APPEND
                | OFlags::CREATE
                | OFlags::NOFOLLOW
                | OFlags::NOCTTY
                | OFlags::CLOEXEC;
            let opened = rustix::fs::open(&path, flags, Mode::from_raw_mode(0o644))
                .and_then(|file| own(file, order.user.as_ref()));
            opened.map_err(|error| failure(format!("open {}", path.display()), &error.into()))
        };
        let open = |path: &CString, flags| {
            let flags = OFlags::from_bits_retain(flags) | OFlags::NOCTTY | OFlags::CLOEXEC;
            rustix::fs::open(path, flags, Mode::empty())
                .map_err(|error| failure(format!("open {path:?}"), &error.into()))
        };
        let [stdin, stdout, stderr] =
            setup.stdio.each_ref().map(|it| it.as_ref().map(|(path, flags)| open(path, *flags)));
        let namespace =
            |path: &Option<CString>| path.as_ref().map(|path| open(path, 0)).transpose();
        let parent = setup.parent.as_ref().map(|parent| {
            let found = pidfd::open_same(parent.pid, parent.identity).ok().flatten();
            found.ok_or(Failure { step: "its parent container has ended".to_owned(), errno: 0 })
        });
        let [stdout, stderr] = match (stdout.transpose()?, stderr.transpose()?) {
            (Some(stdout), Some(stderr)) => [stdout, stderr],
            (stdout, stderr) => {
                let files = [open_log("stdout")?, open_log("stderr")?];
                let pipes = outputs.open(&order.container, sandbox, files);
                let [out, err] = pipes.map_err(|it| failure("create pipes for its output", &it))?;
                [stdout.unwrap_or(out), stderr.unwrap_or(err)]
            }
        };
        Ok(Self {
            stdin: stdin.transpose()?,
            stdout,
            stderr,
            parent: parent.transpose()?,
            outer_user_namespace: namespace(&setup.outer_user_namespace)?,
            inner_user_namespace: namespace(&setup.inner_user_namespace)?,
            sandbox: c_string(&order.sandbox)?,
        })
    }
}

fn own(file: OwnedFd, user: Option<&Credentials>) -> rustix::io::Result<OwnedFd> {
    if let Some(user) = user {
        let owner = rustix::fs::Uid::from_raw(user.uid);
        rustix::fs::fchown(&file, Some(owner), Some(rustix::fs::Gid::from_raw(user.gid)))?;
    }
    Ok(file)
}

fn c_string(bytes: &[u8]) -> Result<CString, Failure> {
    CString::new(bytes).map_err(|_| Failure {
        step: format!("pass on {:?}", String::from_utf8_lossy(bytes)),
        errno: libc::EINVAL,
    })
}

/// A NULL-terminated array over strings that outlive it.
fn pointers(strings: &[CString]) -> Vec<*const libc::c_char> {
    strings.iter().map(|string| string.as_ptr()).chain([ptr::null()]).collect()
}

fn failure(step: impl Into<String>, error: &io::Error) -> Failure {
    Failure { step: step.into(), errno: error.raw_os_error().unwrap_or(libc::EIO) }
}

fn describe(step: Step, order: &Start, setup: &Setup) -> String {
    match step {
        Step::Join => "join its cgroups".to_owned(),
        Step::Sandbox => format!("enter {}", String::from_utf8_lossy(&order.sandbox)),
        Step::OomScore => "set its oom_score_adj".to_owned(),
        Step::Namespaces => "enter its namespaces".to_owned(),
        Step::Session => "begin a session".to_owned(),
        Step::Output => "redirect its output".to_owned(),
        Step::Setup(index) => setup.steps[index].to_string(),
        Step::Exec => format!("exec {}", String::from_utf8_lossy(&order.program)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_without_a_slash_is_looked_for_in_the_path_of_the_task() {
        let found = |program: &str, env: &[&str]| -> Vec<String> {
            let env: Vec<_> = env.iter().map(|v| v.as_bytes().to_vec()).collect();
            let found = candidates(program.as_bytes(), &env).expect("no NUL in it");
            found.iter().map(|path| path.to_string_lossy().into_owned()).collect()
        };
        assert_eq!(found("/bin/true", &["PATH=/x"]), ["/bin/true"]);
        assert_eq!(found("./run", &["PATH=/x"]), ["./run"]);
        assert_eq!(found("run", &["PATH=/a::/b"]), ["/a/run", "run", "/b/run"]);
        assert_eq!(found("run", &["PATH=/a", "PATH=/b"]), ["/b/run"]);
        assert_eq!(found("run", &[]).len(), 6);
        assert_eq!(found("", &["PATH=/a"]), [""]);
        assert!(candidates(b"a\0b", &[]).is_err());
    }
}
