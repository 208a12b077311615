//! Metronome's `secrets`, and the variables and volumes that name them.

use std::collections::BTreeMap;

use meros_batch_core::Refusal;
use meros_batch_core::spec::{ExternalVolume, SECRETS_MAX, Secret, Volume, VolumeMode};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// One of `secrets`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Source {
    source: String,
    key: Option<String>,
}

/// A directory of the host, or the file of a secret.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct MetronomeVolume {
    container_path: String,
    host_path: Option<String>,
    external: Option<ExternalVolume>,
    mode: Option<VolumeMode>,
    secret: Option<String>,
}

impl MetronomeVolume {
    pub(super) fn normalise(&mut self) {
        self.secret.take_if(|name| name.is_empty());
        self.host_path.take_if(|path| path.is_empty() && self.secret.is_some());
        self.mode = self.secret.is_none().then(|| self.mode.unwrap_or_default());
    }

    pub(super) fn into_plain(self) -> Volume {
        let Self { container_path, host_path, external, mode, .. } = self;
        Volume { container_path, host_path, external, mode: mode.unwrap_or_default() }
    }
}

/// Takes the variables and volumes out that name one of `sources`.
pub(super) fn take(
    sources: &BTreeMap<String, Source>,
    env: &mut BTreeMap<String, Value>,
    volumes: &mut Vec<MetronomeVolume>,
) -> Result<Vec<Secret>, Refusal> {
    let named = |name: &str, path: String| {
        let undefined = || Refusal::invalid(&path, "references an undefined secret");
        let Source { source, key } = sources.get(name).ok_or_else(undefined)?;
        Ok::<_, Refusal>(Secret { source: source.clone(), key: key.clone(), ..Secret::default() })
    };
    let mut secrets = Vec::new();
    for (variable, value) in env.iter() {
        let Some(name) = value["secret"].as_str() else { continue };
        let secret = named(name, format!("/run/env/{variable}/secret"))?;
        secrets.push(Secret { env: Some(variable.clone()), ..secret });
        check_count(&secrets)?;
    }
    for (index, volume) in volumes.iter().enumerate() {
        let Some(name) = &volume.secret else { continue };
        let path = format!("/run/volumes({index})/secret");
        Refusal::unless(volume.host_path.is_none(), &path, "can't be combined with hostPath")?;
        secrets.push(Secret { file: Some(volume.container_path.clone()), ..named(name, path)? });
        check_count(&secrets)?;
    }
    env.retain(|_, value| !value["secret"].is_string());
    volumes.retain(|volume| volume.secret.is_none());
    Ok(secrets)
}

/// Each has a copy of its source.
fn check_count(secrets: &[Secret]) -> Result<(), Refusal> {
    let rule = format!("must not be used more than {SECRETS_MAX} times");
    Refusal::unless(secrets.len() <= SECRETS_MAX, "/run/secrets", &rule)
}
