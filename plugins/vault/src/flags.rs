//! The master's flags for Vault.

use std::path::PathBuf;
use std::sync::Arc;

use meros_plugin_api::secret_resolver::SecretResolver;
use meros_runtime::client::outside;
use meros_runtime::text_file;
use reqwest::Url;

use crate::resolver::Vault;

/// Where Vault is, and how the master proves itself there.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "vault")]
#[command(next_help_heading = "Vault")]
pub struct Flags {
    /// Read secrets whose references begin with `vault:` from this server. Plain HTTP works only on loopback.
    #[arg(long, env = "MEROS_VAULT_ADDRESS", value_name = "URL", requires = "vault_token_file")]
    vault_address: Option<String>,

    /// A file with the token for Vault. It is read for each request.
    #[arg(long, env = "MEROS_VAULT_TOKEN_FILE", value_name = "FILE", requires = "vault_address")]
    vault_token_file: Option<PathBuf>,

    /// Certificates in PEM that may sign Vault's, beside those of this host.
    #[arg(long, env = "MEROS_VAULT_AUTHORITY", value_name = "FILE", requires = "vault_address")]
    vault_authority: Option<PathBuf>,

    /// Where the KV v2 engine is mounted.
    #[arg(long, env = "MEROS_VAULT_MOUNT", value_name = "PATH", default_value = "secret")]
    vault_mount: String,

    /// The folder in that engine which has a folder for each namespace.
    #[arg(long, env = "MEROS_VAULT_PREFIX", value_name = "PATH", default_value = "meros")]
    vault_prefix: String,
}

impl Flags {
    /// `None` without an address.
    ///
    /// # Errors
    /// For the operator.
    pub fn resolver(&self) -> Result<Option<Arc<dyn SecretResolver>>, String> {
        let Some((address, token_file)) =
            self.vault_address.as_ref().zip(self.vault_token_file.clone())
        else {
            return Ok(None);
        };
        let address = server(address).map_err(|why| format!("--vault-address: {why}"))?;
        let (mount, prefix) = (self.vault_mount.clone(), self.vault_prefix.clone());
        let read = |file: &PathBuf| {
            let pem = text_file::read(file).map_err(|error| error.to_string());
            let found = pem.and_then(|pem| outside::certificates(&pem));
            found.map_err(|why| format!("--vault-authority {}: {why}", file.display()))
        };
        let authorities = self.vault_authority.as_ref().map(read).transpose()?;
        let client = outside::also_trusting(authorities.unwrap_or_default());
        Ok(Some(Arc::new(Vault::new(address, token_file, mount, prefix, client)?)))
    }
}

fn server(address: &str) -> Result<Url, String> {
    let url = Url::parse(address).map_err(|error| error.to_string())?;
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let is_local =
        host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback());
    match url.scheme() {
        _ if !url.username().is_empty() => Err("it can't have a user".to_owned()),
        "https" => Ok(url),
        "http" if is_local => Ok(url),
        _ => Err("use https://HOST:PORT; http is only for 127.0.0.1".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_cross_the_network_only_with_tls() {
        for (address, is_valid) in [
            ("https://vault.example:8200/", true),
            ("http://127.0.0.1:8200", true),
            ("http://[::1]:8200", true),
            ("http://vault.example:8200", false),
            ("vault.example:8200", false),
            ("https://user:password@vault.example", false),
        ] {
            assert_eq!(server(address).is_ok(), is_valid, "{address}");
        }
    }
}
