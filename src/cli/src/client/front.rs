//! Decides whether Marathon and the batch framework are reached through the masters.
//!
//! That is tried only for a role whose address the user has left out. Older masters don't forward, and then
//! the default address is used, as before.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use meros_runtime::host_name::MASTER_PORT;
use meros_sdk::http::Method;
use meros_web::front::FORWARDS_HEADER;
use tokio::sync::OnceCell;

use super::credential::Credential;
use super::servers::{Request, SendError, Servers};

/// Long enough to pass over a silent master.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

static IMPLIED: Mutex<Vec<&'static Implied>> = Mutex::new(Vec::new());

/// A role whose address is only a default.
pub(crate) struct Implied {
    role: &'static str,
    default: String,
    masters: String,
    is_forwarded: OnceCell<bool>,
}

impl Implied {
    pub(crate) fn declare(role: &'static str, default: &str, masters: &str) {
        let (default, masters) = (default.to_owned(), masters.to_owned());
        let implied = Self { role, default, masters, is_forwarded: OnceCell::new() };
        // A command has two of them.
        IMPLIED.lock().unwrap_or_else(PoisonError::into_inner).push(Box::leak(Box::new(implied)));
    }

    pub(super) fn at(role: &str, address: &str) -> Option<&'static Self> {
        let all = IMPLIED.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().copied().find(|it| it.role == role && it.default == address)
    }

    /// The role's URLs at the masters. `None`: they don't forward to it.
    pub(super) async fn bases(&self) -> Option<Vec<String>> {
        let servers =
            Servers::new(&self.masters, MASTER_PORT, "/ping", Credential::token().is_some());
        let bases = servers.bases_below(&format!("/service/{}", self.role));
        servers.replace(bases);
        let is_forwarded =
            self.is_forwarded.get_or_init(|| forwards(&servers, &self.default)).await;
        is_forwarded.then(|| servers.bases_below(""))
    }
}

async fn forwards(servers: &Servers, default: &str) -> bool {
    // Only masters take tokens, and the default port may be that of an app.
    if matches!(Credential::chosen(), Some(Credential::Token(_) | Credential::Key(_))) {
        return true;
    }
    let ping = Request { method: Method::GET, path: "/ping", headers: &[], body: String::new() };
    match tokio::time::timeout(PROBE_TIMEOUT, servers.send_once(&ping)).await {
        Ok(Ok(answer)) if answer.header(FORWARDS_HEADER).is_some() => true,
        // A leader at the default address, as in `meros dev`, needs no detour.
        Ok(Ok(answer)) => !answer.headers.iter().any(|(name, value)| {
            name.as_str().ends_with("-leader") && *value == *format!("http://{default}")
        }),
        Ok(Err(SendError::Refused(answer))) => answer.header(FORWARDS_HEADER).is_some(),
        Ok(Err(_)) | Err(_) => false,
    }
}
