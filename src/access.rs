//! Turns Mesos's flags for authentication and authorization into plugins.

use std::fs;
use std::sync::Arc;

use meros_access::{Acls, Basic, Credentials, Tokens, disabled_endpoints};
use meros_plugin_api::Plugins;
use meros_plugin_api::authn::Realm;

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
    /// in a file.
    #[arg(long, env = "MEROS_HTTP_CREDENTIALS", value_name = "PATH", hide_env_values = true)]
    http_credentials: Option<String>,

    /// Require credentials for reading /state, sandboxes and the like.
    #[arg(long, env = "MEROS_AUTHENTICATE_HTTP_READONLY", requires = "http_credentials")]
    authenticate_http_readonly: bool,

    /// Require credentials for changes and for the operator API.
    #[arg(long, env = "MEROS_AUTHENTICATE_HTTP_READWRITE", requires = "http_credentials")]
    authenticate_http_readwrite: bool,

    /// Give executors tokens, and take calls only from those who have theirs.
    #[arg(long, env = "MEROS_AUTHENTICATE_HTTP_EXECUTORS", requires = "jwt_secret_key")]
    authenticate_http_executors: bool,

    /// A file with the key that the tokens of executors are signed with.
    #[arg(long, env = "MEROS_JWT_SECRET_KEY", value_name = "PATH", hide_env_values = true)]
    jwt_secret_key: Option<String>,
}

/// The flags of Marathon or the batch framework, and who may use it.
// The variables differ from the master's, so that an environment shared with it locks nobody out.
#[derive(Debug, clap::Args)]
pub(crate) struct FrameworkLine<R: clap::Args> {
    #[command(flatten)]
    role: R,

    /// Require HTTP basic authentication by one of these principals, except for /ping. A file like the master's.
    #[arg(long, env = "MEROS_API_CREDENTIALS", value_name = "PATH", hide_env_values = true)]
    credentials: Option<String>,

    /// Who may do what: ACLs like the master's in JSON, or a file that holds them.
    #[arg(long, env = "MEROS_API_ACLS", value_name = "JSON|PATH")]
    acls: Option<String>,
}

impl<R: clap::Args> FrameworkLine<R> {
    /// The role's flags, and what reads its plugins.
    pub(crate) fn split(self) -> (R, impl FnOnce() -> Result<Plugins, String>) {
        let Self { role, credentials, acls } = self;
        (role, move || {
            plugins(
                (acls.as_deref(), None),
                ("credentials", credentials.as_deref()),
                &[(true, Realm::MasterReadWrite)],
            )
        })
    }
}

impl MasterFlags {
    /// The plugins that keep to them.
    ///
    /// # Errors
    /// What can't be read, in a line for the operator.
    pub(crate) fn plugins(&self) -> Result<Plugins, String> {
        let realms = [
            (self.authenticate_http_frameworks, Realm::MasterScheduler),
            (self.authenticate_http_readonly, Realm::MasterReadOnly),
            (self.authenticate_http_readwrite, Realm::MasterReadWrite),
        ];
        let rules = (self.acls.as_deref(), self.firewall_rules.as_deref());
        plugins(rules, ("credentials", self.credentials.as_deref()), &realms)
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
        let credentials = ("http-credentials", self.http_credentials.as_deref());
        let rules = (self.acls.as_deref(), self.firewall_rules.as_deref());
        let mut plugins = plugins(rules, credentials, &realms)?;
        if let Some(key) = self.jwt_secret_key.as_ref().filter(|_| self.authenticate_http_executors)
        {
            let key = key_of(key)?;
            if key.is_empty() {
                return Err("--jwt-secret-key: an empty key keeps nobody out".to_owned());
            }
            let tokens = Arc::new(Tokens::new(key.as_bytes(), plugins.authenticator));
            plugins.secret_generator = Some(tokens.clone());
            plugins.authenticator = tokens;
        }
        Ok(plugins)
    }
}

fn plugins(
    (acls, firewall): (Option<&str>, Option<&str>),
    (flag, credentials): (&str, Option<&str>),
    realms: &[(bool, Realm)],
) -> Result<Plugins, String> {
    let mut plugins = Plugins::default();
    if let Some(acls) = acls {
        let acls =
            Acls::parse(&text_of("acls", acls)?).map_err(|error| format!("--acls: {error}"))?;
        for warning in acls.warnings() {
            tracing::warn!("--acls: {warning}");
        }
        plugins.authorizer = Arc::new(acls);
    }
    if let Some(rules) = firewall {
        let closed = disabled_endpoints(&text_of("firewall-rules", rules)?);
        plugins.disabled_endpoints =
            closed.map_err(|error| format!("--firewall-rules: {error}"))?;
    }
    if let Some(credentials) = credentials {
        let credentials = Credentials::parse(&text_of(flag, credentials)?)
            .map_err(|error| format!("--{flag}: {error}"))?;
        let asked = realms.iter().filter(|(is_asked, _)| *is_asked).map(|(_, realm)| *realm);
        plugins.authenticator = Arc::new(Basic::new(credentials, asked));
    }
    Ok(plugins)
}

/// What a flag says, or the file that it names. Of a `file://` the contents are here already.
fn text_of(flag: &str, value: &str) -> Result<String, String> {
    meros_runtime::text_file::value_or_file(value).map_err(|why| format!("--{flag}: {why}"))
}

/// The same for a key, which may be any word, and whose file is used byte for byte.
fn key_of(value: &str) -> Result<String, String> {
    match value.strip_prefix("file://").unwrap_or(value) {
        path if path.starts_with(['/', '.']) || std::path::Path::new(path).is_file() => {
            fs::read_to_string(path)
                .map_err(|error| format!("--jwt-secret-key: read {path}: {error}"))
        }
        text => Ok(text.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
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

    #[test]
    fn credentials_are_asked_for_in_the_realms_that_flags_name() {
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
            (&["--acls", "{\"run_tasks\":1}"], "--acls: 'run_tasks'"),
            (&["--acls", "/nonexistent/x"], "--acls: read /nonexistent/x"),
            (&["--firewall-rules", "{\"paths\":[]}"], "--firewall-rules: unknown field"),
        ] {
            let found = plugins_of(line).err().expect("it is refused");
            assert!(found.contains(error), "{line:?}: {found}");
        }
    }
}
