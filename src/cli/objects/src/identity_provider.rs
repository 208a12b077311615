//! `meros auth set-provider`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_objects::Spec;
use meros_objects::kinds::identity_provider::IdentityProvider;
use meros_proto::spans;
use meros_runtime::text_file;
use serde_json::json;

use crate::login;

/// In place of a value, it removes the setting.
const NONE: &str = "none";

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// Its name on the sign-in page, and before the names of its users and groups
    name: String,
    /// Its URL, exactly as in its ID tokens
    #[arg(long, value_name = "URL")]
    issuer: String,
    /// The cluster's client id there
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// A file with the client secret, or - for standard input. Without it, the same client keeps its secret
    #[arg(long, value_name = "FILE")]
    client_secret_file: Option<PathBuf>,
    /// Another client for `meros login --device`, or none
    #[arg(long, value_name = "ID")]
    device_client_id: Option<String>,
    /// A file with that client's secret, if it has one
    #[arg(long, value_name = "FILE", requires = "device_client_id")]
    device_client_secret_file: Option<PathBuf>,
    /// Certificates in PEM that may sign the provider's, beside those of the masters' hosts; or none
    #[arg(long, value_name = "FILE")]
    authority: Option<PathBuf>,
    /// The scopes to request beside openid [default: email,profile]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    scopes: Option<Vec<String>>,
    /// The claim with a user's name; /a/b names a nested one [default: email]
    #[arg(long, value_name = "CLAIM")]
    user_claim: Option<String>,
    /// The claim with a user's groups [default: groups]
    #[arg(long, value_name = "CLAIM")]
    groups_claim: Option<String>,
    /// Take its email addresses as verified. Only for a provider at which users can't choose theirs
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    trust_emails: Option<bool>,
    /// Admit only users with a verified email address in this domain. Can be repeated; none admits all domains
    #[arg(long = "domain", value_name = "DOMAIN")]
    domains: Vec<String>,
    /// Admit only users whose claim has or includes this value. Can be repeated for other claims; none removes them
    #[arg(long = "require", value_name = "CLAIM=VALUE")]
    required: Vec<String>,
    /// How long a session lasts [default: 12h]
    #[arg(long, value_name = "TIME", value_parser = spans::parse_typed)]
    session: Option<Duration>,
    #[command(flatten)]
    cluster: Cluster,
}

pub(crate) async fn set(flags: Flags) -> Result<(), Failure> {
    let (name, master) = (&flags.name, &flags.cluster.master);
    let providers = Objects::new(master, IdentityProvider::KIND, None);
    let old = providers.find(name).await?.unwrap_or_default();
    let spec = flags.applied_to(old.spec().unwrap_or_default())?;
    providers.send(name, &json!({"version": old.version, "spec": spec})).await?;
    let api = Api::master(master);
    let options = api.get(login::OPTIONS).await?;
    let address = api.address().trim_start_matches("https://").to_owned();
    outln!(
        "{name} is set. Register these redirect URIs there, the first for each address of the UI:\n"
    );
    outln!(
        "    https://{address}/ui/sign-in/{name}\n    {}\n",
        login::redirect_uri(login::PORT, name)
    );
    outln!("Give rights, and sign in:\n");
    outln!("    meros auth set-group NAME POLICY --provider-group {name}:GROUP");
    let fingerprint = login::Authority::in_options(&options)?.fingerprint();
    outln!("    meros login {address} --fingerprint {fingerprint}");
    Ok(())
}

impl Flags {
    /// Changes only the settings that are named.
    fn applied_to(&self, mut old: IdentityProvider) -> Result<IdentityProvider, Failure> {
        // Trust in one issuer doesn't pass to another.
        if old.issuer != self.issuer {
            (old.trust_emails, old.authority, old.device_client_id) = (false, None, None);
        }
        let spec = IdentityProvider {
            issuer: self.issuer.clone(),
            client_id: self.client_id.clone(),
            client_secret: self.client_secret_file.as_deref().map(read).transpose()?,
            device_client_id: self
                .device_client_id
                .clone()
                .or(old.device_client_id)
                .filter(|id| id != NONE),
            device_client_secret: self
                .device_client_secret_file
                .as_deref()
                .map(read)
                .transpose()?,
            authority: match self.authority.as_deref() {
                None => old.authority,
                Some(file) if file == Path::new(NONE) => None,
                Some(file) => Some(read(file)?),
            },
            scopes: self.scopes.clone().unwrap_or(old.scopes),
            user_claim: self.user_claim.clone().unwrap_or(old.user_claim),
            groups_claim: self.groups_claim.clone().unwrap_or(old.groups_claim),
            trust_emails: self.trust_emails.unwrap_or(old.trust_emails),
            domains: match &self.domains[..] {
                [] => old.domains,
                [only] if only == NONE => Vec::new(),
                domains => domains.to_vec(),
            },
            required_claims: match &self.required[..] {
                [] => old.required_claims,
                [only] if only == NONE => BTreeMap::new(),
                pairs => claims(pairs)?,
            },
            session_seconds: self.session.map_or(old.session_seconds, |span| span.as_secs()),
        };
        spec.validate().map(|()| spec).map_err(Failure::new)
    }
}

fn claims(pairs: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let mut all = BTreeMap::new();
    for pair in pairs {
        let new = pair.split_once('=').filter(|(claim, _)| !all.contains_key(*claim));
        let (claim, value) =
            new.ok_or_else(|| Failure::new("--require takes CLAIM=VALUE, once for each claim"))?;
        all.insert(claim.to_owned(), value.to_owned());
    }
    Ok(all)
}

pub(crate) fn read(file: &Path) -> Result<String, Failure> {
    let text = text_file::read(if file == Path::new("-") { Path::new("/dev/stdin") } else { file });
    let failed = |error| Failure::new(format!("{}: {error}", file.display()));
    text.map(|it| it.trim().to_owned()).map_err(failed)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: Flags,
    }

    fn set(old: IdentityProvider, options: &str) -> IdentityProvider {
        let line = format!("set-provider corp --client-id meros {options}");
        Line::parse_from(line.split(' ')).flags.applied_to(old).unwrap()
    }

    #[test]
    fn a_repeated_command_keeps_who_is_admitted_until_it_names_that() {
        let options = "--issuer https://a.test --domain a.test --require hd=a.test --trust-emails";
        let first = set(IdentityProvider::default(), options);
        let again = set(first.clone(), "--issuer https://a.test --session 1h");
        assert_eq!(json!(again), json!(IdentityProvider { session_seconds: 3_600, ..first }));
        let moved = set(again, "--issuer https://b.test");
        assert_eq!(
            (moved.domains.len(), moved.required_claims.len(), moved.trust_emails),
            (1, 1, false)
        );
        let open = set(moved, "--issuer https://b.test --domain none --require none");
        assert!(open.domains.is_empty() && open.required_claims.is_empty());
    }
}
