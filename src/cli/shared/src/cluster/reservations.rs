//! The reserved resources and persistent volumes of agents.

use std::collections::BTreeMap;

use meros_proto::v1::Resource;
use meros_proto::v1::resource::DiskInfo;
use serde::Deserialize;

/// An agent in the answer to `/slaves`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Reservations {
    pub id: String,
    pub hostname: String,
    #[serde(rename = "reserved_resources_full")]
    pub by_role: BTreeMap<String, Vec<Resource>>,
}

/// The answer to `/slaves`.
#[derive(Deserialize)]
pub struct OfAgents<T = Reservations> {
    pub slaves: Vec<T>,
}

impl Reservations {
    pub fn all(&self) -> impl Iterator<Item = &Resource> {
        self.by_role.values().flatten()
    }

    pub fn volumes(&self) -> impl Iterator<Item = &Resource> {
        self.all().filter(|it| !name(it).is_empty())
    }
}

/// What a resource is once its volume is destroyed.
pub fn without_volume(resource: &Resource) -> Resource {
    let mut plain = resource.clone();
    let source = plain.disk.take().and_then(|disk| disk.source);
    plain.disk = source.map(|source| DiskInfo { source: Some(source), ..DiskInfo::default() });
    plain
}

/// Endpoints show a reservation in its old form too, which a request must not have beside the new one.
pub fn as_request(resource: &Resource) -> Resource {
    match resource.reservations.is_empty() {
        true => resource.clone(),
        false => Resource { role: None, reservation: None, ..resource.clone() },
    }
}

/// Empty for a resource that is no volume.
pub fn name(volume: &Resource) -> &str {
    volume.disk.as_ref().and_then(|disk| disk.persistence.as_ref()).map_or("", |it| it.id())
}

/// Where tasks find it.
pub fn path(volume: &Resource) -> &str {
    volume.disk.as_ref().and_then(|disk| disk.volume.as_ref()).map_or("", |it| it.container_path())
}

/// In MiB.
pub fn size(volume: &Resource) -> f64 {
    volume.scalar.unwrap_or_default().value()
}
