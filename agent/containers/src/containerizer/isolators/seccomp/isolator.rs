//! Chooses a container's profile.

use std::sync::Mutex;

use meros_agent_base::sandbox::paths::within;
use meros_launcher::setup::{Instruction, SetupStep};
use meros_proto::docker_options::BUILD_PROFILE;
use meros_runtime::sync::lock;
use meros_runtime::text_file;

use super::{built_in, filter, profile};
use crate::containerizer::config::ContainerizerConfig;
use crate::containerizer::isolators::isolator::{Container, Isolator, Plan};
use crate::containerizer::process_user::Mapping;

const DEFAULT: &str = "default";

#[derive(Debug, Default)]
pub(crate) struct Seccomp {
    /// The built-in filter for the capabilities that it was last needed for.
    cached: Mutex<Option<(u64, Vec<Instruction>)>>,
}

impl Seccomp {
    pub(crate) fn new(config: &ContainerizerConfig) -> Result<Self, String> {
        let seccomp = Self::default();
        config
            .flags
            .seccomp_profile_name
            .as_ref()
            .map(|name| seccomp.filter(config, name, 0))
            .transpose()?;
        Ok(seccomp)
    }

    fn filter(
        &self,
        config: &ContainerizerConfig,
        name: &str,
        capabilities: u64,
    ) -> Result<Vec<Instruction>, String> {
        let failed = |why: String| format!("seccomp profile {name:?}: {why}");
        let file = config
            .flags
            .seccomp_config_dir
            .as_ref()
            .zip(within(name))
            .map(|(dir, name)| dir.join(name));
        if let Some(file) = file.filter(|file| file.is_file()) {
            let text = text_file::read(file).map_err(|error| failed(error.to_string()))?;
            return profile::compile(&text, capabilities).map_err(failed);
        }
        if name == BUILD_PROFILE {
            return built_in::for_builds(capabilities);
        }
        if name.trim_end_matches(".json") != DEFAULT {
            return Err(failed("there is no such file in --seccomp-config-dir".to_owned()));
        }
        match &mut *lock(&self.cached) {
            Some((known, filter)) if *known == capabilities => Ok(filter.clone()),
            stale => Ok(stale.insert((capabilities, built_in::default(capabilities)?)).1.clone()),
        }
    }
}

impl Isolator for Seccomp {
    fn prepares_exec(&self) -> bool {
        true
    }

    fn prepare(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        let asked = container.request.linux.seccomp.as_ref();
        let name = match (
            asked.and_then(|it| it.profile_name.as_deref()),
            asked.is_some_and(|it| it.unconfined()),
        ) {
            (Some(_), true) => {
                return Err("an unconfined container can't have a seccomp profile".to_owned());
            }
            (None, true) => None,
            (name, false) => name
                .or(container.config.flags.seccomp_profile_name.as_deref())
                .or(container.image.filter(|_| filter::IS_SUPPORTED).map(|_| DEFAULT)),
        };
        if container.image.is_some() && container.user.mapping == Mapping::SingleUser {
            plan.filters.push(SetupStep::Seccomp(built_in::single_user()?));
        }
        if let Some(name) = name {
            let unchanged = if container.user.is_privileged { u64::MAX } else { 0 };
            let capabilities = plan.capabilities.map_or(unchanged, |sets| sets.bounding);
            plan.filters.push(SetupStep::Seccomp(self.filter(
                container.config,
                name,
                capabilities,
            )?));
            // Loading needs this or CAP_SYS_ADMIN.
            plan.no_new_privileges |= !rustix::process::geteuid().is_root();
        }
        Ok(())
    }
}
