//! `secrets`, and the references to them in variables and images: read, checked and shown.

use std::collections::BTreeMap;

use meros_marathon_core::apps::{RunSpec, SecretSource, Secrets};
use meros_service::json::{At, Faults, map, nonempty_text, text};
use serde::Serialize;

/// Of a source, and of a key. Each use has a copy.
const SOURCE_BYTES_MAX: usize = 512;

/// The variables of an app, a pod or a container.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Variables {
    pub(crate) plain: BTreeMap<String, String>,
    /// The name of each one's secret.
    pub(crate) secret: BTreeMap<String, String>,
}

/// A variable as it is shown.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum VariableView<'a> {
    Plain(&'a str),
    Secret(Named<'a>),
}

/// A reference to one of `secrets`.
#[derive(Serialize)]
pub(crate) struct Named<'a> {
    pub(crate) secret: &'a str,
}

pub(crate) fn sources(at: At<'_>) -> Option<BTreeMap<String, SecretSource>> {
    map(|at| {
        let fields = at.fields()?;
        let key = fields.optional("key", short_text);
        Some(SecretSource { source: fields.required("source", short_text)?, key })
    })(at)
}

fn short_text(at: At<'_>) -> Option<String> {
    match at.value().as_str().is_some_and(|it| it.len() > SOURCE_BYTES_MAX) {
        true => at.fault("error.maxLength"),
        false => nonempty_text(at),
    }
}

/// Reads `{"secret": NAME}`.
pub(crate) fn named(at: At<'_>) -> Option<String> {
    at.fields()?.required("secret", nonempty_text)
}

pub(crate) fn variables(at: At<'_>) -> Option<Variables> {
    let mut all = Variables::default();
    for (name, at) in at.fields()?.entries() {
        match at.value().is_object() {
            true => all.secret.extend(named(at).map(|it| (name.to_owned(), it))),
            false => all.plain.extend(text(at).map(|it| (name.to_owned(), it))),
        }
    }
    Some(all)
}

/// The variables of `spec`, of both kinds.
pub(crate) fn shown_variables(spec: &RunSpec) -> BTreeMap<&str, VariableView<'_>> {
    let plain = spec.env.iter().map(|(name, value)| (&**name, VariableView::Plain(value)));
    let secret = spec.secrets.variables.iter();
    plain
        .chain(secret.map(|(name, secret)| (&**name, VariableView::Secret(Named { secret }))))
        .collect()
}

/// Notes the rules that a task breaks with the sources of `owner`. The paths are those of an app.
pub(crate) fn validate(task: &RunSpec, owner: &Secrets, faults: &mut Faults) {
    let is_undefined = |name: &String| !owner.sources.contains_key(name);
    for (variable, _) in task.secrets.variables.iter().filter(|it| is_undefined(it.1)) {
        faults.add(&format!("/env/{variable}/secret"), "references an undefined secret");
    }
    if task.secrets.files.iter().any(|it| is_undefined(&it.1)) {
        faults.add("/container/volumes", "volume.secret must refer to an existing secret");
    }
    if task.secrets.pull.iter().any(is_undefined) {
        let message = "pullConfig.secret must refer to an existing secret";
        faults.add("/container/docker/pullConfig", message);
    }
    // Without its container, which is reported, a task also seems to lack an image.
    let has_image = task.container.as_ref().is_none_or(|it| it.image().is_some());
    if let Err(why) = meros_task::check_secrets(&task.secrets.resolved(owner), has_image) {
        faults.add("/secrets", why);
    }
}
