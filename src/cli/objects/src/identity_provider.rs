//! `meros auth set-provider`.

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
    /// Another client for `meros login --device`
    #[arg(long, value_name = "ID")]
    device_client_id: Option<String>,
    /// A file with that client's secret, if it has one
    #[arg(long, value_name = "FILE", requires = "device_client_id")]
    device_client_secret_file: Option<PathBuf>,
    /// Certificates in PEM that may sign the provider's, beside those of the masters' hosts
    #[arg(long, value_name = "FILE")]
    authority: Option<PathBuf>,
    /// The scopes to request beside openid
    #[arg(long, value_name = "LIST", value_delimiter = ',', default_value = "email,profile")]
    scopes: Vec<String>,
    /// The claim with a user's name; /a/b names a nested one
    #[arg(long, value_name = "CLAIM", default_value = "email")]
    user_claim: String,
    /// The claim with a user's groups
    #[arg(long, value_name = "CLAIM", default_value = "groups")]
    groups_claim: String,
    /// Take its email addresses as verified. Only for a provider at which users can't choose theirs
    #[arg(long)]
    trust_emails: bool,
    /// Admit only users with a verified email address in this domain. Can be repeated
    #[arg(long = "domain", value_name = "DOMAIN")]
    domains: Vec<String>,
    /// Admit only users whose claim has or includes this value. Can be repeated for other claims
    #[arg(long = "require", value_name = "CLAIM=VALUE")]
    required: Vec<String>,
    /// How long a session lasts
    #[arg(long, value_name = "TIME", default_value = "12h", value_parser = spans::parse_typed)]
    session: Duration,
    #[command(flatten)]
    cluster: Cluster,
}

pub(crate) async fn set(flags: Flags) -> Result<(), Failure> {
    let (name, master) = (&flags.name, &flags.cluster.master);
    let mut spec = IdentityProvider {
        issuer: flags.issuer,
        client_id: flags.client_id,
        client_secret: flags.client_secret_file.as_deref().map(read).transpose()?,
        device_client_id: flags.device_client_id,
        device_client_secret: flags.device_client_secret_file.as_deref().map(read).transpose()?,
        authority: flags.authority.as_deref().map(read).transpose()?,
        scopes: flags.scopes,
        user_claim: flags.user_claim,
        groups_claim: flags.groups_claim,
        trust_emails: flags.trust_emails,
        domains: flags.domains,
        required_claims: Default::default(),
        session_seconds: flags.session.as_secs(),
    };
    for pair in &flags.required {
        let new = pair.split_once('=').filter(|it| !spec.required_claims.contains_key(it.0));
        let (claim, value) =
            new.ok_or_else(|| Failure::new("--require takes CLAIM=VALUE, once for each claim"))?;
        spec.required_claims.insert(claim.to_owned(), value.to_owned());
    }
    spec.validate().map_err(Failure::new)?;
    Objects::new(master, IdentityProvider::KIND, None).send(name, &json!({"spec": spec})).await?;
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

pub(crate) fn read(file: &Path) -> Result<String, Failure> {
    let text = text_file::read(if file == Path::new("-") { Path::new("/dev/stdin") } else { file });
    let failed = |error| Failure::new(format!("{}: {error}", file.display()));
    text.map(|it| it.trim().to_owned()).map_err(failed)
}
