//! Checks nftables. Changes no rule.

use meros_agent::host_probes;

use super::{Finding, is_root, output_of};

pub(super) fn nftables() -> Vec<Finding> {
    let effect = "bridged containers can't connect to other hosts, and the agent forwards their TCP ports itself";
    let finding = match is_root().then(host_probes::nftables) {
        None => Finding::Warning(format!("{effect}: run it as root")),
        Some(Err(error)) => Finding::Warning(format!(
            "{effect} ({error}): install the package nftables, on a kernel with nf_tables and NAT"
        )),
        Some(Ok(())) if output_of("conntrack", &["--version"]).is_none() => Finding::Warning(
            "UDP clients of a service may stay with an instance that is gone: install the package conntrack"
                .to_owned(),
        ),
        Some(Ok(())) => Finding::Fine("the kernel forwards published ports".to_owned()),
    };
    vec![finding]
}
