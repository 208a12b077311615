//! One user namespace for all containers of an agent.
//!
//! Without root it is entered first, and owns the other namespaces. With `--userns-remap` it is entered
//! last, so that the container's root has no power over its mounts and network either.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use meros_launcher::setup::SetupStep;
use rustix::process::{getegid, geteuid};
use rustix::thread::{UnshareFlags, unshare_unsafe};

use super::isolator::{Container, Isolator, Plan, c_text, fd_path};
use super::privileges::{Privileges, id_maps, write_id_maps};
use crate::containerizer::config::ContainerizerConfig;

#[derive(Debug)]
pub(super) struct UserNamespace(Option<OwnedFd>);

impl UserNamespace {
    pub(super) fn new(config: &ContainerizerConfig) -> Result<Self, String> {
        let map = |uid, gid, count| {
            create(|pid| Ok(write_id_maps(&id_maps(&pid.to_string(), uid, gid, count))?))
        };
        let privileges = Privileges::get();
        let created = match (privileges, config.flags.userns_remap) {
            (Privileges::Root, Some(offset)) => map(offset, offset, 1 << 16).map_err(|error| {
                io::Error::other(format!(
                    "{error}; --userns-remap needs user.max_user_namespaces above 0, and the ids from {offset} on"
                ))
            }),
            (_, Some(_)) if geteuid().is_root() => {
                return Err(format!("--userns-remap: {}", Privileges::obstacle().unwrap_or_default()));
            }
            (_, Some(_)) => return Err("--userns-remap needs root".to_owned()),
            (Privileges::Rootless, None) => match privileges.subordinate_ids() {
                Some(ids) => ids.namespace.try_clone(),
                None => map(geteuid().as_raw(), getegid().as_raw(), 1),
            },
            (_, None) => return Ok(Self(None)),
        };
        created
            .map(|it| Self(Some(it)))
            .map_err(|error| format!("create a user namespace: {error}"))
    }
}

impl Isolator for UserNamespace {
    fn prepares_exec(&self) -> bool {
        true
    }

    fn prepare(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        let own = self.0.as_ref().map(fd_path);
        if container.user.id_offset.is_some() {
            plan.state.id_offset = container.user.id_offset;
            plan.setup.inner_user_namespace = match container.parent.zip(container.spec.exec()) {
                Some(((pid, _), _)) => Some(c_text(format!("/proc/{pid}/ns/user"))?),
                None => own,
            };
            plan.restrictions.push(SetupStep::EnterUserNamespace);
        } else if container.parent_has(libc::CLONE_NEWUSER) {
            plan.share_namespaces(container, libc::CLONE_NEWUSER);
        } else if plan.state.namespaces != 0 && Privileges::get() == Privileges::Rootless {
            plan.state.namespaces |= libc::CLONE_NEWUSER;
            plan.setup.outer_user_namespace = own;
        }
        Ok(())
    }
}

/// Ids can be mapped only while a process is in the namespace, and from outside.
#[expect(unsafe_code, reason = "a step between fork and exec")]
pub(super) fn create(map: impl FnOnce(u32) -> io::Result<()>) -> io::Result<OwnedFd> {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "read line"]).stdin(Stdio::piped());
    // SAFETY: one system call, which leaves descriptors as they are.
    unsafe { command.pre_exec(|| Ok(unshare_unsafe(UnshareFlags::NEWUSER)?)) };
    let mut holder = command.spawn()?;
    let mapped = map(holder.id());
    let namespace = File::open(format!("/proc/{}/ns/user", holder.id()));
    holder.wait()?;
    mapped?;
    Ok(namespace?.into())
}
