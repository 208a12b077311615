//! Decides whether Marathon and the batch framework are reached through the masters.
//!
//! That is tried only for a role whose address the user has left out. Masters of Mesos don't forward, and then
//! the default address is used, as before.

use std::sync::Mutex;
use std::time::Duration;

use meros_runtime::host_name::MASTER_PORT;
use meros_runtime::sync::lock;
use meros_sdk::http::Method;
use meros_web::front::FORWARDS_HEADER;
use tokio::sync::OnceCell;

use super::credential::Credential;
use super::learned::{BatchLocation, MastersOfMarathon};
use super::servers::{Request, SendError, Servers};

/// Long enough to pass over a silent master.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

static IMPLIED: Mutex<Vec<&'static Implied>> = Mutex::new(Vec::new());

/// A role whose address is only a default.
pub struct Implied {
    role: &'static str,
    default: String,
    masters: String,
    bases: OnceCell<Option<Vec<String>>>,
}

impl Implied {
    pub fn declare(role: &'static str, default: &str, masters: &str) {
        let (default, masters) = (default.to_owned(), masters.to_owned());
        let implied = Self { role, default, masters, bases: OnceCell::new() };
        // A command has two of them.
        lock(&IMPLIED).push(Box::leak(Box::new(implied)));
    }

    pub(super) fn at(role: &str, address: &str) -> Option<&'static Self> {
        let all = lock(&IMPLIED);
        all.iter().copied().find(|it| it.role == role && it.default == address)
    }

    /// The role's URLs, usually at the masters. `None`: its default address stays.
    pub(super) async fn bases(&self) -> Option<Vec<String>> {
        self.bases.get_or_init(|| self.find()).await.clone()
    }

    async fn find(&self) -> Option<Vec<String>> {
        let learned = match MastersOfMarathon::instead_of(&self.masters) {
            Some(masters) => masters.urls().await,
            None => None,
        };
        let masters = learned.unwrap_or(&self.masters);
        let servers = Servers::new(masters, MASTER_PORT, "/ping", Credential::token().is_some());
        servers.replace(servers.bases_below(&format!("/service/{}", self.role)));
        if forwards(&servers, &self.default).await {
            return Some(servers.bases_below(""));
        }
        // Marathon was named, so this is the batch framework. Another cluster's may be at its default address.
        match BatchLocation::ask(learned?).await {
            BatchLocation::At(url) => Some(vec![url]),
            BatchLocation::Nowhere => Some(servers.bases_below("")),
            BatchLocation::Unknown => None,
        }
    }
}

async fn forwards(servers: &Servers, default: &str) -> bool {
    // Only masters take tokens, and the default port may be that of an app.
    if matches!(Credential::chosen(), Some(Credential::Token(_) | Credential::Key(_))) {
        return true;
    }
    let ping = Request { method: Method::GET, path: "/ping", headers: &[], body: "".into() };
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
