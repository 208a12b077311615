//! An image's `HEALTHCHECK`, and the label [`IMAGE_HEALTHCHECK`] with which a task asks for it.
//!
//! [`IMAGE_HEALTHCHECK`]: crate::labels::IMAGE_HEALTHCHECK

use std::time::Duration;

use crate::docker_values::{boolean, integer, key_and_value, nanoseconds};

/// The check that an image declares.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageCheck {
    /// The program and its arguments.
    pub argv: Vec<String>,
    /// What the image says of its times.
    pub settings: CheckSettings,
}

/// The options of `HEALTHCHECK`. `None`: the image's value, or else Docker's default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CheckSettings {
    /// Between two checks.
    pub interval: Option<Duration>,
    /// The longest that one may take.
    pub timeout: Option<Duration>,
    /// Failures don't count for so long, unless a check has passed.
    pub start_period: Option<Duration>,
    /// Between two checks in that time.
    pub start_interval: Option<Duration>,
    /// So many failures in a row make the task unhealthy.
    pub retries: Option<u32>,
    /// Whether an unhealthy task is killed.
    pub kill: Option<bool>,
}

impl ImageCheck {
    /// `test` and `shell` are as in an image's configuration. `None`: it has no check, or has turned it off.
    pub fn new(test: &[String], shell: Option<&[String]>, settings: CheckSettings) -> Option<Self> {
        let (kind, words) = test.split_first().filter(|(_, words)| !words.is_empty())?;
        let argv = match (&**kind, shell) {
            ("CMD", _) => words.to_vec(),
            ("CMD-SHELL", Some(shell @ [_, ..])) => [shell, words].concat(),
            ("CMD-SHELL", _) => [&["/bin/sh".to_owned(), "-c".to_owned()], words].concat(),
            _ => return None,
        };
        Some(Self { argv, settings })
    }
}

impl CheckSettings {
    /// Reads the label: `true`, `false`, or settings as in `interval=5s,retries=2`. `None`: it is `false`.
    ///
    /// # Errors
    /// For the user.
    pub fn of_label(text: &str) -> Result<Option<Self>, String> {
        let mut settings = Self::default();
        if let Ok(is_on) = boolean(text) {
            return Ok(is_on.then_some(settings));
        }
        for setting in text.split(',') {
            let (name, value) = key_and_value(setting.trim())?;
            // As in Docker, 0 leaves a value as it is.
            let span = || {
                let span = Duration::from_nanos(nanoseconds(&value)?.unsigned_abs());
                Ok::<_, String>(Some(span).filter(|it| !it.is_zero()))
            };
            match &*name {
                "interval" => settings.interval = span()?,
                "timeout" => settings.timeout = span()?,
                "start-period" => settings.start_period = span()?,
                "start-interval" => settings.start_interval = span()?,
                "retries" => settings.retries = Some(integer(&value)?).filter(|it| *it > 0),
                "kill" => settings.kill = Some(boolean(&value)?),
                _ => return Err(format!("there is no setting '{name}'")),
            }
        }
        Ok(Some(settings))
    }

    /// These, and those of `others` that are missing here.
    #[must_use]
    pub fn or(self, others: Self) -> Self {
        Self {
            interval: self.interval.or(others.interval),
            timeout: self.timeout.or(others.timeout),
            start_period: self.start_period.or(others.start_period),
            start_interval: self.start_interval.or(others.start_interval),
            retries: self.retries.or(others.retries),
            kill: self.kill.or(others.kill),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_is_a_command_with_or_without_the_images_shell() {
        let words = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_owned));
        for (test, shell, expected) in [
            ("CMD a b", "", Some("a b")),
            ("CMD-SHELL a", "", Some("/bin/sh -c a")),
            ("CMD-SHELL a", "bash -ec", Some("bash -ec a")),
            ("NONE", "", None),
            ("CMD", "", None),
            ("", "", None),
        ] {
            let check = ImageCheck::new(&words(test), Some(&words(shell)), Default::default());
            assert_eq!(check.map(|it| it.argv), expected.map(words), "{test}");
        }
    }

    #[test]
    fn the_label_is_a_switch_or_a_list_of_settings() {
        let none = CheckSettings::default();
        let some = CheckSettings {
            interval: Some(Duration::from_secs(90)),
            retries: Some(2),
            kill: Some(false),
            ..none
        };
        assert_eq!(CheckSettings::of_label("true"), Ok(Some(none)));
        assert_eq!(CheckSettings::of_label("false"), Ok(None));
        let text = "interval=1m30s, retries=2,timeout=0,kill=false";
        assert_eq!(CheckSettings::of_label(text), Ok(Some(some)));
        for wrong in ["yes", "interval=5", "pace=5s", "retries=-1"] {
            assert!(CheckSettings::of_label(wrong).is_err(), "{wrong}");
        }
    }
}
