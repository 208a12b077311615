//! What a task asks to be looked at, read from its `HealthCheck` and `CheckInfo`.

use std::time::Duration;

use meros_proto::image_check::{CheckSettings, ImageCheck};
use meros_proto::labels::{AUTOSCALE, IMAGE_HEALTHCHECK};
use meros_proto::v1;
use meros_proto::v1::network_info::Protocol;

use super::watch::Purpose;

/// No span is longer: a year stands for ever.
const SPAN_MAX: Duration = Duration::from_secs(365 * 86_400);
/// An image can't keep the agent busier than this.
const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Everything that is looked at in one task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Terms {
    /// `TaskInfo.health_check`.
    pub health: Option<HealthTerms>,
    /// `TaskInfo.check`.
    pub check: Option<CheckTerms>,
    /// Set if its image's check is to become `health`, with what overrides the image's settings.
    pub of_image: Option<CheckSettings>,
    /// Requests may wait for the task, so its health is checked often until it is first healthy.
    pub is_eager: bool,
}

/// A check whose failures kill the task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HealthTerms {
    /// What is looked at.
    pub how: How,
    /// When.
    pub pace: Pace,
    /// Until the first success, failures within so long of the start don't count.
    pub grace: Duration,
    /// Replaces the interval within the grace.
    pub start_interval: Option<Duration>,
    /// So many failures in a row leave a healthy task healthy.
    pub failures_tolerated: u32,
    /// So many failures in a row end the task.
    pub failures_max: u32,
}

/// A check whose result is reported, and nothing else.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckTerms {
    /// What is looked at.
    pub how: How,
    /// When.
    pub pace: Pace,
}

/// What is looked at.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum How {
    /// The exit status of a command that runs beside the task; it stands in the `TaskInfo`.
    Command,
    /// The same for this program with its arguments, which the task's image or its framework names.
    Exec(Vec<String>),
    /// The status of the answer to a GET on the task's host.
    Http {
        /// With TLS; whose certificate it is doesn't matter.
        https: bool,
        /// Where.
        port: u16,
        /// What, with its query; begins with `/` or is empty.
        path: String,
        /// Over IPv6.
        ipv6: bool,
    },
    /// Whether a connection can be made.
    Tcp {
        /// Where.
        port: u16,
        /// Over IPv6.
        ipv6: bool,
    },
}

/// When a task is looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    /// From the task's start to the first look.
    pub delay: Duration,
    /// From an answer to the next look.
    pub interval: Duration,
    /// How long an answer may take; `None`: for ever.
    pub timeout: Option<Duration>,
}

impl Terms {
    /// Reads a task's checks; `None` of one without.
    ///
    /// # Errors
    /// Why they can't be carried out, for the framework. The master lets none of these through.
    pub fn of(task: &v1::TaskInfo) -> Result<Option<Self>, String> {
        let mut health = task.health_check.as_deref().map(HealthTerms::of).transpose()?;
        let check = task.check.as_deref().map(CheckTerms::of).transpose()?;
        let mut labels = task.labels.iter().flat_map(|it| &it.labels);
        let label = labels.find(|it| it.key() == IMAGE_HEALTHCHECK);
        let settings = label.map(|it| CheckSettings::of_label(it.value())).transpose();
        let of_image = match &mut health {
            // Of the label's settings, only `retries` applies to the task's own check.
            Some(own) => {
                let retries = settings.ok().flatten().flatten().and_then(|it| it.retries);
                own.failures_tolerated = retries.map_or(0, |retries| retries - 1);
                None
            }
            None => {
                settings.map_err(|why| format!("The label {IMAGE_HEALTHCHECK}: {why}"))?.flatten()
            }
        };
        let has_any = health.is_some() || check.is_some() || of_image.is_some();
        let is_eager = task.labels.iter().flat_map(|it| &it.labels).any(|it| it.key() == AUTOSCALE);
        Ok(has_any.then_some(Self { health, check, of_image, is_eager }))
    }
}

impl Terms {
    /// What one of them looks at, and when.
    pub(super) fn of_purpose(&self, purpose: Purpose) -> Option<(&How, Pace)> {
        match purpose {
            Purpose::Health => self.health.as_ref().map(|terms| (&terms.how, terms.pace)),
            Purpose::Check => self.check.as_ref().map(|terms| (&terms.how, terms.pace)),
            Purpose::Command => None,
        }
    }
}

impl HealthTerms {
    fn of(check: &v1::HealthCheck) -> Result<Self, String> {
        use v1::health_check::Type;
        // Before there were types, the body determined it.
        let kind = match check.r#type {
            None if check.command.is_some() => Type::Command,
            None if check.http.is_some() => Type::Http,
            _ => check.r#type(),
        };
        let how = match (kind, &check.http, &check.tcp) {
            (Type::Command, ..) if check.command.is_some() => How::Command,
            (Type::Http, Some(http), _) => How::Http {
                https: http.scheme() == "https",
                port: port(http.port())?,
                path: http.path().to_owned(),
                ipv6: http.protocol() == Protocol::IPv6,
            },
            (Type::Tcp, _, Some(tcp)) => {
                How::Tcp { port: port(tcp.port())?, ipv6: tcp.protocol() == Protocol::IPv6 }
            }
            _ => return Err("The task's health check has no type, or not what it needs".to_owned()),
        };
        let pace =
            Pace::of(check.delay_seconds(), check.interval_seconds(), check.timeout_seconds());
        let (grace, failures_max) =
            (span(check.grace_period_seconds()), check.consecutive_failures());
        Ok(Self { how, pace, grace, start_interval: None, failures_tolerated: 0, failures_max })
    }

    /// With Docker's defaults. As there, no failure counts before the first interval is over; but the task is checked
    /// in that time too, so that a deployment doesn't wait for it in vain.
    pub(super) fn of_image(check: &ImageCheck, overrides: CheckSettings) -> Self {
        let settings = overrides.or(check.settings);
        let span = |it: Option<Duration>, default| {
            it.unwrap_or(Duration::from_secs(default)).min(SPAN_MAX)
        };
        let interval = span(settings.interval, 30).max(INTERVAL_MIN);
        let start_interval = span(settings.start_interval, 5).clamp(INTERVAL_MIN, interval);
        let retries = settings.retries.unwrap_or(3).max(1);
        let delay = start_interval.min(Duration::from_secs(1));
        Self {
            how: How::Exec(check.argv.clone()),
            pace: Pace { delay, interval, timeout: Some(span(settings.timeout, 30)) },
            grace: span(settings.start_period, 0) + interval,
            start_interval: Some(start_interval),
            failures_tolerated: retries - 1,
            failures_max: if settings.kill == Some(false) { u32::MAX } else { retries },
        }
    }
}

impl CheckTerms {
    fn of(check: &v1::CheckInfo) -> Result<Self, String> {
        use v1::check_info::Type;
        let command = check.command.as_ref().and_then(|body| body.command.as_ref());
        let how = match (check.r#type(), &check.http, &check.tcp) {
            (Type::Command, ..) if command.is_some() => How::Command,
            (Type::Http, Some(http), _) => How::Http {
                https: false,
                port: port(http.port())?,
                path: http.path().to_owned(),
                ipv6: false,
            },
            (Type::Tcp, _, Some(tcp)) => How::Tcp { port: port(tcp.port())?, ipv6: false },
            _ => return Err("The task's check has no type, or not what it needs".to_owned()),
        };
        let pace =
            Pace::of(check.delay_seconds(), check.interval_seconds(), check.timeout_seconds());
        Ok(Self { how, pace })
    }
}

impl Pace {
    fn of(delay: f64, interval: f64, timeout: f64) -> Self {
        let timeout = Some(span(timeout)).filter(|timeout| !timeout.is_zero());
        Self { delay: span(delay), interval: span(interval), timeout }
    }
}

fn port(number: u32) -> Result<u16, String> {
    let port = u16::try_from(number).ok().filter(|port| *port != 0);
    port.ok_or_else(|| format!("A check of the task names {number}, which is no port"))
}

/// Negative spans are refused by the master; here they count as none.
fn span(seconds: f64) -> Duration {
    if seconds.is_nan() || seconds <= 0.0 {
        return Duration::ZERO;
    }
    Duration::try_from_secs_f64(seconds).unwrap_or(SPAN_MAX).min(SPAN_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_said_is_as_mesos_has_it() {
        let http = v1::health_check::HttpCheckInfo { port: Some(80), ..Default::default() };
        let check = v1::HealthCheck { http: Some(http), ..Default::default() };
        let terms = HealthTerms::of(&check).expect("valid");
        let seconds = Duration::from_secs;
        let pace = Pace { delay: seconds(15), interval: seconds(10), timeout: Some(seconds(20)) };
        let how = How::Http { https: false, port: 80, path: String::new(), ipv6: false };
        assert_eq!(
            terms,
            HealthTerms {
                how,
                pace,
                grace: seconds(10),
                start_interval: None,
                failures_tolerated: 0,
                failures_max: 3
            }
        );
    }

    #[test]
    fn the_retries_of_the_label_apply_to_the_own_check_of_a_task() {
        let check = v1::HealthCheck { command: Some(Default::default()), ..Default::default() };
        let (key, value) = (Some(IMAGE_HEALTHCHECK.to_owned()), Some("retries=10".to_owned()));
        let task = v1::TaskInfo {
            health_check: Some(check.into()),
            labels: Some(v1::Labels { labels: vec![v1::Label { key, value }] }),
            ..Default::default()
        };
        let terms = Terms::of(&task).expect("valid").expect("it has a check");
        assert_eq!((terms.health.map(|it| it.failures_tolerated), terms.of_image), (Some(9), None));
    }

    #[test]
    fn a_timeout_of_nothing_is_none_and_spans_have_an_end() {
        let pace = Pace::of(-1.0, f64::INFINITY, 0.0);
        assert_eq!(pace, Pace { delay: Duration::ZERO, interval: SPAN_MAX, timeout: None });
        assert_eq!(Pace::of(0.25, 0.0, f64::NAN).delay, Duration::from_millis(250));
    }

    #[test]
    fn what_can_not_be_looked_at_is_said() {
        let tcp = |port| v1::health_check::TcpCheckInfo { port: Some(port), ..Default::default() };
        let r#type = Some(v1::health_check::Type::Tcp as i32);
        let check = |tcp| v1::HealthCheck { r#type, tcp, ..Default::default() };
        assert!(HealthTerms::of(&check(Some(tcp(70_000)))).is_err());
        assert!(HealthTerms::of(&check(Some(tcp(0)))).is_err());
        assert!(HealthTerms::of(&check(None)).is_err());
        assert!(HealthTerms::of(&v1::HealthCheck::default()).is_err());
        assert!(CheckTerms::of(&v1::CheckInfo::default()).is_err());
        assert!(HealthTerms::of(&check(Some(tcp(80)))).is_ok());
    }
}
