//! Options for limits: CPUs, memory, processes, block devices.

use bollard::models::{ResourcesBlkioWeightDevice, ResourcesUlimits, ThrottleDevice};
use meros_proto::docker_values::{self, boolean, bytes, bytes_or_unlimited, integer, nano_cpus};

use super::{Applied, push};
use crate::request::Draft;

pub(super) fn apply(draft: &mut Draft, key: &str, value: &str) -> Applied {
    let host = &mut draft.host;
    Some(match key {
        "cpus" => nano_cpus(value).map(|cpus| host.nano_cpus = Some(cpus)),
        "cpu-shares" => integer(value).map(|it| host.cpu_shares = Some(it)),
        "cpu-period" => integer(value).map(|it| host.cpu_period = Some(it)),
        "cpu-quota" => integer(value).map(|it| host.cpu_quota = Some(it)),
        "cpu-rt-period" => integer(value).map(|it| host.cpu_realtime_period = Some(it)),
        "cpu-rt-runtime" => integer(value).map(|it| host.cpu_realtime_runtime = Some(it)),
        "cpuset-cpus" => {
            host.cpuset_cpus = Some(value.to_owned());
            Ok(())
        }
        "cpuset-mems" => {
            host.cpuset_mems = Some(value.to_owned());
            Ok(())
        }
        "memory" => bytes(value).map(|it| host.memory = Some(it)),
        "memory-reservation" => bytes(value).map(|it| host.memory_reservation = Some(it)),
        "memory-swap" => bytes_or_unlimited(value).map(|it| host.memory_swap = Some(it)),
        "memory-swappiness" => swappiness(value).map(|it| host.memory_swappiness = it),
        "oom-kill-disable" => boolean(value).map(|on| host.oom_kill_disable = Some(on)),
        "oom-score-adj" => integer(value).map(|it| host.oom_score_adj = Some(it)),
        "pids-limit" => integer(value).map(|it| host.pids_limit = Some(it)),
        "shm-size" => bytes(value).map(|it| host.shm_size = Some(it)),
        "ulimit" => ulimit(value).map(|it| set_ulimit(&mut host.ulimits, it)),
        "blkio-weight" => integer(value).map(|it| host.blkio_weight = Some(it)),
        "blkio-weight-device" => {
            weight_device(value).map(|it| push(&mut host.blkio_weight_device, it))
        }
        "device-read-bps" => rate(value, bytes).map(|it| push(&mut host.blkio_device_read_bps, it)),
        "device-write-bps" => {
            rate(value, bytes).map(|it| push(&mut host.blkio_device_write_bps, it))
        }
        "device-read-iops" => {
            rate(value, integer).map(|it| push(&mut host.blkio_device_read_iops, it))
        }
        "device-write-iops" => {
            rate(value, integer).map(|it| push(&mut host.blkio_device_write_iops, it))
        }
        _ => return None,
    })
}

fn swappiness(value: &str) -> Result<Option<i64>, String> {
    match integer(value)? {
        -1 => Ok(None),
        it @ 0..=100 => Ok(Some(it)),
        it => Err(format!("{it} is not between 0 and 100")),
    }
}

fn ulimit(value: &str) -> Result<ResourcesUlimits, String> {
    let (kind, soft, hard) = docker_values::ulimit(value)?;
    let name = kind.as_str_name().trim_start_matches("RLMT_").to_ascii_lowercase();
    let [soft, hard] = [soft, hard].map(|it| Some(i64::try_from(it).unwrap_or(-1)));
    Ok(ResourcesUlimits { name: Some(name), soft, hard })
}

/// A later limit replaces an earlier one of its name.
pub(crate) fn set_ulimit(ulimits: &mut Option<Vec<ResourcesUlimits>>, ulimit: ResourcesUlimits) {
    let ulimits = ulimits.get_or_insert_default();
    ulimits.retain(|it| it.name != ulimit.name);
    ulimits.push(ulimit);
}

/// `/dev/sda:rate`.
fn rate(value: &str, parse: fn(&str) -> Result<i64, String>) -> Result<ThrottleDevice, String> {
    let (path, rate) = device(value)?;
    Ok(ThrottleDevice { path: Some(path), rate: Some(parse(rate)?) })
}

fn weight_device(value: &str) -> Result<ResourcesBlkioWeightDevice, String> {
    let (path, weight) = device(value)?;
    Ok(ResourcesBlkioWeightDevice { path: Some(path), weight: Some(integer(weight)?) })
}

fn device(value: &str) -> Result<(String, &str), String> {
    let parts = value.split_once(':').filter(|(path, _)| path.starts_with("/dev/"));
    let (path, rest) =
        parts.ok_or_else(|| format!("'{value}' doesn't begin with a device, as /dev/sda:"))?;
    Ok((path.to_owned(), rest))
}
