//! The command line of `meros batch`, and the settings that it makes.

use std::path::PathBuf;
use std::time::Duration;

use meros_service::{ConfigError, ServiceConfig, ServiceFlags};

use crate::notify_flags::NotifyFlags;

/// The default port: Chronos's in DC/OS and in its packages.
pub const PORT: u16 = meros_runtime::host_name::BATCH_PORT;

/// The flags of the batch framework.
#[derive(Debug, Clone, clap::Args)]
pub struct Flags {
    /// What all frameworks have.
    #[command(flatten)]
    pub service: ServiceFlags,

    /// Port of the REST APIs; 0 takes any free one.
    #[arg(long, alias = "http-port", env = "MEROS_PORT", default_value_t = PORT)]
    port: u16,

    /// Directory for this process's id, and with --state file for all jobs.
    #[arg(
        long,
        env = "MEROS_WORK_DIR",
        value_name = "DIR",
        default_value = "/var/lib/meros/batch"
    )]
    pub work_dir: PathBuf,

    /// The framework's name. Processes with the same name share their jobs and elect a leader.
    #[arg(
        long,
        alias = "mesos-framework-name",
        env = "MEROS_BATCH_NAME",
        value_name = "NAME",
        default_value = "batch"
    )]
    framework_name: String,

    /// Milliseconds of the leader's silence after which another process leads.
    #[arg(long, env = "MEROS_LEADER_TIMEOUT", value_name = "MS", default_value_t = 3_000, value_parser = clap::value_parser!(u64).range(1_000..=3_600_000))]
    leader_timeout: u64,

    /// The role whose resources jobs use.
    #[arg(long, env = "MEROS_MESOS_ROLE", value_name = "ROLE", default_value = "*")]
    mesos_role: String,

    #[command(flatten, next_help_heading = "Notifications")]
    notify: NotifyFlags,

    #[command(flatten, next_help_heading = "Chronos jobs (a change applies when a job is posted)")]
    chronos: ChronosFlags,
}

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ChronosFlags {
    /// Milliseconds before a Chronos job is retried.
    #[arg(long, env = "MEROS_FAILURE_RETRY", value_name = "MS", default_value_t = 60_000)]
    pub(crate) failure_retry: u32,

    /// Failed runs in a row that disable a Chronos job; 0: never.
    #[arg(long, env = "MEROS_DISABLE_AFTER_FAILURES", value_name = "N", default_value_t = 0)]
    pub(crate) disable_after_failures: u32,

    /// CPUs of a Chronos job that names none.
    #[arg(long, env = "MEROS_MESOS_TASK_CPU", value_name = "CPUS", default_value_t = 0.1)]
    pub(crate) mesos_task_cpu: f64,

    /// Memory of a Chronos job that names none.
    #[arg(long, env = "MEROS_MESOS_TASK_MEM", value_name = "MIB", default_value_t = 128.0)]
    pub(crate) mesos_task_mem: f64,

    /// Disk space of a Chronos job that names none.
    #[arg(long, env = "MEROS_MESOS_TASK_DISK", value_name = "MIB", default_value_t = 256.0)]
    pub(crate) mesos_task_disk: f64,

    /// Tasks that job/stat shows.
    #[arg(long, env = "MEROS_JOB_HISTORY_LIMIT", value_name = "N", default_value_t = 5)]
    pub(crate) job_history_limit: usize,
}

/// The settings of the batch framework.
#[derive(Debug, Clone)]
pub struct Config {
    /// What all frameworks have.
    pub service: ServiceConfig,
    pub(crate) role: String,
    pub(crate) notify: NotifyFlags,
    pub(crate) chronos: ChronosFlags,
}

impl TryFrom<Flags> for Config {
    type Error = ConfigError;

    fn try_from(flags: Flags) -> Result<Self, ConfigError> {
        let Flags { service, framework_name, port, work_dir, .. } = flags;
        flags.notify.check().map_err(ConfigError::Framework)?;
        let leader_timeout = Duration::from_millis(flags.leader_timeout);
        let mut service =
            ServiceConfig::new(service, framework_name, port, work_dir, leader_timeout)?;
        service.lacks = (flags.chronos.mesos_task_disk > 0.0).then_some("--mesos-task-disk 0");
        Ok(Self { service, role: flags.mesos_role, notify: flags.notify, chronos: flags.chronos })
    }
}
