//! What an operator decides of lending.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use meros_agent_base::flag_value::{ConfigError, bad, span};
use meros_proto::resources::{Resource, Resources, Role};
use meros_proto::spans;

use super::load::Thresholds;

/// The names that Mesos's own modules have on its command line, beside ours.
const ESTIMATORS: [&str; 2] = ["fixed", "org_apache_mesos_FixedResourceEstimator"];
const CONTROLLERS: [&str; 2] = ["load", "org_apache_mesos_LoadQoSController"];

/// The load changes every five seconds: to look more often shows nothing new.
const LOOKED_EACH_MIN: Duration = Duration::from_secs(5);

/// What is lent a second time to tasks that can be ended any time.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "oversubscription")]
#[command(next_help_heading = "Oversubscription")]
pub struct Flags {
    /// What is lent beside --resources to frameworks that take revocable resources, as `cpus:2;mem:512`; or a
    /// file (`file:///path`) that says it, which is read again and again.
    #[arg(long, env = "MEROS_OVERSUBSCRIBED_RESOURCES", value_name = "RESOURCES")]
    pub oversubscribed_resources: Option<String>,

    /// Who says what is lent: `fixed`, which is --oversubscribed-resources.
    #[arg(long, env = "MEROS_RESOURCE_ESTIMATOR", value_name = "NAME")]
    pub resource_estimator: Option<String>,

    /// How often the file of --oversubscribed-resources is read.
    #[arg(
        long,
        env = "MEROS_OVERSUBSCRIBED_RESOURCES_INTERVAL",
        value_name = "TIME",
        default_value = "15secs"
    )]
    pub oversubscribed_resources_interval: String,

    /// Who says when lent resources are taken back, and what runs on them is ended: `load`, when the host's
    /// load is above a threshold.
    #[arg(long, env = "MEROS_QOS_CONTROLLER", value_name = "NAME")]
    pub qos_controller: Option<String>,

    /// The load over 5 minutes that is too much for `load`.
    #[arg(long, env = "MEROS_QOS_LOAD_THRESHOLD_5MIN", value_name = "LOAD")]
    pub qos_load_threshold_5min: Option<f64>,

    /// The load over 15 minutes that is too much for `load`.
    #[arg(long, env = "MEROS_QOS_LOAD_THRESHOLD_15MIN", value_name = "LOAD")]
    pub qos_load_threshold_15min: Option<f64>,

    /// The least time between two looks at the load; 5 s at least.
    #[arg(
        long,
        env = "MEROS_QOS_CORRECTION_INTERVAL_MIN",
        value_name = "TIME",
        default_value = "0secs"
    )]
    pub qos_correction_interval_min: String,
}

/// The same, checked.
#[derive(Debug, Clone)]
pub struct Settings {
    /// What is lent; `None`: nothing.
    pub source: Option<Source>,
    /// Between two readings of it.
    pub estimated_each: Duration,
    /// When it is taken back; `None`: never.
    pub thresholds: Option<Thresholds>,
    /// Between two looks at the load.
    pub looked_each: Duration,
}

/// Where it is said what is lent.
#[derive(Debug, Clone)]
pub enum Source {
    /// In the flag.
    Fixed(Resources),
    /// In a file that may change.
    File(PathBuf),
}

impl Default for Settings {
    /// Nothing is lent.
    fn default() -> Self {
        Self {
            source: None,
            estimated_each: Duration::from_secs(15),
            thresholds: None,
            looked_each: LOOKED_EACH_MIN,
        }
    }
}

impl TryFrom<Flags> for Settings {
    type Error = ConfigError;

    fn try_from(flags: Flags) -> Result<Self, ConfigError> {
        const LENT: &str = "oversubscribed-resources";
        const INTERVAL: &str = "oversubscribed-resources-interval";
        let source = match flags.oversubscribed_resources {
            None => None,
            Some(text) => Some(match text.strip_prefix("file://") {
                Some(path) => Source::File(path.into()),
                None => Source::Fixed(lendable(&text).map_err(|error| bad(LENT, error))?),
            }),
        };
        if let Some(name) = flags.resource_estimator {
            known("resource-estimator", &name, ESTIMATORS)?;
            if source.is_none() {
                let why = "it lends what --oversubscribed-resources says, and that says nothing";
                return Err(bad("resource-estimator", why));
            }
        }
        let thresholds = Thresholds {
            five_minutes: flags.qos_load_threshold_5min,
            fifteen_minutes: flags.qos_load_threshold_15min,
        };
        let has_threshold = thresholds.five_minutes.or(thresholds.fifteen_minutes).is_some();
        if let Some(name) = &flags.qos_controller {
            known("qos-controller", name, CONTROLLERS)?;
            if !has_threshold {
                let why = "it needs --qos-load-threshold-5min or --qos-load-threshold-15min";
                return Err(bad("qos-controller", why));
            }
        }
        let estimated_each = span(INTERVAL, &flags.oversubscribed_resources_interval)?;
        let looked_each = span("qos-correction-interval-min", &flags.qos_correction_interval_min)?;
        Ok(Self {
            source,
            estimated_each: estimated_each.max(Duration::from_millis(1)),
            thresholds: flags.qos_controller.map(|_| thresholds),
            looked_each: looked_each.max(LOOKED_EACH_MIN),
        })
    }
}

impl Settings {
    /// What can be lent now.
    ///
    /// # Errors
    /// For the log: the file can't be read, or makes no sense.
    pub(super) fn estimate(&self) -> Result<Resources, String> {
        match &self.source {
            None => Ok(Resources::new()),
            Some(Source::Fixed(lent)) => Ok(lent.clone()),
            Some(Source::File(path)) => {
                let text = meros_runtime::text_file::read(path)
                    .map_err(|error: io::Error| error.to_string());
                text.and_then(|text| lendable(text.trim()))
                    .map_err(|error| format!("{}: {error}", path.display()))
            }
        }
    }

    /// The flags in effect, for `/flags`.
    pub(crate) fn in_effect(&self) -> Vec<(&'static str, String)> {
        let Some(source) = &self.source else { return Vec::new() };
        let lent = match source {
            Source::Fixed(lent) => plain(lent).to_string(),
            Source::File(path) => format!("file://{}", path.display()),
        };
        let mut flags = vec![
            ("resource_estimator", ESTIMATORS[0].to_owned()),
            ("oversubscribed_resources", lent),
            ("oversubscribed_resources_interval", spans::text(self.estimated_each)),
        ];
        if let Some(thresholds) = &self.thresholds {
            flags.push(("qos_controller", CONTROLLERS[0].to_owned()));
            flags.push(("qos_correction_interval_min", spans::text(self.looked_each)));
            let loads = [
                ("qos_load_threshold_5min", thresholds.five_minutes),
                ("qos_load_threshold_15min", thresholds.fifteen_minutes),
            ];
            flags.extend(
                loads.iter().filter_map(|(name, load)| Some((*name, load.as_ref()?.to_string()))),
            );
        }
        flags
    }
}

/// Parses unreserved amounts, and makes them revocable.
fn lendable(text: &str) -> Result<Resources, String> {
    let lent = Resources::parse(text, &Role::star()).map_err(|error| error.to_string())?;
    let can_be_lent = |one: &Resource| one.as_scalar().is_some() && one.is_unreserved();
    match lent.iter().find(|one| !can_be_lent(one)) {
        Some(other) => Err(format!("{other} can't be lent: only amounts for any role can")),
        None => Ok(lent.into_iter().map(|one| one.with_revocable(true)).collect()),
    }
}

/// As the flag takes it.
fn plain(lent: &Resources) -> Resources {
    lent.iter().map(|one| one.clone().with_revocable(false)).collect()
}

fn known(flag: &'static str, name: &str, names: [&str; 2]) -> Result<(), ConfigError> {
    match names.contains(&name) {
        true => Ok(()),
        false => Err(bad(flag, format!("there is only {:?}", names[0]))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        flags: Flags,
    }

    fn settings(line: &str) -> Result<Settings, String> {
        let words = ["agent"].into_iter().chain(line.split_whitespace());
        let flags = Line::try_parse_from(words).expect("known flags").flags;
        Settings::try_from(flags).map_err(|error| error.to_string())
    }

    #[test]
    fn what_is_lent_is_revocable_and_said_in_the_flag_or_in_a_file() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(file.path(), "cpus:2;mem:64\n").expect("writable");
        let path = file.path().display();
        for source in ["cpus:2;mem:64".to_owned(), format!("file://{path}")] {
            let line = format!("--resource-estimator fixed --oversubscribed-resources {source}");
            let settings = settings(&line).expect("valid");
            let lent = settings.estimate().expect("readable");
            assert_eq!(plain(&lent).to_string(), "cpus:2; mem:64");
            assert_eq!(lent.revocable(), lent);
        }
        let settings =
            settings(&format!("--oversubscribed-resources file://{path}")).expect("valid");
        std::fs::write(file.path(), "cpus:much").expect("writable");
        assert!(settings.estimate().is_err());
    }

    #[test]
    fn flags_that_make_no_sense_are_named() {
        for (line, error) in [
            ("--oversubscribed-resources ports:[1-2]", "--oversubscribed-resources: ports"),
            ("--oversubscribed-resources cpus(eng):1", "--oversubscribed-resources: cpus"),
            ("--resource-estimator fixed", "--resource-estimator: it lends"),
            ("--resource-estimator mine", "--resource-estimator: there is only"),
            ("--qos-controller load", "--qos-controller: it needs"),
            ("--qos-controller mine --qos-load-threshold-5min 1", "--qos-controller: there is"),
        ] {
            let found = settings(line).expect_err(line);
            assert!(found.starts_with(error), "{found}");
        }
        assert!(settings("").expect("nothing is lent").source.is_none());
    }
}
