//! `persistent` of a volume: read, checked and shown.

use meros_marathon_core::apps::{DiskType, PersistentVolume};
use meros_marathon_core::instances::Instance;
use meros_marathon_core::path_id::PathId;
use meros_placement::Operator;
use meros_service::json::{At, Faults, MAX_INT, count, integer, list, nonempty_text, text};
use serde::Serialize;

use super::constraint::{self, ConstraintView};
use super::literal::one_of;

const DISKS: &[(&str, DiskType)] =
    &[("root", DiskType::Root), ("path", DiskType::Path), ("mount", DiskType::Mount)];

pub(crate) fn persistent(at: At<'_>) -> Option<PersistentVolume> {
    let fields = at.fields()?;
    let profile = fields.optional("profileName", nonempty_text);
    let constraint = |at: At<'_>| {
        let parts = list(text)(at.clone())?;
        at.costs(constraint::cost(&parts));
        constraint::parse(&parts).map_err(|why| at.breaks(&why)).ok()
    };
    Some(PersistentVolume {
        disk: fields.optional("type", one_of(DISKS)).unwrap_or(if profile.is_some() {
            DiskType::Mount
        } else {
            DiskType::Root
        }),
        profile,
        max_size: fields.optional("maxSize", integer(1, MAX_INT)).map(count),
        constraints: fields.optional("constraints", list(constraint)).unwrap_or_default(),
        size: count(fields.required("size", integer(1, MAX_INT))?),
    })
}

pub(crate) fn validate(volume: &PersistentVolume, path: &str, faults: &mut Faults) {
    let PersistentVolume { size, disk, max_size, constraints, .. } = volume;
    let rules = [
        (
            *disk == DiskType::Root && !constraints.is_empty(),
            "Constraints on root volumes are not supported",
        ),
        (*disk != DiskType::Mount && max_size.is_some(), "Only mount volumes can have maxSize"),
        (max_size.is_some_and(|most| most <= *size), "Max size must be larger than size"),
        (
            constraints.iter().any(|it| it.field != "path"),
            "Constraints must be on the field 'path'",
        ),
        (
            constraints.iter().any(|it| !matches!(it.operator, Operator::Like | Operator::Unlike)),
            "Operator must be one of LIKE, UNLIKE",
        ),
    ];
    rules.into_iter().filter(|rule| rule.0).for_each(|(_, message)| faults.add(path, message));
}

/// A volume in a definition.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PersistentView<'a> {
    r#type: Option<&'static str>,
    size: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_size: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    profile_name: Option<&'a str>,
    constraints: Vec<ConstraintView<'a>>,
}

impl<'a> PersistentView<'a> {
    pub(crate) fn new(volume: &'a PersistentVolume) -> Self {
        Self {
            r#type: DISKS.iter().find(|(_, disk)| *disk == volume.disk).map(|(name, _)| *name),
            size: volume.size,
            max_size: volume.max_size,
            profile_name: volume.profile.as_deref(),
            constraints: volume.constraints.iter().map(ConstraintView::new).collect(),
        }
    }
}

/// A volume of an instance.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LocalVolumeView<'a> {
    run_spec_id: &'a PathId,
    container_path: &'a str,
    uuid: &'a str,
    persistence_id: String,
}

impl<'a> LocalVolumeView<'a> {
    pub(crate) fn all(instance: &'a Instance) -> Vec<Self> {
        let Instance { id, spec, .. } = instance;
        let shown = |(path, _)| Self {
            run_spec_id: &spec.id,
            container_path: path,
            uuid: id.uuid(),
            persistence_id: id.volume(path),
        };
        spec.persistent_volumes().map(shown).collect()
    }
}
