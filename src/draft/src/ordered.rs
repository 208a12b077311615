//! An app's `ordered`.

use std::time::Duration;

use meros_api::workload::Labels;
use meros_proto::labels::ORDERED;
use serde_json::Value;

use crate::units::seconds;
use crate::{Draft, Mistake};

/// What scaling down may do with the volumes of the numbers that it removes.
pub const RETENTIONS: [&str; 2] = ["keep", "delete"];

/// Settings that are `None` stay as the app has them.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Order<'a> {
    pub is_parallel: Option<bool>,
    pub partition: Option<u32>,
    /// One of [`RETENTIONS`].
    pub volumes_on_scale_down: Option<&'a str>,
    /// A program with its arguments. Without any, the hook is removed.
    pub before_stop: Option<Vec<String>>,
    pub before_stop_timeout: Option<Duration>,
}

impl Order<'_> {
    /// Makes the app an ordered one with these settings.
    ///
    /// # Errors
    /// A time limit without a hook.
    pub fn apply(self, draft: &mut Draft, option: &str) -> Result<(), Mistake> {
        let mut all = draft.extension(&draft.ordered, ORDERED);
        let mut hook = all.remove("beforeStop").and_then(|it| it.as_object().cloned());
        if let Some(args) = self.before_stop {
            hook = (!args.is_empty()).then(|| hook.unwrap_or_default());
            if let Some(hook) = &mut hook {
                hook.remove("cmd");
                hook.insert("args".to_owned(), args.into());
            }
        }
        if let Some(timeout) = self.before_stop_timeout {
            let missing =
                || Mistake::new(format!("{option}: there is no command to run before a stop"));
            hook.as_mut()
                .ok_or_else(missing)?
                .insert("timeoutSeconds".to_owned(), seconds(timeout).into());
        }
        let given = [
            ("parallel", self.is_parallel.map(Value::from)),
            ("partition", self.partition.map(Value::from)),
            ("volumesOnScaleDown", self.volumes_on_scale_down.map(Value::from)),
            ("beforeStop", hook.map(Value::from)),
        ];
        all.extend(given.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
        draft.edit(option).ordered.set(all);
        Ok(())
    }
}

/// The arguments that have a shell run `line`; none for an empty line.
pub fn in_shell(line: &str) -> Vec<String> {
    ["/bin/sh", "-c", line].into_iter().filter(|_| !line.is_empty()).map(str::to_owned).collect()
}

/// Whether a stored app with these labels is ordered.
pub fn is_on(labels: &Labels) -> bool {
    let settings = labels.get(ORDERED).and_then(|json| serde_json::from_str(json).ok());
    matches!(settings, Some(Value::Object(_) | Value::Bool(true)))
}
