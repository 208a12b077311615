//! Marathon's own providers of external volumes, as volumes of the cluster: `csi`, and `dvdi` outside of Docker.

use std::collections::BTreeMap;

use meros_marathon_core::apps::{NamedVolume, Parameter, RunSpec, check_named_volume};
use meros_objects::kinds::volume::csi::{AccessMode, Existing};
use meros_service::json::{At, Faults, Fields, boolean, integer, list, nonempty_text, text};
use serde_json::json;

/// The option that names the driver of a `dvdi` volume.
pub(super) const DRIVER: &str = "dvdi/driver";

/// Reads an `external` of the provider `dvdi`: a volume of a Docker volume plugin.
pub(super) fn dvdi(at: At<'_>) -> Option<NamedVolume> {
    let fields = at.fields()?;
    fields.at("provider");
    let (name, given) = (fields.required("name", nonempty_text), texts(&fields, "options"));
    // Not by its field, or the other options would be reported as ignored.
    let driver = fields.required("options", |at| {
        for key in given.keys().filter(|it| !it.starts_with("dvdi/")) {
            at.warn(&format!("/{key:.80}"), "is ignored, since it doesn't begin with dvdi/");
        }
        given.get(DRIVER).cloned().or_else(|| at.fault("must contain \"dvdi/driver\""))
    })?;
    let size = fields.optional("size", integer(1, i64::MAX));
    let shared = fields.optional("shared", boolean).unwrap_or(false);
    let of_driver = given.iter().filter(|it| it.0 != DRIVER).filter_map(|(key, value)| {
        Some((format!("opt.{}", key.strip_prefix("dvdi/")?), value.trim().to_owned()))
    });
    let mut options = BTreeMap::from_iter(of_driver);
    let mut written = json!({"name": name, "provider": "dvdi", "options": given, "shared": shared});
    if let Some(size) = size {
        options.insert("opt.size".into(), size.to_string());
        written["size"] = json!(size);
    }
    if shared && driver != "local" {
        options.insert("shared".into(), true.to_string());
    }
    options.insert("driver".into(), driver);
    Some(checked(at, name?, options, written.to_string()))
}

/// Reads one of the provider `csi`: existing storage, whose handle is the `name`.
pub(super) fn csi(at: At<'_>, read_only: bool) -> Option<NamedVolume> {
    let fields = at.fields()?;
    fields.at("provider");
    let handle = fields.required("name", nonempty_text);
    let options = fields.required("options", |at| at.fields())?;
    let driver = options.required("pluginName", nonempty_text);
    let capability = options.required("capability", |at| at.fields())?;
    capability.required("accessType", |at| match at.value() == "mount" {
        true => Some(()),
        false => at.fault("must be mount: block devices are not supported by this version"),
    })?;
    let access_mode = capability.required("accessMode", |at| {
        at.value()
            .as_str()
            .and_then(AccessMode::from_str_name)
            .or_else(|| at.fault("is no access mode of CSI"))
    })?;
    let it = Existing {
        driver: driver?,
        handle: handle?,
        access_mode,
        fs_type: capability.optional("fsType", text).unwrap_or_default(),
        mount_flags: capability.optional("mountFlags", list(nonempty_text)).unwrap_or_default(),
        context: texts(&options, "volumeContext"),
        stage_secrets: texts(&options, "nodeStageSecret"),
        publish_secrets: texts(&options, "nodePublishSecret"),
    };
    let written = json!({"name": it.handle, "provider": "csi", "options": {
        "pluginName": it.driver,
        "capability": {
            "accessType": "mount", "accessMode": access_mode.as_str_name(),
            "fsType": it.fs_type, "mountFlags": it.mount_flags,
        },
        "nodeStageSecret": it.stage_secrets, "nodePublishSecret": it.publish_secrets,
        "volumeContext": it.context,
    }});
    let reference = it.into_reference().map_or_else(|why| at.fault(&why), Some)?;
    if !read_only && reference.spec.csi().is_some_and(|it| it.is_read_only()) {
        at.breaks("must have the mode RO with this accessMode");
    }
    let options = reference.options().into_iter().collect();
    Some(checked(at, reference.name, options, written.to_string()))
}

/// As in Marathon, one task at a time has such a volume, unless it is shared.
pub(super) fn is_exclusive(volume: &NamedVolume) -> bool {
    volume.written.is_some() && volume.options.iter().all(|it| it.key != "shared")
}

pub(super) fn validate(spec: &RunSpec, faults: &mut Faults) {
    let Some(volume) = spec.named_volumes().find(|it| is_exclusive(it)) else { return };
    let why = format!("since the external volume {} isn't shared", volume.name);
    if spec.instances > 1 {
        faults.add("/instances", format!("must be at most 1, {why}"));
    }
    if spec.upgrade.maximum_over_capacity != 0.0 {
        faults.add("/upgradeStrategy/maximumOverCapacity", format!("must be 0, {why}"));
    }
}

fn checked(
    at: At<'_>,
    name: String,
    options: BTreeMap<String, String>,
    written: String,
) -> NamedVolume {
    let options = Vec::from_iter(options.into_iter().map(|(key, value)| Parameter { key, value }));
    if let Err(why) = check_named_volume(&name, &options) {
        at.breaks(&why);
    }
    // The name means one piece of storage, also in an ordered app.
    NamedVolume { name, options, shared: true, written: Some(written) }
}

fn texts(fields: &Fields<'_>, name: &'static str) -> BTreeMap<String, String> {
    let given = fields.optional(name, |at| at.fields());
    let entries = given.iter().flat_map(Fields::entries);
    entries.filter_map(|(key, value)| Some((key.to_owned(), text(value)?))).collect()
}
