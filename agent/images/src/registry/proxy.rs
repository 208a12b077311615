//! Which proxy a request takes.

use std::fmt;

use hyper_util::client::proxy::matcher::Matcher;
use reqwest::Url;

use super::insecure::is_loopback;

/// The values of `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`. By default there is no proxy.
#[derive(Clone, Default)]
pub struct Proxies {
    pub(crate) http: String,
    pub(crate) https: String,
    pub(crate) excluded: String,
}

impl Proxies {
    /// Reads the variables in either case, and `ALL_PROXY` for a missing one.
    pub fn from_environment() -> Self {
        let first = |names: &[&str]| {
            let names = names.iter().flat_map(|name| [(*name).to_owned(), name.to_lowercase()]);
            let mut values = names.filter_map(|name| std::env::var(name).ok());
            values.find(|value| !value.is_empty()).unwrap_or_default()
        };
        Self {
            http: first(&["HTTP_PROXY", "ALL_PROXY"]),
            https: first(&["HTTPS_PROXY", "ALL_PROXY"]),
            excluded: first(&["NO_PROXY"]),
        }
    }

    /// The proxy's URL, which may have a password, and its host and port. As in Go, loopback has none.
    pub(super) fn for_url(&self, url: &Url) -> Option<(&str, String)> {
        let proxy = if url.scheme() == "https" { &self.https } else { &self.http };
        if proxy.is_empty() || is_loopback(url) {
            return None;
        }
        let matcher =
            Matcher::builder().all(proxy.as_str()).no(self.excluded.as_str()).build_lossy();
        let taken = matcher.intercept(&url.origin().ascii_serialization().parse().ok()?)?;
        Some((proxy, taken.uri().authority()?.to_string()))
    }
}

impl fmt::Debug for Proxies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Proxies(hidden)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_and_excluded_hosts_take_no_proxy() {
        let proxies = Proxies {
            http: "plain:3128".into(),
            https: "http://ann:secret@tunnel:8080".into(),
            excluded: ".own.test,192.0.2.0/24".into(),
        };
        for (url, proxy) in [
            ("http://a.test/v2/", "plain:3128"),
            ("https://a.test:5000", "tunnel:8080"),
            ("https://r.own.test", ""),
            ("http://192.0.2.7", ""),
            ("http://localhost:5000", ""),
            ("https://[::1]", ""),
        ] {
            let taken = proxies.for_url(&url.parse().expect("a URL"));
            assert_eq!(taken.map(|it| it.1).unwrap_or_default(), proxy, "{url}");
        }
    }
}
