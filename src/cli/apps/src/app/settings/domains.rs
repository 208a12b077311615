//! `--domain` and the settings of its rules.

use std::time::Duration;

use meros_draft::domains::{Domain, RuleSettings, domain};
use meros_draft::site::{Header, SiteSettings, header};
use meros_draft::units::{duration, mebibytes};
use meros_draft::{Draft, Mistake};

const HEADING: &str = "Domains";

#[derive(Debug, clap::Args)]
pub(super) struct DomainFlags {
    /// Have gateways pass the requests for this name to the app, which listens on PORT [default: its only port, or 80].
    /// The next options apply to the domains that are named with them, or else to all of the app
    #[arg(long, help_heading = HEADING, visible_alias = "domain-add", value_name = "NAME[/PATH][:PORT]", value_delimiter = ',', value_parser = domain)]
    pub(super) domain: Vec<Domain>,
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
    /// Let the port be published or reached at its agent, although that goes around the login and --domain-allow
    #[arg(long, help_heading = HEADING, value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1,
        require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    domain_open_port: Option<bool>,
    /// Refuse larger requests; 0: the gateway's default, as for the next two
    #[arg(long, help_heading = HEADING, value_name = "SIZE", value_parser = mebibytes)]
    domain_max_body: Option<f64>,
    /// Take at most so many requests per second from one address
    #[arg(long, help_heading = HEADING, value_name = "N")]
    domain_rate_limit: Option<u32>,
    /// How long an instance may take to begin its answer
    #[arg(long, help_heading = HEADING, value_name = "TIME", value_parser = duration)]
    domain_timeout: Option<Duration>,
    /// Admit only these users of the cluster, once they have signed in. `none` removes any login
    #[arg(long, help_heading = HEADING, value_name = "members|group:NAME|user:NAME|everyone|none", value_delimiter = ',')]
    domain_login: Vec<String>,
    /// Ask for a password. The secret has a line USER:PASSWORD or USER:HASH for each user
    #[arg(long, help_heading = HEADING, value_name = "SECRET", alias = "domain-password")]
    domain_passwords: Option<String>,
    /// Ask this app about each request, and admit those to which it answers with 2xx
    #[arg(long, help_heading = HEADING, value_name = "APP")]
    domain_login_app: Option<String>,
    /// The path at which that app is asked [default: /]
    #[arg(long, help_heading = HEADING, value_name = "PATH")]
    domain_login_path: Option<String>,
    /// The headers of its answer that replace those of the request
    #[arg(long, help_heading = HEADING, value_name = "NAME|none", value_delimiter = ',')]
    domain_login_header: Vec<String>,
    /// Redirect to this name or URL, with the path and the query. Requests that are there already pass
    #[arg(long, help_heading = HEADING, value_name = "NAME|URL|none")]
    domain_redirect: Option<String>,
    /// Set a header in answers. 'NAME:' removes the header, and NAME- this setting
    #[arg(long, help_heading = HEADING, value_name = "NAME: VALUE", value_parser = header)]
    domain_header: Vec<Header>,
    /// The same in requests
    #[arg(long, help_heading = HEADING, value_name = "NAME: VALUE", value_parser = header)]
    domain_request_header: Vec<Header>,
    /// Compress answers with text
    #[arg(long, help_heading = HEADING, value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1,
        require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    domain_compress: Option<bool>,
    /// Answer all requests with 503, while the instances keep running
    #[arg(long, help_heading = HEADING, value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1,
        require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    domain_maintenance: Option<bool>,
    /// The config with the HTML that browsers then get
    #[arg(long, help_heading = HEADING, value_name = "CONFIG|none")]
    domain_maintenance_page: Option<String>,
    /// The config with the HTML that they get if no instance answers
    #[arg(long, help_heading = HEADING, value_name = "CONFIG|none")]
    domain_error_page: Option<String>,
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
            opens_port: self.domain_open_port,
            max_body_mib: self.domain_max_body,
            max_requests_per_second: self.domain_rate_limit,
            timeout: self.domain_timeout,
            site: SiteSettings {
                login: self.domain_login.clone(),
                passwords: self.domain_passwords.clone(),
                login_app: self.domain_login_app.clone(),
                login_path: self.domain_login_path.clone(),
                login_headers: self.domain_login_header.clone(),
                redirect: self.domain_redirect.clone(),
                request_headers: self.domain_request_header.clone(),
                response_headers: self.domain_header.clone(),
                compress: self.domain_compress,
                maintenance: self.domain_maintenance,
                maintenance_page: self.domain_maintenance_page.clone(),
                error_page: self.domain_error_page.clone(),
            },
        };
        if self.domain.is_empty() && settings != RuleSettings::default() {
            return settings.apply(draft, "--domain-...");
        }
        self.domain
            .iter()
            .try_for_each(|it| it.add_guarded_to(draft, &settings, &format!("--domain {it}")))
    }
}
