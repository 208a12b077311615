//! What a container sends and receives, where it has a network of its own.
//!
//! One on its host's network has no counters of its own: nothing is reported, as in Mesos.

use std::fs;

use meros_proto::v1::ResourceStatistics;

pub fn measure(usage: &mut ResourceStatistics, pid: u32) {
    let network = |pid: &str| fs::read_link(format!("/proc/{pid}/ns/net")).ok();
    let (own, host) = (network(&pid.to_string()), network("self"));
    if own.is_some() && own != host {
        let devices = fs::read_to_string(format!("/proc/{pid}/net/dev"));
        add_up(usage, &devices.unwrap_or_default());
    }
}

/// Sums up `/proc/net/dev` over all devices but the loopback.
fn add_up(usage: &mut ResourceStatistics, devices: &str) {
    let mut sums = [0_u64; 12];
    // Two lines of headings, then `name: ` and the columns.
    for (name, columns) in devices.lines().filter_map(|line| line.split_once(':')) {
        if name.trim() == "lo" {
            continue;
        }
        for (sum, column) in sums.iter_mut().zip(columns.split_whitespace()) {
            *sum += column.parse::<u64>().unwrap_or_default();
        }
    }
    // Bytes, packets, errors and drops come first, and again after eight columns.
    let [
        rx_bytes,
        rx_packets,
        rx_errors,
        rx_dropped,
        _,
        _,
        _,
        _,
        tx_bytes,
        tx_packets,
        tx_errors,
        tx_dropped,
    ] = sums;
    usage.net_rx_bytes = Some(rx_bytes);
    usage.net_rx_packets = Some(rx_packets);
    usage.net_rx_errors = Some(rx_errors);
    usage.net_rx_dropped = Some(rx_dropped);
    usage.net_tx_bytes = Some(tx_bytes);
    usage.net_tx_packets = Some(tx_packets);
    usage.net_tx_errors = Some(tx_errors);
    usage.net_tx_dropped = Some(tx_dropped);
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEVICES: &str = "\
Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
    lo:    9999      99    9    9    0     0          0         0     9999      99    9    9    0     0       0          0
  eth0:    1000      10    1    2    0     0          0         0     2000      20    3    4    0     0       0          0
  eth1:       5       1    0    0    0     0          0         0        6       1    0    0    0     0       0          0
";

    #[test]
    fn all_devices_of_a_container_are_counted_together() {
        let mut usage = ResourceStatistics::default();
        add_up(&mut usage, DEVICES);
        let expected = ResourceStatistics {
            net_rx_bytes: Some(1005),
            net_rx_packets: Some(11),
            net_rx_errors: Some(1),
            net_rx_dropped: Some(2),
            net_tx_bytes: Some(2006),
            net_tx_packets: Some(21),
            net_tx_errors: Some(3),
            net_tx_dropped: Some(4),
            ..Default::default()
        };
        assert_eq!(usage, expected);
    }

    #[test]
    fn of_the_hosts_network_nothing_is_told() {
        let mut usage = ResourceStatistics::default();
        for pid in [std::process::id(), u32::MAX] {
            measure(&mut usage, pid);
            assert_eq!(usage, ResourceStatistics::default());
        }
    }
}
