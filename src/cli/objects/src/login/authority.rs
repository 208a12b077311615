//! How a host comes to trust a cluster's authority: by a fingerprint that its user got from somebody else.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meros_api::sessions::Options;
use meros_cli_shared::failure::Failure;
use meros_runtime::client::get::{Informational, get};
use meros_runtime::tls::public::Trust;
use meros_runtime::tls::token::Digest;

use super::OPTIONS;
use super::masters::ANSWER_BYTES_MAX;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// One certificate, in DER.
pub struct Authority(pub Vec<u8>);

impl Authority {
    pub(crate) fn in_options(options: &Options) -> Result<Self, Failure> {
        let der = options.authority.as_ref().and_then(|it| STANDARD.decode(it).ok());
        der.map(Self).ok_or_else(|| Failure::new("the server names no authority"))
    }

    /// Asks the first server that answers, whoever that is. Nothing else uses this connection.
    pub(super) async fn fetch(addresses: &str) -> Result<Self, Failure> {
        let tls = Arc::new(Trust::everyone().into_builder().with_no_client_auth()).into();
        let mut why = String::new();
        for address in addresses.split(',') {
            let (url, ignored) = (format!("{address}{OPTIONS}"), Informational::default());
            let asking = get(&tls, "Meros", &url, ANSWER_BYTES_MAX, &ignored);
            why = match tokio::time::timeout(ANSWER_TIMEOUT, asking).await {
                Ok(Ok(it)) => {
                    return Self::in_options(&serde_json::from_slice(&it.body).unwrap_or_default());
                }
                Ok(Err(error)) => format!("{address}: {error}"),
                Err(_) => format!("{address} doesn't answer"),
            };
        }
        Err(Failure::new(why))
    }

    /// The digest of join tokens, in hexadecimal, as browsers and OpenSSL show it.
    pub fn fingerprint(&self) -> String {
        let digest =
            base64::prelude::BASE64_URL_SAFE_NO_PAD.decode(Digest::of(&self.0).to_string());
        hex::encode(digest.unwrap_or_default())
    }

    /// Returns it in PEM, if it has `fingerprint`.
    pub(super) fn matching(&self, fingerprint: &str) -> Result<String, Failure> {
        match fingerprint.replace(':', "").eq_ignore_ascii_case(&self.fingerprint()) {
            true => Ok(self.pem()),
            false => Err(Failure::new("the server's authority has another fingerprint").hint(
                "this may be another cluster, or somebody in between: ask its administrator",
            )),
        }
    }

    /// Returns it in PEM, if the user agrees at a terminal.
    pub(super) fn confirmed(&self) -> Result<String, Failure> {
        errln!(
            "This host doesn't know the cluster's authority. Its fingerprint is {}",
            self.fingerprint()
        );
        match meros_cli_shared::output::confirmation::is_agreed("Did the cluster's administrator give you the same?") {
            true => Ok(self.pem()),
            false => Err(Failure::new("the server isn't trusted")
                .hint("get the fingerprint from the cluster's administrator, and give it as --fingerprint")),
        }
    }

    fn pem(&self) -> String {
        let lines = Vec::from_iter(self.0.chunks(48).map(|it| STANDARD.encode(it))).join("\n");
        format!("-----BEGIN CERTIFICATE-----\n{lines}\n-----END CERTIFICATE-----\n")
    }
}
