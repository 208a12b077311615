//! An app's `autoscale`.

use std::time::Duration;

use meros_api::workload::{Autoscale, Labels};
use meros_proto::labels::AUTOSCALE;

use crate::units::seconds;
use crate::{Draft, Mistake};

/// What `--autoscale` says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bounds {
    Between(u32, u32),
    Off,
}

/// Settings that are `None` stay as the app has them. A target of 0 and an empty query are removed.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Scaling<'a> {
    pub bounds: Option<Bounds>,
    pub cpu_percent: Option<f64>,
    pub memory_percent: Option<f64>,
    pub requests_per_second: Option<f64>,
    pub query: Option<&'a str>,
    /// For each instance.
    pub query_target: Option<f64>,
    pub idle: Option<Duration>,
    pub up_window: Option<Duration>,
    pub down_window: Option<Duration>,
}

/// Parses `MIN:MAX`, `MIN-MAX`, `MIN..MAX` or `off`.
pub fn bounds(text: &str) -> Result<Bounds, String> {
    let parts = text.split_once([':', '-']).or(text.split_once(".."));
    match parts.map(|(min, max)| (min.trim().parse(), max.trim().parse())) {
        _ if text.trim().eq_ignore_ascii_case("off") => Ok(Bounds::Off),
        Some((Ok(min), Ok(max))) if max >= 1 && max >= min => Ok(Bounds::Between(min, max)),
        Some((Ok(_), Ok(_))) => Err("MAX must be at least 1, and at least MIN".to_owned()),
        _ => Err("expecting MIN:MAX, such as 1:10, or off".to_owned()),
    }
}

/// Parses a number from 0 on.
pub fn target(text: &str) -> Result<f64, String> {
    let number = text.trim().parse().ok().filter(|it: &f64| it.is_finite() && *it >= 0.0);
    number.ok_or_else(|| "expecting a number such as 50".to_owned())
}

/// The same with an optional `%`.
pub fn percent(text: &str) -> Result<f64, String> {
    let number =
        target(text.trim().trim_end_matches('%')).ok().filter(|it| *it == 0.0 || *it >= 1.0);
    number.ok_or_else(|| "expecting a percentage such as 70".to_owned())
}

/// Whether a stored app or pod with these labels is autoscaled.
pub fn is_on(labels: &Labels) -> bool {
    let settings =
        labels.get(AUTOSCALE).and_then(|json| serde_json::from_str::<Autoscale>(json).ok());
    settings.is_some_and(|settings| settings.max.is_given())
}

/// For an attempt to set the number of instances of such an app.
pub fn number_is_managed(id: &str) -> Mistake {
    Mistake::new(format!("{id} is autoscaled, so its load decides the number of instances")).hint(format!(
        "`meros app update {id} --autoscale MIN:MAX` sets the bounds, `--autoscale off` ends that, \
         and `meros app suspend {id}` stops it"
    ))
}

impl Scaling<'_> {
    /// # Errors
    /// Settings for an app that isn't autoscaled.
    pub fn apply(self, draft: &mut Draft, option: &str) -> Result<(), Mistake> {
        let mut all = draft.extension(&draft.autoscale, AUTOSCALE);
        match self.bounds {
            Some(Bounds::Between(min, max)) => (all.min, all.max) = (min.into(), max.into()),
            Some(Bounds::Off) => all = Autoscale::default(),
            None if self == Self::default() => return Ok(()),
            None => {}
        }
        if !all.max.is_given() && (Self { bounds: None, ..self }) != Self::default() {
            return Err(Mistake::new("the app isn't autoscaled".to_owned())
                .hint("add --autoscale MIN:MAX".to_owned()));
        }
        self.set_targets(&mut all);
        all.idle_seconds.set_if_some(self.idle.map(seconds));
        for (way, window) in
            [(&mut all.scale_up, self.up_window), (&mut all.scale_down, self.down_window)]
        {
            if let Some(window) = window {
                way.stabilization_window_seconds.set(seconds(window));
            }
        }
        draft.edit(option).autoscale.set(all);
        Ok(())
    }

    fn set_targets(self, all: &mut Autoscale) {
        for (field, target) in [
            (&mut all.cpu_percent, self.cpu_percent),
            (&mut all.memory_percent, self.memory_percent),
            (&mut all.requests_per_second, self.requests_per_second),
        ] {
            if let Some(target) = target {
                field.set_or_unset((target > 0.0).then_some(target));
            }
        }
        if let Some(target) = self.query_target {
            all.prometheus.target_per_instance.set(target);
        }
        match self.query {
            Some("") => all.prometheus.unset(),
            Some(query) => all.prometheus.query.set(query),
            None => {}
        }
    }
}
