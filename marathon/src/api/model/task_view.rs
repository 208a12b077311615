//! A task as it is shown.

use std::borrow::Cow;

use meros_marathon_core::health::HealthRecord;
use meros_marathon_core::instances::{Agent, Condition, Instance, IpAddress};
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::version::Version;
use meros_proto::time::Timestamp;
use serde::{Serialize, Serializer};

use super::check::CheckResultView;
use super::health_check::HealthResultView;
use super::persistent_volume::LocalVolumeView;

/// A task. Lists are always there: clients index them without looking.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TaskView<'a> {
    id: Cow<'a, str>,
    app_id: &'a PathId,
    host: &'a str,
    slave_id: &'a str,
    state: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<Version>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "optional_stamp")]
    staged_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "optional_stamp")]
    started_at: Option<Timestamp>,
    ports: &'a [u16],
    #[serde(skip_serializing_if = "Option::is_none")]
    service_ports: Option<Vec<u16>>,
    ip_addresses: Vec<IpAddressView<'a>>,
    health_check_results: Vec<HealthResultView<'a>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    health_pending: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    check_result: Option<CheckResultView>,
    local_volumes: Vec<LocalVolumeView<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    region: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    zone: Option<&'a str>,
    role: &'a str,
    /// Only on request, because some of Marathon's clients fail on fields that they don't know.
    #[serde(skip_serializing_if = "Option::is_none")]
    number: Option<u32>,
}

impl<'a> TaskView<'a> {
    /// The task of `instance`. One that waits for an offer has none, unless it has data: then its
    /// ended task stands for the volumes, so that they can be found and wiped.
    pub(crate) fn new(instance: &'a Instance) -> Option<Self> {
        let agent = instance.agent().filter(|_| instance.task.is_some() || instance.has_data())?;
        Some(Self::on(instance, agent))
    }

    /// The same, but an ended task also stands for state. Marathon's own clients don't expect such tasks.
    pub(crate) fn with_state(instance: &'a Instance) -> Option<Self> {
        Self::new(instance).or_else(|| Some(Self::on(instance, instance.state_host.as_ref()?)))
    }

    fn on(instance: &'a Instance, agent: &'a Agent) -> Self {
        let task = instance.task.as_ref();
        let health = task.into_iter().flat_map(|task| &task.health);
        Self {
            id: task.map_or_else(
                || instance.id.task(instance.incarnation).to_string().into(),
                |task| task.id.as_str().into(),
            ),
            app_id: &instance.spec.id,
            host: &agent.hostname,
            slave_id: agent.id.as_str(),
            state: task.map_or(Condition::Killed, |task| task.condition).task_state().as_str_name(),
            version: task.map(|_| instance.spec.version),
            staged_at: task.map(|task| task.staged_at),
            started_at: task.and_then(|task| task.started_at),
            ports: task.map_or(&[], |task| &task.ports),
            service_ports: None,
            ip_addresses: task
                .into_iter()
                .flat_map(|task| &task.addresses)
                .map(IpAddressView::new)
                .collect(),
            health_check_results: health
                .filter_map(|record| HealthResultView::new(record, instance.id.as_str()))
                .collect(),
            health_pending: instance.awaits_image_check(),
            check_result: task.and_then(|task| task.check).map(CheckResultView::new),
            local_volumes: LocalVolumeView::all(instance),
            region: agent.region.as_deref(),
            zone: agent.zone.as_deref(),
            role: &instance.spec.role,
            number: None,
        }
    }

    /// The same with its number in an ordered app.
    pub(crate) fn with_number(instance: &'a Instance) -> Option<Self> {
        Some(Self { number: instance.number(), ..Self::new(instance)? })
    }

    /// The same with the service ports of its app, as `/v2/tasks` has it.
    pub(crate) fn with_service_ports(instance: &'a Instance) -> Option<Self> {
        let service_ports = instance.spec.service_ports().collect();
        Some(Self { service_ports: Some(service_ports), ..Self::new(instance)? })
    }
}

/// An address of a task.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct IpAddressView<'a> {
    ip_address: &'a str,
    protocol: &'static str,
}

impl<'a> IpAddressView<'a> {
    /// Shows one address.
    pub(crate) fn new(ip: &'a IpAddress) -> Self {
        Self { ip_address: &ip.address, protocol: if ip.v6 { "IPv6" } else { "IPv4" } }
    }
}

/// How many instances are in which state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    /// Launched, not yet started.
    pub(crate) staged: usize,
    /// Running.
    pub(crate) running: usize,
    /// With health checks that all pass.
    pub(crate) healthy: usize,
    /// With health checks of which one fails.
    pub(crate) unhealthy: usize,
}

impl Counts {
    /// Counts `instances`. Those that only wait for an offer don't count.
    pub(crate) fn of<'a>(instances: impl Iterator<Item = &'a Instance>) -> Self {
        let mut counts = Self::default();
        for instance in instances {
            match instance.condition() {
                Condition::Provisioned | Condition::Staging => counts.staged += 1,
                Condition::Running => counts.running += 1,
                _ => {}
            }
            match alive(instance) {
                Some(true) => counts.healthy += 1,
                Some(false) => counts.unhealthy += 1,
                None => {}
            }
        }
        counts
    }
}

/// Whether all checks pass of which anything is known. `None`: nothing is known.
fn alive(instance: &Instance) -> Option<bool> {
    let records = instance.task.iter().flat_map(|task| &task.health);
    let mut known = records.filter(|record| record.is_known()).peekable();
    known.peek()?;
    Some(known.all(HealthRecord::is_alive))
}

/// Writes a moment as clients parse it.
pub(crate) fn stamp<S: Serializer>(at: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(at)
}

/// The same for a moment that may not have come.
pub(crate) fn optional_stamp<S: Serializer>(
    at: &Option<Timestamp>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    match at {
        Some(at) => serializer.collect_str(at),
        None => serializer.serialize_none(),
    }
}
