//! Disk limits by XFS project quotas: a write beyond `disk` fails, and nothing is measured or killed.
//!
//! A project covers the sandbox and the changes to the image, also those of nested containers. Its id is
//! free again when its last file is deleted, which the kernel knows: so no ids are stored.

use std::fs::{self, File};
use std::io;
use std::ops::RangeInclusive;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Mutex;

use meros_launcher::sys::check;
use meros_proto::containers::Limits;
use meros_runtime::sync::lock;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use tracing::warn;

use super::isolator::{Container, Isolator, Plan};
use crate::containerizer::config::ContainerizerConfig;
use crate::containerizer::state::State;

const PROJECT_QUOTA: i32 = 2;
const GET_ATTRIBUTES: u32 = 0x801c_581f;
const SET_ATTRIBUTES: u32 = 0x401c_5820;
const INHERIT_PROJECT: u32 = 0x200;

#[derive(Debug)]
pub(super) struct XfsQuota {
    /// The work directory, if quotas are used.
    disk: Option<File>,
    projects: RangeInclusive<u32>,
    last: Mutex<u32>,
}

impl XfsQuota {
    pub(super) fn new(config: &ContainerizerConfig) -> Self {
        let projects = config.flags.xfs_project_range.clone().unwrap_or(5000..=10_000);
        let open = || File::open(&config.work_dir).and_then(|disk| is_free(&disk, 0).map(|_| disk));
        let disk =
            (config.enforce_disk_quota && config.flags.isolates("disk/xfs")).then(open).transpose();
        // Earlier releases ignored `--isolation`, so this doesn't stop the agent.
        let disk = disk.inspect_err(|error| warn!(%error, "disk/xfs needs Linux 5.14 and a work directory with prjquota: disk use is measured instead"));
        Self { disk: disk.unwrap_or_default(), last: Mutex::new(*projects.start()), projects }
    }

    fn allocate(&self, disk: &File, sandbox: &Path, bytes: u64) -> io::Result<u32> {
        let mut last = lock(&self.last);
        for project in (*last..=*self.projects.end()).chain(*self.projects.start()..*last) {
            if is_free(disk, project)? {
                *last = project;
                set_limit(disk, project, bytes)?;
                return assign(sandbox, project).map(|()| project);
            }
        }
        Err(io::Error::other("--xfs-project-range is exhausted"))
    }
}

impl Isolator for XfsQuota {
    fn prepare(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        let Some(disk) = &self.disk else { return Ok(()) };
        let failed = |error| format!("set the disk quota: {error}");
        plan.state.xfs_project = match (container.parent, container.spec.limits.disk_bytes) {
            (Some((_, parent)), _) => parent.xfs_project,
            (None, Some(bytes)) => {
                Some(self.allocate(disk, &container.spec.sandbox, bytes).map_err(failed)?)
            }
            (None, None) => None,
        };
        let Some(project) = plan.state.xfs_project else { return Ok(()) };
        fs::create_dir_all(container.directory)
            .and_then(|()| assign(container.directory, project))
            .map_err(failed)
    }

    fn update(&self, state: &State, limits: &Limits) {
        if let (Some(disk), Some(project), Some(bytes)) =
            (&self.disk, state.xfs_project, limits.disk_bytes)
            && let Err(error) = set_limit(disk, project, bytes)
        {
            warn!(%error, project, "could not change a disk quota");
        }
    }
}

fn is_free(disk: &File, project: u32) -> io::Result<bool> {
    match control(disk, libc::Q_GETQUOTA, project, 0) {
        Err(Errno::NOENT) => Ok(true),
        quota => Ok(quota?.dqb_curinodes == 0),
    }
}

fn set_limit(disk: &File, project: u32, bytes: u64) -> io::Result<()> {
    Ok(control(disk, libc::Q_SETQUOTA, project, bytes).map(drop)?)
}

#[expect(unsafe_code, reason = "quotactl_fd(2) has no safe wrapper among our dependencies")]
fn control(disk: &File, command: i32, project: u32, bytes: u64) -> rustix::io::Result<libc::dqblk> {
    // SAFETY: all zeros is a valid `dqblk`, which is what both commands take.
    unsafe {
        let mut quota = libc::dqblk {
            dqb_bhardlimit: bytes.div_ceil(1024),
            dqb_valid: libc::QIF_BLIMITS,
            ..std::mem::zeroed()
        };
        let command = libc::QCMD(command, PROJECT_QUOTA);
        check(libc::syscall(
            libc::SYS_quotactl_fd,
            disk.as_raw_fd(),
            command,
            project,
            &raw mut quota,
        ))
        .map(|_| quota)
    }
}

/// Includes what was fetched. New files inherit the project.
#[expect(unsafe_code, reason = "FS_IOC_FSSETXATTR has no safe wrapper among our dependencies")]
pub(super) fn assign(directory: &Path, project: u32) -> io::Result<()> {
    let mut pending = vec![(directory.to_owned(), true)];
    while let Some((path, is_directory)) = pending.pop() {
        let file = rustix::fs::open(
            &path,
            OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC,
            Mode::empty(),
        )?;
        // `struct fsxattr`: the flags come first, and the project fourth.
        let mut attributes = [0_u32; 7];
        // SAFETY: the array has the size that both requests name.
        unsafe {
            check(libc::syscall(
                libc::SYS_ioctl,
                file.as_raw_fd(),
                GET_ATTRIBUTES,
                attributes.as_mut_ptr(),
            ))?;
            attributes[0] |= if is_directory { INHERIT_PROJECT } else { 0 };
            attributes[3] = project;
            check(libc::syscall(
                libc::SYS_ioctl,
                file.as_raw_fd(),
                SET_ATTRIBUTES,
                attributes.as_ptr(),
            ))?;
        }
        for entry in
            is_directory.then(|| fs::read_dir(path)).transpose()?.into_iter().flatten().flatten()
        {
            let kind = entry.file_type()?;
            pending
                .extend((kind.is_dir() || kind.is_file()).then(|| (entry.path(), kind.is_dir())));
        }
    }
    Ok(())
}
