//! Takes agents' reports of a volume's writers, and the settings that users give in its spec.

use meros_link::volumes::{WriterNews, WriterVerdict};
use meros_master_term::objects::{ObjectError, Transaction};
use meros_objects::kinds::volume::Volume;
use meros_objects::{Key, Object};
use meros_volumes::{Mode, Status, WriterReport};
use serde_json::json;

use super::claims::update;

/// `disk` is that of the agent that reports.
pub(super) fn report(
    transaction: &mut Transaction<'_>,
    disk: &str,
    news: &WriterNews,
) -> Result<WriterVerdict, ObjectError> {
    let report: WriterReport = serde_json::from_str(&news.report)
        .map_err(|error| ObjectError::Invalid(format!("the report is invalid: {error}")))?;
    let key = Key::of::<Volume>(&news.namespace, &news.name);
    let judge = |status: &mut Status| {
        status.claim_of(disk)?;
        let conflict = status.note_writers(disk, &report).err();
        let refusal = conflict.map(|conflict| conflict.explain(&key.namespace, &key.name));
        Some(WriterVerdict { refusal, is_recorded: status.writing.is_limited() })
    };
    Ok(update(transaction, &key, judge).flatten().unwrap_or_else(|| WriterVerdict {
        refusal: Some("the agent's claim on it has ended".to_owned()),
        is_recorded: false,
    }))
}

/// The fields of a spec that are stored in the status.
pub struct Settings {
    mode: Option<Mode>,
    replaces: Option<String>,
}

impl Settings {
    /// Takes them out of a volume that is being put.
    pub fn take_from(new: &mut Object) -> Self {
        let mut spec: Volume = new.spec().expect("the spec was validated");
        let settings = Self { mode: spec.mode.take(), replaces: spec.replaces.take() };
        new.spec = json!(spec);
        settings
    }

    pub fn apply(&self, new: &mut Object) {
        let mut status = new.volume_status();
        if let Some(mode) = self.mode {
            status.writing.mode = mode;
            if !status.writing.is_limited() {
                status.writing.writers.clear();
            }
        }
        if let Some(identity) = &self.replaces {
            status.accept_in_place_of(identity);
        }
        new.status = json!(status);
    }
}
