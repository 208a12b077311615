//! `external` with the provider `meros`, a volume of the cluster: read, checked and shown.

use std::collections::BTreeMap;

use meros_marathon_core::apps::{
    NAMED_PROVIDER, NamedVolume, Parameter, RunSpec, UnreachableStrategy, VolumeSource,
    check_named_volume,
};
use meros_service::json::{At, Faults, boolean, nonempty_text, text};
use serde::Serialize;
use serde_json::Value;

/// Whether this `external` means a volume of the cluster.
pub(crate) fn is_named(external: &Value) -> bool {
    external["provider"] == NAMED_PROVIDER
}

/// Reads an `external` that [`is_named`].
pub(crate) fn named(at: At<'_>) -> Option<NamedVolume> {
    let fields = at.fields()?;
    fields.at("provider");
    if let Some(size) = fields.at("size") {
        size.breaks("must be absent: the option size is in MiB");
    }
    let mut options = Vec::new();
    for (key, value) in
        fields.optional("options", |at| at.fields()).iter().flat_map(|it| it.entries())
    {
        options.extend(text(value).map(|value| Parameter { key: key.to_owned(), value }));
    }
    options.sort_by(|one, other| one.key.cmp(&other.key));
    let shared = fields.optional("shared", boolean).unwrap_or(false);
    let name = fields.required("name", nonempty_text)?;
    if let Err(why) = check_named_volume(&name, &options) {
        at.breaks(&why);
    }
    Some(NamedVolume { name, options, shared, written: None })
}

/// Notes the rules that an app or a pod with such volumes breaks.
pub(crate) fn validate(spec: &RunSpec, faults: &mut Faults) {
    if !spec.has_named_volumes() {
        return;
    }
    super::provided_volume::validate(spec, faults);
    let is_numbered = |it: &NamedVolume| spec.ordered.is_some() && !it.shared;
    let deletes = spec.ordered.as_ref().is_some_and(|it| it.deletes_volumes);
    let is_too_long = |it: &NamedVolume| {
        is_numbered(it)
            && check_named_volume(&it.name_for(Some(spec.instances.saturating_sub(1))), &[])
                .is_err()
    };
    let mut paths = BTreeMap::<_, usize>::new();
    spec.volumes().iter().for_each(|it| *paths.entry(&it.container_path).or_default() += 1);
    let mut named = spec.volumes().iter().filter(|it| matches!(it.source, VolumeSource::Named(_)));
    let rules = [
        (
            named.any(|it| paths[&it.container_path] > 1),
            "/container/volumes",
            "a named volume needs a path of its own",
        ),
        (
            spec.named_volumes().any(is_too_long),
            "/container/volumes",
            "a volume's name is too long for an instance's number to be added",
        ),
        (
            spec.global,
            "/container/volumes",
            "a global app can't have a named volume, which is on one agent: use a path of the agents",
        ),
        (
            spec.unreachable != UnreachableStrategy::Disabled,
            "/unreachableStrategy",
            "must be disabled with a named volume: an unreachable instance may still write to it",
        ),
        (
            deletes && spec.named_volumes().any(is_numbered),
            "/ordered/volumesOnScaleDown",
            "must be keep with named volumes: `meros volume remove` deletes them",
        ),
    ];
    rules.into_iter().filter(|it| it.0).for_each(|(_, path, message)| faults.add(path, message));
}

/// Such a volume as it is shown.
#[derive(Serialize)]
pub(crate) struct NamedView<'a> {
    name: &'a str,
    provider: &'static str,
    options: BTreeMap<&'a str, &'a str>,
    shared: bool,
}

impl<'a> NamedView<'a> {
    pub(crate) fn new(volume: &'a NamedVolume) -> Self {
        let options = volume.options.iter().map(|it| (&*it.key, &*it.value)).collect();
        Self { name: &volume.name, provider: NAMED_PROVIDER, options, shared: volume.shared }
    }
}
