//! `--domain` and the settings of its rules.

use std::time::Duration;

use meros_draft::domains::{Domain, RuleSettings, domain};
use meros_draft::units::{duration, mebibytes};
use meros_draft::{Draft, Mistake};

const HEADING: &str = "Domains";

#[derive(Debug, clap::Args)]
pub(super) struct DomainFlags {
    /// Have gateways pass the requests for this name to the app, which listens on PORT [default: its only port, or 80].
    /// The next options apply to the domains that are named with them, or else to all of the app
    #[arg(long, help_heading = HEADING, visible_alias = "domain-add", value_name = "NAME[/PATH][:PORT]", value_delimiter = ',', value_parser = domain)]
    domain: Vec<Domain>,
    /// Redirect HTTP to HTTPS [default: once there is a certificate]
    #[arg(long, help_heading = HEADING, value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1,
        require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    domain_https_redirect: Option<bool>,
    /// Tell browsers to use only HTTPS
    #[arg(long, help_heading = HEADING, value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1,
        require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    domain_hsts: Option<bool>,
    /// Keep each client at one instance, by a cookie
    #[arg(long, help_heading = HEADING, value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1,
        require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    domain_sticky: Option<bool>,
    /// Speak HTTP/2 to the instances
    #[arg(long, help_heading = HEADING, value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1,
        require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    domain_http2: Option<bool>,
    /// Remove PATH from requests, and add it to the app's redirects
    #[arg(long, help_heading = HEADING, value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1,
        require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    domain_strip_path: Option<bool>,
    /// Admit only these clients, in place of the earlier list
    #[arg(long, help_heading = HEADING, value_name = "CIDR|all", value_delimiter = ',')]
    domain_allow: Vec<String>,
    /// Refuse larger requests; 0: the gateway's default, as for the next two
    #[arg(long, help_heading = HEADING, value_name = "SIZE", value_parser = mebibytes)]
    domain_max_body: Option<f64>,
    /// Take at most so many requests per second from one address
    #[arg(long, help_heading = HEADING, value_name = "N")]
    domain_rate_limit: Option<u32>,
    /// How long an instance may take to begin its answer
    #[arg(long, help_heading = HEADING, value_name = "TIME", value_parser = duration)]
    domain_timeout: Option<Duration>,
}

impl DomainFlags {
    pub(super) fn apply(&self, draft: &mut Draft) -> Result<(), Mistake> {
        let settings = RuleSettings {
            redirect_to_https: self.domain_https_redirect,
            hsts: self.domain_hsts,
            sticky: self.domain_sticky,
            http2: self.domain_http2,
            strips_path: self.domain_strip_path,
            allow: match &self.domain_allow[..] {
                [] => None,
                [only] if only == "all" => Some(Vec::new()),
                some => Some(some.iter().map(|it| it.trim().to_owned()).collect()),
            },
            max_body_mib: self.domain_max_body,
            max_requests_per_second: self.domain_rate_limit,
            timeout: self.domain_timeout,
        };
        if self.domain.is_empty() && settings != RuleSettings::default() {
            return settings.apply(draft, "--domain-...");
        }
        self.domain.iter().try_for_each(|it| it.add_to(draft, &settings, &format!("--domain {it}")))
    }
}
