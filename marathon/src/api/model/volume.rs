//! Volumes of a container: read and shown.

use meros_marathon_core::apps::{ExternalVolume, NamedVolume, Volume, VolumeSource};
use meros_service::json::{At, boolean, nonempty_text};
use serde::Serialize;
use serde_json::Value;

use super::literal::one_of;
use super::named_volume::{NamedView, is_named, named};
use super::persistent_volume::{PersistentView, persistent};
use super::provided_volume::{DRIVER, csi, dvdi};
use super::unsupported::Unsupported;

/// One of `volumes`; the path of what isn't built begins at the volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum VolumeBody {
    /// One that this version has.
    Volume(Volume),
    /// A file's path, and the name of its secret.
    Secret(String, String),
    /// One that it hasn't.
    Unsupported(Unsupported),
}

/// Reads one of `volumes`. The field that describes it selects its kind.
pub(crate) fn volume(at: At<'_>, in_docker: bool) -> Option<VolumeBody> {
    let fields = at.fields()?;
    let container_path = fields.required("containerPath", nonempty_text);
    if let Some(secret) = fields.at("secret") {
        // It is always read-only.
        fields.at("mode");
        return Some(VolumeBody::Secret(container_path?, nonempty_text(secret)?));
    }
    let read_only = fields.required("mode", one_of(&[("RO", true), ("RW", false)]));
    let source = match (fields.at("persistent"), fields.at("external")) {
        (Some(at), _) => VolumeSource::Persistent(persistent(at)?),
        (None, Some(at)) if is_named(at.value()) => VolumeSource::Named(named(at)?),
        (None, Some(at)) if at.value()["provider"] == "csi" => {
            VolumeSource::Named(csi(at, read_only?)?)
        }
        (None, Some(at)) if !in_docker && is_dvdi(at.value()) => VolumeSource::Named(dvdi(at)?),
        (None, Some(at)) => match external(at)? {
            Ok(external) => VolumeSource::External(external),
            Err(unsupported) => {
                return Some(VolumeBody::Unsupported(unsupported.within("/external")));
            }
        },
        (None, None) => VolumeSource::Host(fields.required("hostPath", nonempty_text)?),
    };
    let (container_path, read_only) = (container_path?, read_only?);
    Some(VolumeBody::Volume(Volume { container_path, read_only, source }))
}

fn is_dvdi(external: &Value) -> bool {
    external["provider"].is_null() || external["provider"] == "dvdi"
}

/// Reads a volume that a driver provides. Only the driver can be chosen: Docker containers make no
/// volumes with options of their own.
fn external(at: At<'_>) -> Option<Result<ExternalVolume, Unsupported>> {
    let fields = at.fields()?;
    if fields.at("provider").is_some_and(|at| at.value() != "dvdi") {
        return Some(Err(Unsupported::new("/provider")));
    }
    let name = fields.required("name", nonempty_text);
    let options = fields.required("options", |at| at.fields())?;
    let driver = options.required(DRIVER, nonempty_text);
    let shared = fields.optional("shared", boolean).unwrap_or(false);
    if options.entries().any(|(name, _)| name != DRIVER) {
        let message = "must only contain \"dvdi/driver\"";
        return Some(Err(Unsupported::because("/options", message)));
    }
    if fields.at("size").is_some() {
        let message = "must be undefined for Docker containers";
        return Some(Err(Unsupported::because("/size", message)));
    }
    Some(Ok(ExternalVolume { name: name?, driver: driver?, shared }))
}

/// A volume as it is shown.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct VolumeView<'a> {
    container_path: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<&'static str>,
    #[serde(flatten)]
    source: SourceView<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
enum SourceView<'a> {
    HostPath(&'a str),
    Persistent(PersistentView<'a>),
    External(ExternalView<'a>),
    #[serde(rename = "external")]
    Named(NamedView<'a>),
    #[serde(rename = "external")]
    Provided(Value),
    Secret(&'a str),
}

#[derive(Serialize)]
struct ExternalView<'a> {
    name: &'a str,
    provider: &'static str,
    options: DriverView<'a>,
    shared: bool,
}

#[derive(Serialize)]
struct DriverView<'a> {
    #[serde(rename = "dvdi/driver")]
    driver: &'a str,
}

impl<'a> VolumeView<'a> {
    /// Shows the file of a secret.
    pub(crate) fn of_secret((path, name): &'a (String, String)) -> Self {
        Self { container_path: path, mode: None, source: SourceView::Secret(name) }
    }

    /// Shows any other.
    pub(crate) fn new(volume: &'a Volume) -> Self {
        Self {
            container_path: &volume.container_path,
            mode: Some(if volume.read_only { "RO" } else { "RW" }),
            source: match &volume.source {
                VolumeSource::Host(path) => SourceView::HostPath(path),
                VolumeSource::Persistent(volume) => {
                    SourceView::Persistent(PersistentView::new(volume))
                }
                VolumeSource::Named(NamedVolume { written: Some(text), .. }) => {
                    SourceView::Provided(serde_json::from_str(text).unwrap_or_default())
                }
                VolumeSource::Named(volume) => SourceView::Named(NamedView::new(volume)),
                VolumeSource::External(external) => SourceView::External(ExternalView {
                    name: &external.name,
                    provider: "dvdi",
                    options: DriverView { driver: &external.driver },
                    shared: external.shared,
                }),
            },
        }
    }
}
