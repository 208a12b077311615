//! Agent objects, which these endpoints call slaves, and `/slaves`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use meros_master_core::encoded;
use meros_master_core::{AgentView, RecoveredAgent, Snapshot};
use meros_master_term::convert;
use meros_master_term::viewer::Viewer;
use meros_proto::abilities::Ability;
use meros_proto::resources::Resources;
use meros_proto::v1;
use prost::Message;
use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};

use crate::api::legacy::resources::ResourceSums;
use crate::api::legacy::sequence::Sequence;
use crate::api::reads::agents::drain_info;

/// `AgentInfo.attributes`.
const ATTRIBUTES: u32 = 5;
/// `AgentInfo.domain`.
const DOMAIN: u32 = 10;

pub(super) struct AgentObject<'a> {
    agent: &'a AgentView,
    viewer: &'a Viewer<'a>,
    /// Whether to include the resources as messages, not only as sums.
    full: bool,
}

#[derive(Serialize)]
struct Fields<'a> {
    id: &'a str,
    hostname: &'a str,
    port: u16,
    attributes: Attributes<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    domain: Option<v1::DomainInfo>,
    pid: &'a str,
    registered_time: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    reregistered_time: Option<f64>,
    resources: ResourceSums<'a>,
    used_resources: ResourceSums<'a>,
    offered_resources: ResourceSums<'a>,
    reserved_resources: BTreeMap<String, ResourceSums<'a>>,
    unreserved_resources: ResourceSums<'a>,
    active: bool,
    connected: bool,
    deactivated: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    drain_info: Option<v1::DrainInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    estimated_drain_start_time_seconds: Option<u64>,
    version: &'a str,
    capabilities: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    tls: Option<&'a str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    docker_down: bool,
    #[serde(flatten)]
    full: Option<Full>,
}

#[derive(Serialize)]
struct Full {
    reserved_resources_full: BTreeMap<String, Vec<v1::Resource>>,
    unreserved_resources_full: Vec<v1::Resource>,
    used_resources_full: Vec<v1::Resource>,
    offered_resources_full: Vec<v1::Resource>,
}

impl Serialize for AgentObject<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (agent, spec) = (self.agent, &self.agent.spec);
        let mut reserved = spec.resources.reservations();
        // Avoids a copy in the usual case of no reservations.
        let unreserved = match reserved.is_empty() {
            true => Cow::Borrowed(&spec.resources),
            false => Cow::Owned(spec.resources.unreserved()),
        };
        reserved.retain(|role, _| self.viewer.sees_role(role.as_str()));
        let as_messages =
            |resources: &Resources| self.viewer.seen_of(resources).to_endpoint_protos();
        let full = self.full.then(|| Full {
            reserved_resources_full: reserved
                .iter()
                .map(|(role, resources)| (role.to_string(), as_messages(resources)))
                .collect(),
            unreserved_resources_full: as_messages(&unreserved),
            used_resources_full: as_messages(&agent.used),
            offered_resources_full: as_messages(&agent.offered),
        });
        Fields {
            id: agent.id.as_str(),
            hostname: &spec.hostname,
            port: spec.port,
            attributes: Attributes(&spec.raw),
            domain: encoded::bytes(&spec.raw, DOMAIN).map(decoded),
            pid: &spec.pid,
            registered_time: agent.registered.as_secs_f64(),
            reregistered_time: agent.reregistered.map(|time| time.as_secs_f64()),
            resources: ResourceSums(&spec.resources),
            used_resources: ResourceSums(&agent.used),
            offered_resources: ResourceSums(&agent.offered),
            reserved_resources: reserved
                .iter()
                .map(|(role, resources)| (role.to_string(), ResourceSums(resources)))
                .collect(),
            unreserved_resources: ResourceSums(&unreserved),
            active: agent.active,
            connected: agent.connected,
            deactivated: !agent.activity.is_active(),
            drain_info: drain_info(agent.activity),
            estimated_drain_start_time_seconds: agent
                .draining_since
                .map(|time| time.as_nanos() / 1_000_000_000),
            version: &spec.version,
            capabilities: &spec.capabilities,
            tls: spec.tls,
            docker_down: spec.docker_down,
            full,
        }
        .serialize(serializer)
    }
}

/// Attributes of an encoded `AgentInfo` as an object: scalars are numbers, everything else is text.
struct Attributes<'a>(&'a [u8]);

impl Serialize for Attributes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for attribute in encoded::all_bytes(self.0, ATTRIBUTES).map(decoded::<v1::Attribute>) {
            let name = attribute.name();
            if let Some(scalar) = &attribute.scalar {
                map.serialize_entry(name, &scalar.value())?;
            } else if let Some(ranges) = &attribute.ranges {
                let ranges: Vec<_> = ranges.range.iter().map(range).collect();
                map.serialize_entry(name, &format!("[{}]", ranges.join(", ")))?;
            } else if let Some(set) = &attribute.set {
                map.serialize_entry(name, &format!("{{{}}}", set.item.join(", ")))?;
            } else {
                let text = attribute.text.as_ref().map_or("", |text| text.value());
                map.serialize_entry(name, text)?;
            }
        }
        map.end()
    }
}

fn decoded<T: Message + Default>(encoded: &[u8]) -> T {
    T::decode(encoded).unwrap_or_default()
}

fn range(range: &v1::value::Range) -> String {
    format!("{}-{}", range.begin(), range.end())
}

/// An agent from the registry that has not reregistered since the master started.
#[derive(Serialize)]
pub(super) struct RecoveredObject {
    id: String,
    hostname: String,
    port: i32,
}

impl RecoveredObject {
    fn new(agent: &RecoveredAgent) -> Self {
        let info: v1::AgentInfo = convert::kept(&agent.raw);
        Self { id: agent.id.to_string(), hostname: info.hostname().to_owned(), port: info.port() }
    }
}

pub(super) fn all<'a>(
    snapshot: &'a Snapshot,
    viewer: &'a Viewer<'a>,
) -> impl Iterator<Item = AgentObject<'a>> + Clone {
    snapshot.agents.iter().map(|agent| AgentObject { agent, viewer, full: false })
}

pub(super) fn recovered(snapshot: &Snapshot) -> impl Iterator<Item = RecoveredObject> + Clone {
    snapshot.recovered_agents.iter().map(RecoveredObject::new)
}

pub(super) struct Slaves<'a> {
    snapshot: &'a Snapshot,
    viewer: &'a Viewer<'a>,
    only: Option<&'a str>,
    has_usable: bool,
    needs_docker: bool,
}

impl<'a> Slaves<'a> {
    pub(super) fn new(
        snapshot: &'a Snapshot,
        viewer: &'a Viewer<'a>,
        only: Option<&'a str>,
        has_usable: bool,
    ) -> Self {
        Self { snapshot, viewer, only, has_usable, needs_docker: false }
    }

    pub(super) fn with_docker_if(self, needs_docker: bool) -> Self {
        Self { needs_docker, ..self }
    }
}

impl Serialize for Slaves<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Unreachable<'a> {
            id: &'a str,
            unreachable_time: f64,
        }
        #[derive(Serialize)]
        struct Body<'a, A, R> {
            slaves: A,
            recovered_slaves: R,
            /// Only in Meros.
            #[serde(skip_serializing_if = "Vec::is_empty")]
            unreachable_slaves: Vec<Unreachable<'a>>,
        }
        let wanted = |id: &str| self.only.is_none_or(|only| only == id);
        let agents = self.snapshot.agents.iter().filter(|agent| wanted(agent.id.as_str()));
        let is_usable = |it: &AgentView| {
            it.active && it.connected && it.activity.is_active() && !it.spec.docker_down
        };
        let agents = agents.filter(|agent| self.has_usable || !is_usable(agent));
        let has_docker =
            |it: &AgentView| it.spec.runtimes.iter().any(|name| name == Ability::Docker.name());
        let agents = agents.filter(|agent| !self.needs_docker || has_docker(agent));
        let recovered = self.snapshot.recovered_agents.iter();
        let recovered = recovered.filter(|agent| wanted(agent.id.as_str()));
        let unreachable = self.snapshot.unreachable_agents.iter();
        let unreachable = unreachable.filter(|(id, _)| wanted(id.as_str())).map(|(id, since)| {
            Unreachable { id: id.as_str(), unreachable_time: since.as_secs_f64() }
        });
        Body {
            unreachable_slaves: unreachable.collect(),
            slaves: Sequence(agents.map(|agent| AgentObject {
                agent,
                viewer: self.viewer,
                full: true,
            })),
            recovered_slaves: Sequence(recovered.map(RecoveredObject::new)),
        }
        .serialize(serializer)
    }
}
