//! Limits that a container has to ask for: processes, CPU bursts, disk throughput and huge pages.

use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use rustix::fs::{major, minor};

use super::cgroups::Version;
use super::isolator::{Container, Isolator, Plan};
use crate::containerizer::request::IoLimit;

/// A quarter of the kernel's default `pid_max`, so that a fork bomb leaves the host usable.
const PIDS_OF_IMAGES: u32 = 8192;
const PIDS_MAX: u32 = 1 << 22;

#[derive(Debug)]
pub(super) struct CgroupLimits;

impl Isolator for CgroupLimits {
    fn prepare(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        let Container { cgroups, request, spec, .. } = container;
        let mut limit = |controller, settings| {
            cgroups.limit(&mut plan.cgroups, spec.container.as_str(), controller, settings)
        };
        let is_v1 = |controller| cgroups.version(controller) == Some(Version::V1);
        if container.parent.is_some() && !request.linux.share_cgroups() {
            // The limits are in the plan, but the parent has to hand the controllers down.
            let usable =
                ["cpu", "memory"].into_iter().filter(|it| cgroups.version(it) == Some(Version::V2));
            usable.into_iter().try_for_each(|controller| limit(controller, Vec::new()))?;
        }
        let default = container.image.and(cgroups.version("pids")).map(|_| PIDS_OF_IMAGES);
        let confined = cgroups.version("pids").and(meros_namespaces::processes_max(&spec.labels));
        if let Some(pids) = request
            .pids_limit
            .into_iter()
            .chain(confined)
            .chain(container.config.flags.container_pids_limit)
            .min()
            .or(default)
            // Without the controller there is no limit anyway.
            .filter(|it| *it < u32::MAX || cgroups.version("pids").is_some())
        {
            limit("pids", vec![("pids.max", pids.min(PIDS_MAX).to_string())])?;
        }
        if let Some(burst) = request.cpu_burst_us {
            let file = if is_v1("cpu") { "cpu.cfs_burst_us" } else { "cpu.max.burst" };
            limit("cpu", vec![(file, burst.to_string())])?;
        }
        for (kind, device, rate) in &request.io_limits {
            let ((file, key), device) = (io_names(*kind), block_device(device)?);
            let setting = if is_v1("io") {
                (file, format!("{device} {rate}"))
            } else {
                ("io.max", format!("{device} {key}={rate}"))
            };
            limit("io", vec![setting])?;
        }
        for (page, bytes) in &request.huge_pages {
            let file = match (page >> 20, is_v1("hugetlb")) {
                (2, true) => "hugetlb.2MB.limit_in_bytes",
                (2, false) => "hugetlb.2MB.max",
                (1024, true) => "hugetlb.1GB.limit_in_bytes",
                (1024, false) => "hugetlb.1GB.max",
                _ => return Err("huge pages have 2m or 1g".to_owned()),
            };
            limit("hugetlb", vec![(file, bytes.to_string())])?;
        }
        Ok(())
    }
}

/// The file in v1, and the key in v2.
fn io_names(kind: IoLimit) -> (&'static str, &'static str) {
    match kind {
        IoLimit::ReadBytes => ("blkio.throttle.read_bps_device", "rbps"),
        IoLimit::WriteBytes => ("blkio.throttle.write_bps_device", "wbps"),
        IoLimit::Reads => ("blkio.throttle.read_iops_device", "riops"),
        IoLimit::Writes => ("blkio.throttle.write_iops_device", "wiops"),
    }
}

fn block_device(path: &Path) -> Result<String, String> {
    let found = path.metadata().ok().filter(|it| it.file_type().is_block_device());
    let device = found.ok_or_else(|| format!("{path:?} is not a block device"))?.rdev();
    Ok(format!("{}:{}", major(device), minor(device)))
}
