//! Finds the masters and the batch framework of a command that was given only Marathon's address.
//!
//! Commands on apps also ask the masters, about networks and volumes for instance. At the default address there may be
//! nothing, or another cluster. So Marathon is asked where its masters are, once, when a command first needs them.

use std::sync::OnceLock;
use std::time::Duration;

use meros_runtime::host_name::{MASTER_PORT, with_port};
use tokio::sync::OnceCell;
use tokio::time::timeout;

use super::api::Api;
use super::credential::Credential;
use super::servers::is_loopback;
use super::session::encoded;
use crate::cluster::frameworks::{BATCH, Frameworks, WITHOUT_TASKS};
use crate::cluster::marathon::{Config, INFO, Info};

/// Long enough to pass over a silent master.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

static DECLARED: OnceLock<MastersOfMarathon> = OnceLock::new();

/// The masters of the Marathon that the user has named.
pub struct MastersOfMarathon {
    /// The default of `--master`, which they replace.
    default: String,
    marathon: String,
    found: OnceCell<Option<String>>,
}

impl MastersOfMarathon {
    pub fn declare(default: &str, marathon: &str) {
        let (default, marathon) = (default.to_owned(), marathon.to_owned());
        DECLARED.get_or_init(|| Self { default, marathon, found: OnceCell::new() });
    }

    /// `None` unless `address` is the default that they replace.
    pub(super) fn instead_of(address: &str) -> Option<&'static Self> {
        DECLARED.get().filter(|it| it.default == address)
    }

    /// Their URLs, separated by commas. `None`: the default address stays.
    pub(super) async fn urls(&self) -> Option<&str> {
        self.found.get_or_init(|| self.find()).await.as_deref()
    }

    async fn find(&self) -> Option<String> {
        let fronts = self.marathon.split(',').map(|it| Some(it.split_once("/service/")?.0));
        if let Some(fronts) = fronts.collect::<Option<Vec<_>>>() {
            return Some(fronts.join(","));
        }
        let marathon = Api::marathon(&self.marathon);
        let info: Info = marathon.get(INFO).await.ok()?;
        let named =
            named_masters(&info.config, &marathon.address(), Credential::chosen().is_some());
        if named.is_empty() || named.contains(&format!("http://{}", self.default)) {
            return None;
        }
        let (named, framework) = (named.join(","), &info.framework_id.unwrap_or_default());
        // The default address may be a tunnel to masters that can't be reached otherwise.
        let prefers_default =
            !may_know(&named, framework).await && may_know(&self.default, framework).await;
        (!prefers_default).then_some(named)
    }
}

/// Where the batch framework of `masters` is, as they know it.
pub(super) enum BatchLocation {
    At(String),
    /// The cluster has none.
    Nowhere,
    Unknown,
}

impl BatchLocation {
    pub(super) async fn ask(masters: &str) -> Self {
        let Ok(Ok(all)) =
            timeout(PROBE_TIMEOUT, Frameworks::without_tasks(&Api::master(masters))).await
        else {
            return Self::Unknown;
        };
        let Some(batch) = all.frameworks.iter().find(|it| it.name == BATCH) else {
            return Self::Nowhere;
        };
        let url = batch
            .webui_url
            .as_ref()
            .and_then(|url| reachable_url(url, masters, Credential::chosen().is_some()));
        let Some(url) = url else { return Self::Unknown };
        match timeout(PROBE_TIMEOUT, Api::batch(&url).release()).await {
            Ok(Some(_)) => Self::At(url),
            _ => Self::Unknown,
        }
    }
}

/// Whether masters answer at `address`, and don't turn out to be those of another cluster.
async fn may_know(address: &str, framework: &str) -> bool {
    let path = format!("{WITHOUT_TASKS}&framework_id={}", encoded(framework));
    match timeout(PROBE_TIMEOUT, Api::master(address).without_learning().get::<Frameworks>(&path))
        .await
    {
        Ok(Ok(all)) => all.has(framework),
        Ok(Err(failure)) => failure.is_answer(),
        Err(_) => false,
    }
}

/// The URLs of the masters in the settings of the Marathon at `source`, the leader first.
fn named_masters(config: &Config, source: &str, has_credential: bool) -> Vec<String> {
    let configured = config.master.as_ref().filter(|it| !it.starts_with("zk://"));
    let all = config
        .mesos_leader_ui_url
        .as_deref()
        .into_iter()
        .chain(configured.into_iter().flat_map(|it| it.split(',')));
    let mut urls = Vec::new();
    for url in all.filter_map(|address| reachable_url(address, source, has_credential)) {
        if !urls.contains(&url) {
            urls.push(url);
        }
    }
    urls
}

/// The URL for an address that the server at `source` has named. Loopback means that server's host. A credential that
/// was sent with TLS isn't sent on without.
fn reachable_url(address: &str, source: &str, has_credential: bool) -> Option<String> {
    let split = |url: &str| {
        let url = with_port(url.trim().trim_end_matches('/'), MASTER_PORT);
        let (scheme, place) = url.split_once("://").unwrap_or(("http", &url));
        (scheme.to_owned(), place.to_owned())
    };
    let (scheme, place) = split(Some(address).filter(|it| !it.trim().is_empty())?);
    let (source_scheme, source_place) = split(source.split(',').next()?);
    if has_credential && source_scheme == "https" && scheme != "https" {
        return None;
    }
    if !is_loopback(&place) || is_loopback(&source_place) {
        return Some(format!("{scheme}://{place}"));
    }
    let host = source_place.rsplit_once(':').map_or(&*source_place, |(host, _)| host);
    Some(format!("{scheme}://{host}:{}", place.rsplit_once(':')?.1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marathon_names_masters_as_its_own_host_reaches_them() {
        for (leader, configured, source, has_credential, expected) in [
            ("http://b:5050/", "a,b:5050", "m:8080", false, "http://b:5050 http://a:5050"),
            ("", "127.0.0.1:5151", "m:8080", false, "http://m:5151"),
            ("", "127.0.0.1:5151", "127.0.0.1:8181", false, "http://127.0.0.1:5151"),
            ("http://a:5050", "zk://z:2181,y:2181/mesos", "m:8080", true, "http://a:5050"),
            ("https://a:5050", "b:5050", "https://m:8443", true, "https://a:5050"),
            ("", "", "m:8080", false, ""),
        ] {
            let (mesos_leader_ui_url, master) = (Some(leader.into()), Some(configured.into()));
            let config = Config { mesos_leader_ui_url, master, ..Config::default() };
            let named = named_masters(&config, source, has_credential);
            assert_eq!(named.join(" "), expected);
        }
    }
}
