//! `meros volume update` and `accept`: the settings that the masters keep in a volume's status.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, Place};
use meros_objects::kinds::volume::{Mode, Status, Volume};
use meros_objects::{Object, Spec};
use meros_sdk::http::StatusCode;
use serde_json::{Value, json};

const MODES: [Mode; 3] = [Mode::Auto, Mode::Shared, Mode::SingleWriter];

#[derive(Debug, clap::Args)]
pub struct Update {
    /// The volume's name
    name: String,
    /// How many tasks may write to it. With auto any number, but to a database only one of each app or image
    #[arg(long, value_parser = mode_parser())]
    mode: Mode,
    #[command(flatten)]
    place: Place,
}

#[derive(Debug, clap::Args)]
pub struct Accept {
    /// The volume's name. A missing one is created empty
    name: String,
    /// The id of the volume that the app or job had, as `meros why` shows it
    #[arg(long, value_name = "ID")]
    replaces: String,
    #[command(flatten)]
    place: Place,
}

pub(super) fn mode_parser() -> impl TypedValueParser<Value = Mode> {
    let named = |name: String| MODES.into_iter().find(|mode| mode.name() == name);
    PossibleValuesParser::new(MODES.map(Mode::name)).map(move |it| named(it).unwrap_or_default())
}

pub(super) async fn update(Update { name, mode, place }: Update) -> Result<(), Failure> {
    let volume = set_in_spec(&place.objects(Volume::KIND), &name, "mode", json!(mode)).await?;
    outln!("{} has the mode {}", volume.key, mode.name());
    if mode != Mode::Shared && !volume.volume_status().claims.is_empty() {
        outln!("its running tasks stay: the mode is checked when a task starts");
    }
    Ok(())
}

pub(super) async fn accept(Accept { name, replaces, place }: Accept) -> Result<(), Failure> {
    let volumes = place.objects(Volume::KIND);
    let volume = match set_in_spec(&volumes, &name, "replaces", json!(replaces)).await {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => {
            volumes.create(&name, json!({"replaces": replaces})).await?
        }
        volume => volume?,
    };
    let aside = if volume.volume_status().generation == 0 { ", which is empty," } else { "" };
    outln!("{}{aside} takes the place of {replaces}", volume.key);
    Ok(())
}

/// Changes one field of a volume's spec.
pub(super) async fn set_in_spec(
    volumes: &Objects,
    name: &str,
    field: &str,
    value: Value,
) -> Result<Object, Failure> {
    let mut volume = volumes.get(name).await?;
    loop {
        let Object { version, labels, mut spec, .. } = volume;
        spec[field] = value.clone();
        match volumes.put(name, &json!({"version": version, "labels": labels, "spec": spec})).await
        {
            // Each claim changes the version.
            Err(failure) if failure.has_status(StatusCode::CONFLICT) => {
                volume = Some(volumes.get(name).await?)
                    .filter(|it| it.version != version)
                    .ok_or(failure)?;
            }
            result => return result,
        }
    }
}

/// Who may write to a volume, for `meros why`.
pub fn describe_writers(status: &Status) -> String {
    let rule = match (status.writing.mode, &status.writing.database) {
        (Mode::SingleWriter, _) => "one (mode single-writer)".to_owned(),
        (Mode::Auto, Some(database)) => format!("one of each app or image ({database})"),
        (mode, _) => format!("any number (mode {})", mode.name()),
    };
    status.writer_warning().map_or(rule.clone(), |warning| format!("{rule}; {warning}"))
}
