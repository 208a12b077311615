//! Controllers that only some containers need. Each costs time at every start, so the others don't get them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use meros_launcher::cgroups;

use super::hierarchy::{self, Hierarchy, Mount, Version};

/// Takes the processes of a v2 cgroup whose children have limits. No container has this name.
pub(super) const LEAF: &str = "main.leaf";

/// Hierarchies by the controller's name in v2.
#[derive(Debug, Default)]
pub(super) struct OnDemand(pub(super) BTreeMap<&'static str, Hierarchy>);

impl OnDemand {
    pub(super) fn detect(mounts: &[Mount], instance: &str) -> Self {
        let find = |name| hierarchy::find(mounts, name, instance).ok();
        let names = ["cpu", "memory", "pids", "io", "hugetlb", "devices"].into_iter();
        Self(
            names
                .filter_map(|name| {
                    Some((name, find(name).or_else(|| find("blkio").filter(|_| name == "io"))?))
                })
                .collect(),
        )
    }
}

/// Below the parent's cgroup if there is one. Creating one for the parent would leave it behind.
pub(super) fn directory(top: &Path, container: &str) -> PathBuf {
    let nested = container.rsplit_once('.').map(|(parent, name)| (directory(top, parent), name));
    nested
        .filter(|(parent, _)| parent.is_dir())
        .map_or_else(|| top.join(container), |(parent, name)| parent.join(name))
}

/// Makes a controller available to a cgroup that is about to be created.
pub(super) fn enable(
    hierarchy: &Hierarchy,
    top: &Path,
    cgroup: &Path,
    controller: &str,
) -> io::Result<()> {
    let is_needed = hierarchy.version == Version::V2 && cgroup != hierarchy.mount;
    let Some(parent) = cgroup.parent().filter(|_| is_needed) else { return Ok(()) };
    let file = parent.join("cgroup.subtree_control");
    if fs::read_to_string(&file)?.split_whitespace().any(|name| name == controller) {
        return Ok(());
    }
    enable(hierarchy, top, parent, controller)?;
    if !top.starts_with(parent) {
        vacate(parent)?;
    }
    cgroups::write(&file, format!("+{controller}").as_bytes())
}

/// Moves the processes of a cgroup into a leaf below it: in v2, a group with processes hands down no controller.
pub(super) fn vacate(group: &Path) -> io::Result<()> {
    fs::create_dir_all(group.join(LEAF))?;
    for pid in fs::read_to_string(group.join("cgroup.procs"))?.lines() {
        // It may have ended. If it stays, enabling the controller fails.
        let _ = cgroups::write(&group.join(LEAF).join("cgroup.procs"), pid.as_bytes());
    }
    Ok(())
}
