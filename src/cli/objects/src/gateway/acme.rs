//! `meros acme`: the authority at which the leader orders certificates.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, cell};
use meros_cli_shared::output::facts;
use meros_cli_shared::output::listing::Listing;
use meros_draft::variable_files::{self, Assignment, Dollars};
use meros_objects::Spec;
use meros_objects::kinds::acme::{ACCOUNT, AcmeAccount, ChallengeKind, DnsSettings};
use meros_sdk::http::StatusCode;
use serde_json::json;

use crate::identity_provider::read;

#[derive(Debug, clap::Subcommand)]
pub enum Order {
    /// Register at an authority, and order certificates there for the domains of routes
    Set(Box<Settings>),
    /// Show the settings and the account
    Show(Listing),
    /// Stop ordering. The certificates stay in use, and aren't renewed
    Remove(Cluster),
}

#[derive(Debug, clap::Args)]
pub struct Settings {
    /// The URL of the authority's directory
    directory: String,
    /// You have read the authority's terms of service, and agree to them
    #[arg(long, required = true, alias = "agree-tos")]
    agree_to_terms: bool,
    /// Where the authority can reach you. Can be repeated
    #[arg(long = "email", value_name = "ADDRESS", value_delimiter = ',')]
    emails: Vec<String>,
    /// Certificates in PEM that may sign the directory's, beside those of the masters' hosts
    #[arg(long, value_name = "FILE")]
    authority: Option<PathBuf>,
    /// The key id of an external account binding
    #[arg(long, value_name = "ID")]
    eab_key_id: Option<String>,
    /// A file with its HMAC key in base64, or - for standard input
    #[arg(long, value_name = "FILE", requires = "eab_key_id")]
    eab_key_file: Option<PathBuf>,
    /// The challenges to use. After a failure another one is tried. Wildcards always use dns-01
    #[arg(long, value_name = "LIST", value_delimiter = ',', default_value = "http-01,tls-alpn-01", value_parser = parse_challenge)]
    challenges: Vec<ChallengeKind>,
    /// Order wildcards too, through this DNS provider of lego, which all servers need; see `lego dnshelp`
    #[arg(long, value_name = "PROVIDER")]
    dns: Option<String>,
    /// A file with a line NAME=VALUE for each of that provider's variables, or -. Default: the stored ones
    #[arg(long, value_name = "FILE", requires = "dns")]
    dns_env_file: Option<PathBuf>,
    /// A further option of lego, as in --dns-option=--dns.resolvers=10.0.0.53. Can be repeated
    #[arg(long, value_name = "OPTION", requires = "dns", allow_hyphen_values = true)]
    dns_option: Vec<String>,
    /// Order *.DOMAIN, and no certificate for each name that it matches. Can be repeated
    #[arg(long, value_name = "DOMAIN", requires = "dns", value_delimiter = ',', value_parser = super::domain::parse)]
    wildcard: Vec<String>,
    #[command(flatten)]
    cluster: Cluster,
}

pub async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::Set(settings) => set(*settings).await?,
        Order::Show(Listing { cluster, format, .. }) => {
            let account = accounts(&cluster).get(ACCOUNT).await.map_err(explain_absence)?;
            let settings =
                ["directory", "emails", "challenges"].map(|key| (key, cell(&account.spec[key])));
            match format.is_data() {
                true => format.print(&json!(account)),
                false => facts::print(settings.into_iter().chain([
                    ("DNS provider", cell(&account.spec["dns"]["provider"])),
                    ("wildcards", cell(&account.spec["dns"]["wildcards"])),
                    ("account", cell(&account.status["url"])),
                ])),
            }
        }
        Order::Remove(cluster) => {
            accounts(&cluster).delete(ACCOUNT).await.map_err(explain_absence)?;
            outln!("ACME is off: its certificates stay in use, and aren't renewed");
        }
    }
    Ok(())
}

async fn set(flags: Settings) -> Result<(), Failure> {
    let variables = flags.dns_env_file.as_deref().map(read_variables).transpose()?;
    let wildcards = flags.wildcard.iter().map(|it| format!("*.{}", it.trim_start_matches("*.")));
    let (wildcards, options) = (wildcards.collect(), flags.dns_option);
    let spec = AcmeAccount {
        dns: flags.dns.map(|provider| DnsSettings { provider, variables, options, wildcards }),
        directory: flags.directory.trim().to_owned(),
        emails: flags.emails.iter().map(|it| it.trim().replace("mailto:", "")).collect(),
        agree_to_terms: flags.agree_to_terms,
        authority: flags.authority.as_deref().map(read).transpose()?,
        eab_key_id: flags.eab_key_id,
        eab_key: flags.eab_key_file.as_deref().map(read).transpose()?,
        challenges: flags.challenges,
    };
    accounts(&flags.cluster).put(ACCOUNT, &json!({"spec": spec})).await?;
    outln!("the account is registered, and `meros certificate ls` shows the orders");
    Ok(())
}

/// No error repeats a value.
fn read_variables(file: &Path) -> Result<BTreeMap<String, String>, Failure> {
    let text = read(file)?;
    let wrong = |line: usize, why: &str| Failure::new(format!("{}:{line}: {why}", file.display()));
    let all = variable_files::read(&text, Dollars::Plain)
        .map_err(|error| wrong(error.line, error.why))?;
    let variable = |Assignment { line, name, value, .. }| {
        Ok((name.to_owned(), value.ok_or_else(|| wrong(line, "expecting NAME=VALUE"))?))
    };
    all.into_iter().map(variable).collect()
}

fn accounts(cluster: &Cluster) -> Objects {
    Objects::new(&cluster.master, AcmeAccount::KIND, None)
}

fn explain_absence(failure: Failure) -> Failure {
    match failure.has_status(StatusCode::NOT_FOUND) {
        true => Failure::new("ACME is off").hint("`meros acme set` names an authority"),
        false => failure,
    }
}

fn parse_challenge(text: &str) -> Result<ChallengeKind, &'static str> {
    serde_json::from_value(text.trim().to_lowercase().into())
        .map_err(|_| "use http-01, tls-alpn-01 or dns-01")
}
