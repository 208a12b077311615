//! Runtimes that the host seems to lack, but to which the previous agent may have left containers.
//!
//! A Docker daemon removes its socket when it stops, and with `live-restore` its containers run on. To report
//! them as gone would start their tasks a second time.

use std::fs;
use std::sync::Arc;

use meros_agent_base::host::Host;
use meros_agent_base::sandbox::paths;
use meros_agent_base::work_dir::RUNTIMES;
use meros_agent_containers::containerizer::Found;
use meros_agent_core::Agent;
use meros_plugin_api::Plugins;
use meros_plugin_api::container_runtime::RuntimeFactory;
use meros_proto::ids::ContainerId;
use meros_runtime::whole_file;
use tracing::warn;

pub(crate) struct Standby(Vec<(Arc<dyn RuntimeFactory>, Vec<ContainerId>)>);

impl Standby {
    /// Takes them out of `plugins`.
    pub(crate) fn take(plugins: &mut Plugins) -> Self {
        let all = plugins.container_runtimes.extract_if(.., |it| it.is_standby());
        Self(all.map(|factory| (factory, Vec::new())).collect())
    }

    /// Notes the containers that may be theirs. Call it before the built-in runtime removes the traces of its own.
    pub(crate) fn survey(&mut self, core: &Agent, host: &Host) {
        let provisions = paths::provisions_dir(&host.work_dir);
        let noted = fs::read_to_string(host.work_dir.join(RUNTIMES)).unwrap_or_default();
        for (factory, containers) in &mut self.0 {
            // Otherwise a container that was starting may have been the built-in runtime's.
            *containers = match noted.lines().any(|it| it == line(&**factory, host)) {
                true => core.expected_containers(factory.kind()),
                false => core.running_containers(factory.kind(), &host.boot_id),
            };
            containers.retain(|it| !provisions.join(it.as_str()).exists());
        }
    }

    /// Tells the next agent of this boot which runtimes this one has.
    pub(crate) fn note_runtimes(plugins: &Plugins, host: &Host) {
        let all =
            String::from_iter(plugins.container_runtimes.iter().map(|it| line(&**it, host) + "\n"));
        let path = host.work_dir.join(RUNTIMES);
        if fs::read_to_string(&path).unwrap_or_default() != all
            && let Err(error) = whole_file::replace(&path, all.as_bytes(), 0o600)
        {
            warn!(%error, "could not record the agent's runtimes");
        }
    }

    /// Those with containers that the built-in runtime hasn't `found`.
    pub(crate) fn needed(self, found: &[Found]) -> Vec<Arc<dyn RuntimeFactory>> {
        let needed = self.0.into_iter().filter_map(|(factory, mut containers)| {
            containers.retain(|it| found.iter().all(|own| own.container() != it));
            (!containers.is_empty()).then(|| {
                warn!(
                    runtime = %factory.kind(),
                    containers = containers.len(),
                    "waiting for the runtime of the previous agent's containers; \
                     --containerizers=mesos gives them up"
                );
                factory
            })
        });
        needed.collect()
    }
}

fn line(factory: &dyn RuntimeFactory, host: &Host) -> String {
    format!("{} {}", factory.kind(), host.boot_id)
}
