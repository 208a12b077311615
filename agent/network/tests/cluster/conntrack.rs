//! The limits of connection tracking.

use meros_agent_network::guard_conntrack;
use meros_test_kit::block_until;

use crate::lab::Lab;

const CLOSE_WAIT: &str = "/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_close_wait";

#[test]
fn the_timeout_of_half_closed_connections_is_raised_and_never_lowered() {
    let Some(mut lab) = Lab::new() else { return };
    lab.hosts[1].namespace.shell(&format!("echo 7200 > {CLOSE_WAIT}"));
    lab.publish();
    let read = format!("cat {CLOSE_WAIT}");
    assert_eq!(lab.hosts.each_ref().map(|host| host.namespace.shell(&read)), ["3600", "7200"]);

    let host = &lab.hosts[0].namespace;
    host.enter(|| {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let _entered = runtime.enter();
        let _guard = guard_conntrack();
        host.shell(&format!("echo 60 > {CLOSE_WAIT}"));
        block_until("the timeout is restored", || host.shell(&read) == "3600");
    });
}
