//! Orders whose challenge is in DNS. lego places them, with the cluster's account: it has the providers' clients.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::{env, fs};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use instant_acme::AccountCredentials;
use meros_master_secrets::Secrets;
use meros_objects::Object;
use meros_objects::kinds::acme::{AcmeAccount, DnsSettings};
use serde_json::json;
use tokio::process::Command;

/// It only names lego's folder for the account, which exists already.
const EMAIL: &str = "meros";
/// Those of the master's variables that lego gets.
const INHERITED: [&str; 7] =
    ["PATH", "SSL_CERT_FILE", "SSL_CERT_DIR", "HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"];

/// Checks that this master has lego, and lego the provider.
pub(super) async fn check(spec: &AcmeAccount, dns: &DnsSettings) -> Result<(), String> {
    let (folder, provider) = (tempfile::tempdir().map_err(failed)?, &dns.provider);
    let folder = folder.path();
    run(lego(folder).args(["dnshelp", "--code", provider]), &BTreeMap::new()).await?;
    // Debian's help also has the providers that its build leaves out. lego looks for the provider before it reads
    // the request, which doesn't exist, so it orders nothing.
    write_registration(folder, &spec.directory, &spec.directory).map_err(failed)?;
    let mut trial = order(folder, spec, ["--dns", provider, "--csr", "none"].into()).await?;
    match run(&mut trial, &BTreeMap::new()).await {
        Err(why) if why.contains("unrecognized DNS provider") => Err(format!(
            "this lego was built without {provider}: install a release of its makers on every server"
        )),
        _ => Ok(()),
    }
}

/// Returns the chain and the key in PEM.
pub(super) async fn obtain(
    secrets: &Secrets,
    account: &Object,
    credentials: &[u8],
    domain: &str,
) -> Result<String, String> {
    let spec: AcmeAccount = account.spec().unwrap_or_default();
    let dns = spec.dns.as_ref().ok_or("the account has no DNS provider")?;
    let variables = match account.credentials_id() {
        Some(_) => secrets.read_credentials(account).await.map_err(|it| it.to_string())?,
        None => String::new(),
    };
    let variables: BTreeMap<String, String> = serde_json::from_str(&variables).unwrap_or_default();
    let folder = tempfile::tempdir().map_err(failed)?;
    let url = account.status["url"].as_str().unwrap_or_default();
    write_registration(folder.path(), &spec.directory, url)
        .and_then(|account| write_key(&account, credentials))
        .map_err(failed)?;

    let mut options = vec!["--dns", &dns.provider, "--domains", domain];
    options.extend(dns.options.iter().map(String::as_str));
    let mut command = order(folder.path(), &spec, options).await?;
    command.envs(&variables);
    run(&mut command, &variables).await?;
    let read = |ending| {
        let name = format!("certificates/{}.{ending}", domain.replace('*', "_"));
        fs::read_to_string(folder.path().join(name)).map_err(failed)
    };
    Ok(format!("{}\n{}", read("crt")?, read("key")?))
}

/// The command `run` with the account that is in `folder`. lego 4 takes its options before that word, and lego 5 after it.
async fn order(folder: &Path, spec: &AcmeAccount, options: Vec<&str>) -> Result<Command, String> {
    let mut command = lego(folder);
    if let Some(authority) = &spec.authority {
        fs::write(folder.join("authority.pem"), authority).map_err(failed)?;
        command.envs([
            ("LEGO_CA_CERTIFICATES", "authority.pem"),
            ("LEGO_CA_SYSTEM_CERT_POOL", "true"),
        ]);
    }
    let account = ["--path", ".", "--accept-tos", "--email", EMAIL, "--server", &spec.directory];
    // Debian's build has no number, but only lego 5 has this command.
    let is_lego_5 = run(lego(folder).args(["help", "migrate"]), &BTreeMap::new()).await.is_ok();
    if is_lego_5 {
        command.arg("run").args(account).args(options);
    } else {
        // It wants the option, but uses no binding for an account that exists.
        let binding = spec.eab_key_id.iter().flat_map(|id| ["--eab", "--kid", id]);
        command.args(account).args(binding).args(options).arg("run");
    }
    Ok(command)
}

fn failed(error: io::Error) -> String {
    format!("lego's folder: {error}")
}

/// Each of its commands writes to `folder`, even the help.
fn lego(folder: &Path) -> Command {
    let mut command = Command::new("lego");
    command.env_clear().envs(INHERITED.iter().filter_map(|it| Some((it, env::var_os(it)?))));
    command.env("HOME", folder).current_dir(folder).stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Members read the error, so it has none of the values of `secret`.
async fn run(command: &mut Command, secret: &BTreeMap<String, String>) -> Result<(), String> {
    let output = command.output().await.map_err(|error| {
        format!("cannot run lego: {error}; install it on every server, as with `apt install lego`")
    })?;
    if output.status.success() {
        return Ok(());
    }
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let hide = |text: String, (name, value): (&String, &String)| text.replace(value, name);
    let printed = secret.iter().filter(|it| it.1.len() >= 8).fold(printed, hide);
    let last = printed.lines().map(str::trim).rfind(|it| !it.is_empty()).unwrap_or_default();
    Err(format!("lego has failed: {last}"))
}

/// Has the fields with which lego 4 and lego 5 store an account that they have registered. Returns its folder.
fn write_registration(top: &Path, directory: &str, url: &str) -> io::Result<PathBuf> {
    let host = directory.trim_start_matches("https://").split('/').next().unwrap_or_default();
    let folder = top.join("accounts").join(host.replace(':', "_")).join(EMAIL);
    meros_runtime::private::make_folder_with_mode(&top.join("certificates"), 0o700)?;
    meros_runtime::private::make_folder_with_mode(&folder.join("keys"), 0o700)?;
    let registration =
        json!({"body": {"status": "valid"}, "uri": url, "status": "valid", "accountURL": url});
    let account = json!({
        "id": EMAIL, "email": EMAIL, "keyType": "EC256", "server": directory, "registration": registration
    });
    fs::write(folder.join("account.json"), account.to_string())?;
    Ok(folder)
}

/// lego 4 looks in the subfolder `keys`, and lego 5 in the account's own folder.
fn write_key(account: &Path, credentials: &[u8]) -> io::Result<()> {
    let key = key_in_sec1(credentials)
        .ok_or_else(|| io::Error::other("the account's key is unusable"))?;
    let key = BASE64_STANDARD.encode(key);
    [account.join("keys"), account.to_owned()].iter().try_for_each(|folder| {
        let path = folder.join(format!("{EMAIL}.key"));
        let mut file = fs::File::options().write(true).create_new(true).mode(0o600).open(path)?;
        writeln!(file, "-----BEGIN EC PRIVATE KEY-----\n{key}\n-----END EC PRIVATE KEY-----")
    })
}

/// The account's key of P-256 in the form of RFC 5915, since older releases of lego don't read PKCS #8.
fn key_in_sec1(credentials: &[u8]) -> Option<Vec<u8>> {
    const VERSION_AND_LENGTH: &[u8] = b"\x02\x01\x01\x04\x20";
    const CURVE: &[u8] = b"\xa0\x0a\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
    let credentials: AccountCredentials = serde_json::from_slice(credentials).ok()?;
    let pkcs8 = credentials.private_key().secret_pkcs8_der();
    let key = pkcs8
        .windows(VERSION_AND_LENGTH.len() + 32)
        .find(|it| it.starts_with(VERSION_AND_LENGTH))?;
    Some([b"\x30\x31", key, CURVE].concat())
}
