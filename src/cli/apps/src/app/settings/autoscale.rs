//! `--autoscale` and its settings.

use std::time::Duration;

use meros_draft::autoscale::{Bounds, Scaling, bounds, number_is_managed, percent, target};
use meros_draft::units::duration;
use meros_draft::{Draft, Mistake};
use meros_proto::labels::AUTOSCALE;

const HEADING: &str = "Autoscaling";

#[derive(Debug, clap::Args)]
pub(super) struct AutoscaleFlags {
    /// Let the number of instances follow the load. With MIN 0, requests for its domain start the app
    #[arg(long, help_heading = HEADING, value_name = "MIN:MAX|off", value_parser = bounds)]
    autoscale: Option<Bounds>,
    /// Aim at this use of the reserved CPUs; 0 removes a target [default without any target: 80]
    #[arg(long, help_heading = HEADING, value_name = "PERCENT", value_parser = percent)]
    autoscale_cpu: Option<f64>,
    /// Aim at this use of the reserved memory
    #[arg(long, help_heading = HEADING, value_name = "PERCENT", value_parser = percent)]
    autoscale_memory: Option<f64>,
    /// Aim at so many requests per second for each instance
    #[arg(long, help_heading = HEADING, value_name = "N", value_parser = target)]
    autoscale_requests: Option<f64>,
    /// Follow the result of a Prometheus query, such as the length of a queue. '' removes it
    #[arg(long, help_heading = HEADING, value_name = "QUERY")]
    autoscale_query: Option<String>,
    /// Aim at so much of that result for each instance
    #[arg(long, help_heading = HEADING, value_name = "N", value_parser = target)]
    autoscale_query_target: Option<f64>,
    /// With MIN 0, stop all instances after this time without requests [default: 5m]
    #[arg(long, help_heading = HEADING, value_name = "TIME", value_parser = duration)]
    autoscale_idle: Option<Duration>,
    /// Add instances only after they were needed for this time [default: 0]
    #[arg(long, help_heading = HEADING, value_name = "TIME", value_parser = duration)]
    autoscale_up_window: Option<Duration>,
    /// Remove instances only after they weren't needed for this time [default: 5m]
    #[arg(long, help_heading = HEADING, value_name = "TIME", value_parser = duration)]
    autoscale_down_window: Option<Duration>,
}

impl AutoscaleFlags {
    pub(super) fn apply(&self, draft: &mut Draft) -> Result<(), Mistake> {
        let scaling = Scaling {
            bounds: self.autoscale,
            cpu_percent: self.autoscale_cpu,
            memory_percent: self.autoscale_memory,
            requests_per_second: self.autoscale_requests,
            query: self.autoscale_query.as_deref(),
            query_target: self.autoscale_query_target,
            idle: self.autoscale_idle,
            up_window: self.autoscale_up_window,
            down_window: self.autoscale_down_window,
        };
        scaling.apply(draft, "--autoscale")?;
        draft.name("/autoscale/prometheus", "--autoscale-query and --autoscale-query-target");
        Ok(())
    }
}

/// Marathon would ignore `--replicas` for an autoscaled app, unless it is new.
pub(super) fn check_number_is_free(draft: &Draft) -> Result<(), Mistake> {
    match draft.is_new() || !draft.extension(&draft.autoscale, AUTOSCALE).max.is_given() {
        true => Ok(()),
        false => Err(number_is_managed(&draft.id)),
    }
}
