//! Puts the parts of the host that hang or fail into its heartbeats, which need neither the core nor a disk.

use std::path::PathBuf;

use meros_agent_base::work_dir;
use meros_agent_services::Heartbeats;
use meros_runtime::disk_probe::DiskProbe;
use meros_services::liveness::HEARTBEAT_INTERVAL;

/// Never returns.
pub(super) async fn watch(
    folder: PathBuf,
    syslog: meros_agent_syslog::Handle,
    heartbeats: Heartbeats,
) {
    // Volumes may have a disk of their own.
    let probes = [DiskProbe::start(&folder), DiskProbe::start(&folder.join(work_dir::VOLUMES))];
    loop {
        let hung_folder = probes.iter().find_map(DiskProbe::hung_folder);
        heartbeats.set_troubles(hung_folder, syslog.is_failing());
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
    }
}
