//! Turns Mesos's flags for authentication and authorization into plugins.
//!
//! [`files`] reads what the flags name, and [`reload`] reads credentials and ACLs again when [`watch`] sees
//! a change. A setting that is unusable, or that would have no effect, stops the start.

mod files;
mod reload;
mod watch;

use std::sync::Arc;

use meros_access::{Basic, Tokens};
use meros_plugin_api::Plugins;
use meros_plugin_api::authn::Realm;

use crate::exposure::Exposure;
use reload::Settings;

/// A role's flags, where it logs, and who may use it.
#[derive(Debug, clap::Args)]
pub(crate) struct Guarded<R: clap::Args, A: clap::Args> {
    #[command(flatten)]
    pub(crate) role: R,
    #[command(flatten)]
    pub(crate) log: crate::telemetry::Flags,
    #[command(flatten)]
    pub(crate) access: A,
}

/// Who may use a master.
#[derive(Debug, clap::Args)]
pub(crate) struct MasterFlags {
    /// Who may do what: Mesos's ACLs in JSON, or a file that holds them. Without it everybody may do
    /// everything.
    #[arg(long, env = "MEROS_ACLS", value_name = "JSON|PATH")]
    acls: Option<String>,

    /// Endpoints that answer 403 to all callers, as Mesos's `{"disabled_endpoints":{"paths":[...]}}`, or a
    /// file that holds them.
    #[arg(long, env = "MEROS_FIREWALL_RULES", value_name = "JSON|PATH")]
    firewall_rules: Option<String>,

    /// Principals with their secrets for HTTP basic, as `{"credentials":[{"principal":..., "secret":...}]}`,
    /// in a file.
    #[arg(long, env = "MEROS_CREDENTIALS", value_name = "PATH", hide_env_values = true)]
    credentials: Option<String>,

    /// Require credentials of schedulers.
    #[arg(long, env = "MEROS_AUTHENTICATE_HTTP_FRAMEWORKS", requires = "credentials")]
    authenticate_http_frameworks: bool,

    /// Require credentials for reading /state, /metrics and the like.
    #[arg(long, env = "MEROS_AUTHENTICATE_HTTP_READONLY", requires = "credentials")]
    authenticate_http_readonly: bool,

    /// Require credentials for changes and for the operator API.
    #[arg(long, env = "MEROS_AUTHENTICATE_HTTP_READWRITE", requires = "credentials")]
    authenticate_http_readwrite: bool,
}

/// Who may use an agent.
#[derive(Debug, clap::Args)]
pub(crate) struct AgentFlags {
    /// Who may do what: Mesos's ACLs in JSON, or a file that holds them. Without it everybody may do
    /// everything.
    #[arg(long, env = "MEROS_ACLS", value_name = "JSON|PATH")]
    acls: Option<String>,

    /// Endpoints that answer 403 to all callers, as Mesos's `{"disabled_endpoints":{"paths":[...]}}`, or a
    /// file that holds them.
    #[arg(long, env = "MEROS_FIREWALL_RULES", value_name = "JSON|PATH")]
    firewall_rules: Option<String>,

    /// Principals with their secrets for HTTP basic, as `{"credentials":[{"principal":..., "secret":...}]}`,
    /// in a file. Default: the master's variable MEROS_CREDENTIALS.
    #[arg(long, env = "MEROS_HTTP_CREDENTIALS", value_name = "PATH", hide_env_values = true)]
    http_credentials: Option<String>,

    /// Require credentials for reading /state, sandboxes and the like.
    #[arg(long, env = "MEROS_AUTHENTICATE_HTTP_READONLY")]
    authenticate_http_readonly: bool,

    /// Require credentials for changes and for the operator API.
    #[arg(long, env = "MEROS_AUTHENTICATE_HTTP_READWRITE")]
    authenticate_http_readwrite: bool,

    /// Give executors tokens, and take calls only from those who have theirs.
    #[arg(long, env = "MEROS_AUTHENTICATE_HTTP_EXECUTORS", requires = "jwt_secret_key")]
    authenticate_http_executors: bool,

    /// A file with the key that the tokens of executors are signed with.
    #[arg(long, env = "MEROS_JWT_SECRET_KEY", value_name = "PATH", hide_env_values = true)]
    jwt_secret_key: Option<String>,
}

/// The flags of Marathon or the batch framework, and who may use it.
#[derive(Debug, clap::Args)]
pub(crate) struct FrameworkLine<R: clap::Args> {
    #[command(flatten)]
    pub(crate) role: R,

    /// Require HTTP basic authentication by one of these principals, except for /ping. A file like the master's.
    /// Default: the master's variable MEROS_CREDENTIALS.
    #[arg(long, env = "MEROS_API_CREDENTIALS", value_name = "PATH", hide_env_values = true)]
    credentials: Option<String>,

    /// Who may do what: ACLs like the master's in JSON, or a file that holds them. Default: the master's variable
    /// MEROS_ACLS.
    #[arg(long, env = "MEROS_API_ACLS", value_name = "JSON|PATH")]
    acls: Option<String>,

    #[command(flatten)]
    programs: meros_plugin_host::Flags,
}

impl Guarded<meros_master::Flags, MasterFlags> {
    /// Decides where the master listens. Without the passwords of either realm, everybody could run commands.
    pub(crate) fn expose(&mut self) -> Exposure {
        let has_passwords =
            self.access.authenticate_http_readwrite && self.access.authenticate_http_frameworks;
        Exposure::of_master(&mut self.role, has_passwords)
    }
}

impl Guarded<meros_agent::Flags, AgentFlags> {
    /// Decides where the agent listens.
    pub(crate) fn expose(&mut self) -> Exposure {
        Exposure::of_agent(&mut self.role, self.access.authenticate_http_readwrite)
    }
}

impl<R: clap::Args> FrameworkLine<R> {
    /// Whether a file of credentials is named.
    pub(crate) fn has_passwords(&self) -> bool {
        or_variable(self.credentials.clone(), "MEROS_CREDENTIALS").is_some()
    }

    /// The role's flags, that of the plugins that are programs, and what reads the others.
    pub(crate) fn split(
        self,
    ) -> (R, meros_plugin_host::Flags, impl FnOnce() -> Result<Plugins, String>) {
        let Self { role, credentials, acls, programs } = self;
        (role, programs, move || {
            let (credentials, acls) =
                (or_variable(credentials, "MEROS_CREDENTIALS"), or_variable(acls, "MEROS_ACLS"));
            let realms = [(true, Realm::MasterReadWrite)];
            plugins(acls.as_deref(), ("credentials", credentials.as_deref()), &realms)
        })
    }
}

impl MasterFlags {
    /// The plugins that keep to them. Must be called in a Tokio runtime.
    ///
    /// # Errors
    /// What can't be read, in a line for the operator.
    pub(crate) fn plugins(&self) -> Result<Plugins, String> {
        let realms = [
            (self.authenticate_http_frameworks, Realm::MasterScheduler),
            (self.authenticate_http_readonly, Realm::MasterReadOnly),
            (self.authenticate_http_readwrite, Realm::MasterReadWrite),
        ];
        let disabled_endpoints =
            files::firewall(self.firewall_rules.as_deref(), meros_master::has_endpoint)?;
        let credentials = ("credentials", self.credentials.as_deref());
        Ok(Plugins { disabled_endpoints, ..plugins(self.acls.as_deref(), credentials, &realms)? })
    }
}

impl AgentFlags {
    /// See [`MasterFlags::plugins`].
    ///
    /// # Errors
    /// What can't be read, in a line for the operator.
    pub(crate) fn plugins(&self) -> Result<Plugins, String> {
        let realms = [
            (self.authenticate_http_readonly, Realm::AgentReadOnly),
            (self.authenticate_http_readwrite, Realm::AgentReadWrite),
        ];
        let credentials = or_variable(self.http_credentials.clone(), "MEROS_CREDENTIALS");
        if credentials.is_none() && realms.iter().any(|(is_asked, _)| *is_asked) {
            return Err(
                "--authenticate-http-readonly and -readwrite need --http-credentials".into()
            );
        }
        let credentials = ("http-credentials", credentials.as_deref());
        let mut plugins = plugins(self.acls.as_deref(), credentials, &realms)?;
        plugins.disabled_endpoints =
            files::firewall(self.firewall_rules.as_deref(), meros_agent::has_endpoint)?;
        if let Some(key) = &self.jwt_secret_key {
            if !self.authenticate_http_executors {
                return Err("--jwt-secret-key has no effect without --authenticate-http-executors"
                    .to_owned());
            }
            let key = files::key(key).map_err(|why| format!("--jwt-secret-key: {why}"))?;
            let tokens = Arc::new(Tokens::new(&key, plugins.authenticator));
            plugins.secret_generator = Some(tokens.clone());
            plugins.authenticator = tokens;
        }
        Ok(plugins)
    }
}

/// A flag's value, or else the variable under which the master has that setting.
fn or_variable(value: Option<String>, variable: &str) -> Option<String> {
    value.or_else(|| Some(std::env::var_os(variable)?.to_string_lossy().into_owned()))
}

fn plugins(
    acls: Option<&str>,
    (flag, credentials): (&'static str, Option<&str>),
    realms: &[(bool, Realm)],
) -> Result<Plugins, String> {
    let (mut plugins, mut settings) = (Plugins::default(), Settings::default());
    if let Some(acls) = acls {
        plugins.authorizer = settings.add("acls", acls, files::acls, |_, _| {})?;
    }
    if let Some(credentials) = credentials {
        let asked = realms.iter().filter(|(is_asked, _)| *is_asked).map(|(_, realm)| *realm);
        let asked: Vec<Realm> = asked.collect();
        let is_unused = asked.is_empty();
        let parse = move |text: &str| Ok(Basic::new(files::credentials(text)?, asked.clone()));
        plugins.authenticator = settings.add(flag, credentials, parse, reload::revoke)?;
        if is_unused {
            return Err(format!(
                "--{flag} has no effect, since no request needs a credential: \
                 add --authenticate-http-readonly and --authenticate-http-readwrite"
            ));
        }
    }
    settings.follow()?;
    Ok(plugins)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    use clap::Parser;
    use meros_plugin_api::authn::Authenticated;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        flags: MasterFlags,
    }

    fn plugins_of(line: &[&str]) -> Result<Plugins, String> {
        let words = ["master"].into_iter().chain(line.iter().copied());
        Line::try_parse_from(words).map_err(|error| error.to_string())?.flags.plugins()
    }

    #[tokio::test]
    async fn credentials_are_asked_for_in_the_realms_that_flags_name() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        fs::write(file.path(), "ann 1").expect("it is ours");
        let path = file.path().to_str().expect("it is text");
        let line = ["--credentials", path, "--authenticate-http-readwrite"];
        let plugins = plugins_of(&line).expect("valid flags");
        let asked = |realm| plugins.authenticator.authenticate(realm, None);
        assert_eq!(asked(Realm::MasterReadOnly), Authenticated::Anonymous);
        assert!(matches!(asked(Realm::MasterReadWrite), Authenticated::Refused { .. }));
    }

    #[test]
    fn what_would_leave_open_what_it_was_to_close_is_refused() {
        for (line, error) in [
            (&["--authenticate-http-readonly"][..], "--credentials"),
            (&["--credentials", "/nonexistent/x"], "--credentials: read /nonexistent/x"),
            (&["--credentials", "ann a b"], "--credentials: line 1"),
            (&["--credentials", "ann 1"], "--credentials has no effect"),
            (&["--credentials", "/nonexistent/my users"], "--credentials: read /nonexistent/my"),
            (&["--credentials", ""], "--credentials: it is empty"),
            (&["--credentials", "# nobody yet"], "--credentials: it is empty"),
            (&["--acls", " // {}"], "--acls: it is empty"),
            (&["--acls", r#"{"run_tasks":[],"run_tasks":[]}"#], r#""run_tasks" is repeated"#),
            (&["--firewall-rules", ""], "--firewall-rules: it is empty"),
            (&["--acls", "{\"run_tasks\":1}"], "--acls: 'run_tasks'"),
            (&["--acls", "/nonexistent/x"], "--acls: read /nonexistent/x"),
            (&["--firewall-rules", "{\"paths\":[]}"], "--firewall-rules: unknown field"),
        ] {
            let found = plugins_of(line).err().expect("it is refused");
            assert!(found.contains(error), "{line:?}: {found}");
        }
    }
}
