//! A Marathon's settings, complete: what the flags leave open is looked up here.

use std::time::Duration;

use meros_marathon_core::config::{Config as CoreConfig, GpuScheduling};
use meros_service::ServiceConfig;

use crate::flags::Flags;
use crate::measuring::Prometheus;

/// The configuration of a Marathon.
#[derive(Debug, Clone)]
pub struct Config {
    /// What all frameworks have.
    pub service: ServiceConfig,
    /// The container network of apps that name none.
    pub default_network_name: Option<String>,
    /// How many health and readiness checks may be under way.
    pub health_checks_at_once_max: usize,
    /// The most instances that a request may give one app.
    pub instances_max: u32,
    /// Where the queries of autoscaled apps go.
    pub prometheus: Prometheus,
    /// What the core decides by.
    pub core: CoreConfig,
}

/// An invalid flag.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// One of the flags that all frameworks have.
    #[error(transparent)]
    Service(#[from] meros_service::ConfigError),
    /// The range of service ports is empty.
    #[error("--local-port-min {min} is greater than --local-port-max {max}")]
    ServicePorts {
        /// The lower end.
        min: u16,
        /// The upper end.
        max: u16,
    },
}

impl TryFrom<Flags> for Config {
    type Error = ConfigError;

    fn try_from(flags: Flags) -> Result<Self, ConfigError> {
        let (min, max) = (flags.local_port_min, flags.local_port_max);
        if min > max {
            return Err(ConfigError::ServicePorts { min, max });
        }
        let core = core(&flags);
        let mut service = ServiceConfig::new(
            flags.service,
            flags.framework_name,
            flags.port,
            flags.work_dir,
            Duration::from_millis(flags.leader_timeout),
        )?;
        service.lacks = (core.gpu_scheduling != GpuScheduling::Sparing)
            .then_some("--gpu-scheduling-behavior sparing");
        Ok(Self {
            core,
            service,
            instances_max: flags.max_instances_per_app,
            prometheus: Prometheus {
                url: flags.prometheus_url,
                tenant_url: flags.prometheus_tenant_url,
                interval: Duration::from_millis(flags.prometheus_interval),
            },
            default_network_name: flags.default_network_name,
            health_checks_at_once_max: flags.max_concurrent_marathon_health_checks,
        })
    }
}

fn core(flags: &Flags) -> CoreConfig {
    let millis = Duration::from_millis;
    CoreConfig {
        role: flags.mesos_role.clone(),
        principal: flags.service.mesos_authentication_principal.clone(),
        reservation_timeout: millis(flags.task_reservation_timeout),
        new_groups_enforce_role: flags.new_group_enforce_role == "top",
        accepted_roles: flags.accepted_resource_roles_default_behavior,
        env_prefix: flags.env_vars_prefix.clone(),
        bridge_name: flags.mesos_bridge_name.clone(),
        framework_name: flags.framework_name.clone(),
        service_ports: flags.local_port_min..=flags.local_port_max,
        max_running_deployments: flags.max_running_deployments,
        max_instances_per_offer: flags.max_instances_per_offer,
        launch_tokens: flags.launch_tokens,
        surveyed_agents_max: CoreConfig::default().surveyed_agents_max,
        launch_token_refresh: millis(flags.launch_token_refresh_interval),
        decline_offer: millis(flags.decline_offer_duration),
        min_revive_interval: millis(flags.min_revive_offers_interval),
        launch_confirm_timeout: millis(flags.task_launch_confirm_timeout),
        launch_timeout: millis(flags.task_launch_timeout),
        reconcile_after: millis(flags.reconciliation_initial_delay),
        reconcile_every: millis(flags.reconciliation_interval),
        scale_check_every: millis(flags.scale_apps_interval),
        max_kills: flags.kill_chunk_size,
        kill_retry: millis(flags.kill_retry_timeout),
        maintenance_mode: !flags.disable_maintenance_mode,
        draining: Duration::from_secs(flags.draining_seconds),
        gpu_scheduling: flags.gpu_scheduling_behavior,
        suppress_offers: !flags.disable_suppress_offers,
        max_versions: flags.max_versions,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(clap::Parser)]
    struct Command {
        #[command(flatten)]
        flags: Flags,
    }

    #[track_caller]
    fn config(arguments: &[&str]) -> Result<Config, ConfigError> {
        Config::try_from(Command::parse_from([&["marathon"], arguments].concat()).flags)
    }

    #[test]
    fn an_address_that_was_given_is_told_as_it_is() {
        let config = config(&["--master", "m:5050", "--ip", "127.0.0.1"]).expect("complete");
        assert_eq!(config.service.hostname, "127.0.0.1");
        assert_eq!(config.core.service_ports, 10_000..=20_000);
    }

    #[test]
    fn what_nobody_could_use_is_refused_with_the_flag_that_is_wrong() {
        for (arguments, names) in [
            (&["--master", "no:port"][..], "--master"),
            (&["--master", "m:1", "--hostname", "a b"], "--hostname"),
            (&["--master", "m:1", "--local-port-min", "30000"], "--local-port-min"),
            (
                &[
                    "--master",
                    "m:1",
                    "--mesos-authentication-principal",
                    "p",
                    "--mesos-authentication-secret-file",
                    "/nowhere/secret",
                ],
                "--mesos-authentication-secret-file",
            ),
        ] {
            let error = config(arguments).expect_err("refused").to_string();
            assert!(error.starts_with(names), "{error}");
        }
    }
}
