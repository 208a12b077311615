//! Sysctls of a container's own namespaces, and its `oom_score_adj`.
//!
//! On an agent without root, some kernels, such as 6.1, hide `net.core.*`, so a task can't set
//! those.

use meros_launcher::setup::SetupStep;
use meros_proto::docker_values::is_ipc_sysctl;
use meros_proto::root_options::RootOption;

use super::isolator::{Container, Isolator, Plan, c_text};
use crate::containerizer::request::Network;

#[derive(Debug)]
pub(super) struct KernelSettings;

impl Isolator for KernelSettings {
    fn prepare(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        let request = container.request;
        let own_network = request.network != Network::Inherited;
        let own_ipc = plan.setup.new_namespaces & libc::CLONE_NEWIPC != 0;
        for (name, value) in &request.sysctls {
            let path = file_of(name, own_network, own_ipc);
            let path = c_text(path.map_err(|why| format!("the sysctl {name:?} {why}"))?)?;
            plan.setup.steps.push(SetupStep::Configure { path, value: value.clone() });
        }
        if let Some(score) = request.oom_score {
            if score < 0 {
                container.user.check(RootOption::OomScore, container.spec)?;
            }
            let path = c"/proc/self/oom_score_adj".into();
            plan.setup.steps.push(SetupStep::Configure { path, value: score.to_string() });
        }
        Ok(())
    }
}

/// Any other than those of its own namespaces would change the host.
fn file_of(name: &str, own_network: bool, own_ipc: bool) -> Result<String, &'static str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    match (name.starts_with("net."), is_ipc_sysctl(name)) {
        _ if !name.bytes().all(is_plain) => Err("is not a valid name"),
        (true, _) if !own_network => Err("needs a network of the container's own"),
        (_, true) if !own_ipc => Err("needs an IPC namespace of the container's own"),
        (false, false) => Err("would change the whole host"),
        _ => Ok(format!("/proc/sys/{}", name.replace('.', "/"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sysctls_of_the_containers_own_namespaces_have_a_file() {
        let file = file_of("net.core.somaxconn", true, false);
        assert_eq!(file.as_deref(), Ok("/proc/sys/net/core/somaxconn"));
        assert!(file_of("kernel.shmmax", false, true).is_ok());
        for (name, own_network, own_ipc) in [
            ("net.core.somaxconn", false, true),
            ("fs.mqueue.msg_max", true, false),
            ("vm.max_map_count", true, true),
            ("net./../vm/swappiness", true, true),
        ] {
            assert!(file_of(name, own_network, own_ipc).is_err(), "{name}");
        }
    }
}
