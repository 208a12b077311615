//! Decides which containers see their volumes through id-mapped mounts, on an agent with `--userns-remap`.
//!
//! Such a mount exchanges the host's ids 0 to 65535 with the remapped ones. A remapped container then has root's rights
//! to the files, which is a way to root on the host. So it needs a user of `--userns-trusted-users`. An exempt container
//! is root anyway, and gets one for the files that remapped containers wrote.
//!
//! For a remapped container, a folder is mounted as it is if it, or one of its first 256 entries,
//! already has a remapped owner. So is a folder on a file system without id-mapped mounts.

use std::ffi::CString;
use std::os::fd::OwnedFd;
use std::path::Path;

use meros_launcher::setup::{Owners, can_map_owners};

use super::isolator::{Container, c_text, fd_path};
use super::user_namespace;
use crate::containerizer::flags::Flags;
use crate::containerizer::process_user::ROOT;
use crate::containerizer::request::{Volume, VolumeSource};

const IDS: u32 = 1 << 16;

#[derive(Debug)]
pub(super) struct VolumeOwners {
    /// The user namespace whose map is the exchange. No process is in it.
    exchange: Option<OwnedFd>,
}

impl VolumeOwners {
    /// Blocks.
    pub(super) fn new(flags: &Flags) -> Self {
        let create = |map: &str| {
            let write = |pid, file| std::fs::write(format!("/proc/{pid}/{file}"), map);
            user_namespace::create(|pid| write(pid, "uid_map").and_then(|()| write(pid, "gid_map")))
        };
        let first = flags.userns_remap.filter(|_| rustix::process::geteuid().is_root());
        Self { exchange: first.and_then(|it| id_maps(it).iter().find_map(|map| create(map).ok())) }
    }

    /// `None`: the volume is mounted as it is.
    pub(super) fn of(&self, container: &Container<'_>, volume: &Volume) -> Option<Owners> {
        let first_remapped = container.image.and(container.config.flags.userns_remap)?;
        let is_persistent =
            |base: &Path| container.spec.volumes.iter().any(|it| it.directory == base);
        let source = match &volume.source {
            VolumeSource::Host(path)
            | VolumeSource::ExistingHost(path)
            | VolumeSource::Prepared(path) => path.clone(),
            VolumeSource::Beneath { base, path } if is_persistent(base) => base.join(path),
            _ => return None,
        };
        let notice = format!(
            "meros: the volume at {:?} has owners that may keep this container out. {}\n",
            volume.target,
            remedy(container, &source)
        );
        let is_remapped = container.user.id_offset.is_some();
        Some(Owners { first_remapped, is_remapped, exchange: self.exchange_for(container), notice })
    }

    /// Whether the container would see the host's root as its own at `path`.
    pub(super) fn can_map(&self, container: &Container<'_>, path: &Path) -> bool {
        let both = c_text(path).ok().zip(self.exchange_for(container));
        both.is_some_and(|(path, exchange)| can_map_owners(&path, &exchange))
    }

    fn exchange_for(&self, container: &Container<'_>) -> Option<CString> {
        let is_allowed = container.user.id_offset.is_none() || is_trusted(container);
        self.exchange.as_ref().filter(|_| is_allowed).map(fd_path)
    }
}

/// Whether it is remapped, and yet has root's rights to its volumes.
pub(super) fn is_trusted(container: &Container<'_>) -> bool {
    container.user.id_offset.is_some() && container.config.flags.trusts(container.spec)
}

/// What gives a container the files at `source`, as a sentence.
pub(super) fn remedy(container: &Container<'_>, source: &Path) -> String {
    let (uid, gid) = container.user.owner().unwrap_or_default();
    let other = match container.user.id_offset {
        Some(_) if is_trusted(container) => {
            ". They can't be id-mapped, so otherwise give the task the option userns=host"
                .to_owned()
        }
        Some(_) if !container.spec.is_confined => {
            let user = container.spec.user.as_deref().unwrap_or(ROOT);
            format!(". Otherwise add {user} to the agent's --userns-trusted-users")
        }
        _ => String::new(),
    };
    if is_of_system(source) {
        return format!("They are the host's own, so don't change their owners{other}.");
    }
    format!(
        "If the files are only for this app, run `chown -R {uid}:{gid} {source:?}` on the host{other}."
    )
}

/// Whether other owners there would break the host.
fn is_of_system(path: &Path) -> bool {
    let whole = [
        "/bin", "/boot", "/dev", "/etc", "/lib", "/proc", "/run", "/sbin", "/sys", "/usr",
        "/var/run",
    ];
    let shared = ["/", "/home", "/opt", "/root", "/tmp", "/var", "/var/lib", "/var/log"];
    whole.iter().any(|top| path.starts_with(top)) || shared.iter().any(|it| path == Path::new(it))
}

/// The exchange with all other ids unchanged, and without those for an agent that lacks them.
fn id_maps(first: u32) -> [String; 2] {
    let (exchange, end) = (format!("0 {first} {IDS}\n{first} 0 {IDS}\n"), first + IDS);
    let others = [(IDS, first - IDS), (end, u32::MAX - end)].into_iter().filter(|it| it.1 > 0);
    let whole =
        others.fold(exchange.clone(), |all, (id, count)| format!("{all}{id} {id} {count}\n"));
    [whole, exchange]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_is_told_to_give_the_hosts_own_files_away() {
        assert!(["/", "/proc", "/etc/ssl", "/var/log/"].iter().all(|it| is_of_system(it.as_ref())));
        assert!(
            !["/data", "/var/lib/app", "/home/me/site"].iter().any(|it| is_of_system(it.as_ref()))
        );
    }
}
