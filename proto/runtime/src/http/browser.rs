//! Keeps web pages of other sites from using a role through their visitor's browser.
//!
//! A page can send a request anywhere (cross-site request forgery), and can have its own name
//! resolve to 127.0.0.1 to read the response, too (DNS rebinding). Browsers reveal the first by
//! `Sec-Fetch-Site` or `Origin`, and the second by `Host`. Requests of other programs have neither
//! of the first two headers nor a browser's `User-Agent`, and are not checked.

use std::net::IpAddr;

use http::header::{self, HOST, ORIGIN, USER_AGENT};
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request};

use super::{Query, percent_decoded};

pub const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Which requests of browsers a role accepts.
#[derive(Debug, Clone, Default)]
pub struct BrowserPolicy {
    /// The role's host name, if it listens on loopback.
    loopback_name: Option<String>,
    /// Other origins whose pages may use the role; `*` stands for all.
    allowed_origins: Vec<String>,
}

/// What to do with a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Handle it, and add these headers to the response.
    Handle(HeaderMap),
    /// It only asks for permission (CORS): answer with these headers.
    Preflight(HeaderMap),
    /// Answer 403 with this text.
    Refuse(&'static str),
}

impl BrowserPolicy {
    /// For a role that listens on `ip` and calls itself `hostname`.
    pub fn new(ip: IpAddr, hostname: &str) -> Self {
        let loopback_name = ip.to_canonical().is_loopback().then(|| hostname.to_owned());
        Self { loopback_name, allowed_origins: Vec::new() }
    }

    /// Also accepts pages of `origins`, such as `https://example.com`, and lets them read responses.
    #[must_use]
    pub fn allowing(self, origins: &[String]) -> Self {
        let bare = |origin: &String| origin.trim().trim_end_matches('/').to_ascii_lowercase();
        Self { allowed_origins: origins.iter().map(bare).collect(), ..self }
    }

    pub(crate) fn check<B>(&self, request: &Request<B>) -> Verdict {
        let headers = request.headers();
        let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let (origin, site) = (text(ORIGIN), text(SEC_FETCH_SITE));
        // Without TLS, a GET of a page's own origin has neither header.
        let is_browser = || text(USER_AGENT).is_some_and(|agent| agent.starts_with("Mozilla/"));
        if origin.is_none() && site.is_none() && !is_browser() {
            return Verdict::Handle(HeaderMap::new());
        }
        let host = text(HOST).or(request.uri().authority().map(Authority::as_str));
        let host = host.unwrap_or_default();
        if !self.accepts_host(host) {
            return Verdict::Refuse(
                "Browsers must address this server as localhost, 127.0.0.1 or by its --hostname",
            );
        }
        if let Some(permissions) = self.permissions(headers) {
            return match *request.method() {
                Method::OPTIONS => Verdict::Preflight(permissions),
                _ => Verdict::Handle(permissions),
            };
        }
        // A browser adds the credential of the web UI to any page's <script>, which JSONP lets read the response.
        let is_jsonp =
            || Query::parse(request.uri().query().unwrap_or_default()).filled("jsonp").is_some();
        if headers.contains_key(header::AUTHORIZATION) && site != Some("same-origin") && is_jsonp()
        {
            return Verdict::Refuse("Pages of other origins may not use your credential");
        }
        let is_own = match (site, origin) {
            (Some(site), _) => matches!(site, "same-origin" | "none"),
            (None, Some(origin)) => {
                origin.split_once("://").is_some_and(|(_, name)| name.eq_ignore_ascii_case(host))
            }
            (None, None) => true,
        };
        match is_own || !changes_state(request) {
            true => Verdict::Handle(HeaderMap::new()),
            false => Verdict::Refuse("Pages of other origins may not change anything here"),
        }
    }

    fn accepts_host(&self, host: &str) -> bool {
        let Some(own) = &self.loopback_name else { return true };
        let Ok(authority) = host.parse::<Authority>() else { return false };
        let name = authority.host().trim_matches(['[', ']']).trim_end_matches('.');
        name.eq_ignore_ascii_case(own)
            || name.rsplit('.').next().is_some_and(|top| top.eq_ignore_ascii_case("localhost"))
            || name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }

    /// The CORS headers for a request of an allowed origin.
    fn permissions(&self, request: &HeaderMap) -> Option<HeaderMap> {
        let origin = request.get(ORIGIN)?;
        let is_named = self.allowed_origins.iter().any(|allowed| origin == allowed);
        if !is_named && !self.allowed_origins.iter().any(|allowed| allowed == "*") {
            return None;
        }
        let fixed = HeaderValue::from_static;
        let mut headers = HeaderMap::from_iter([
            (header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone()),
            (header::ACCESS_CONTROL_ALLOW_METHODS, fixed("GET, HEAD, POST, PUT, PATCH, DELETE")),
            (header::VARY, fixed("Origin, Accept-Encoding")),
        ]);
        if is_named {
            headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, fixed("true"));
        }
        if let Some(wanted) = request.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
            headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, wanted.clone());
        }
        Some(headers)
    }
}

/// `/logging/toggle` is the only endpoint that changes something on GET.
fn changes_state<B>(request: &Request<B>) -> bool {
    let path = percent_decoded(request.uri().path());
    !request.method().is_safe() || (path.contains("/logging/") && path.contains("/toggle"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(policy: &BrowserPolicy, line: &str, host: &str, header: &str) -> Verdict {
        let (method, path) = line.split_once(' ').unwrap();
        let (name, value) = header.split_once(": ").unwrap();
        let request = Request::builder().method(method).uri(path).header(HOST, host);
        policy.check(&request.header(name, value).body(()).unwrap())
    }

    #[test]
    fn only_browsers_on_foreign_pages_are_refused() {
        let policy = BrowserPolicy::new([127, 0, 0, 1].into(), "box");
        for (line, host, header, is_refused) in [
            ("POST /", "other.example", "User-Agent: curl/8", false),
            ("POST /", "localhost:8080", "Origin: http://localhost:8080", false),
            ("POST /", "[::1]:8080", "Sec-Fetch-Site: same-origin", false),
            ("POST /", "BOX:8080", "Origin: http://box:8080", false),
            ("GET /state", "127.0.0.1", "Sec-Fetch-Site: cross-site", false),
            ("POST /", "localhost:8080", "Origin: http://other.example", true),
            ("POST /", "localhost:8080", "Origin: http://localhost:31000", true),
            ("PUT /", "localhost:8080", "Origin: null", true),
            ("DELETE /", "localhost:8080", "Sec-Fetch-Site: same-site", true),
            ("GET /logging/%74oggle?level=3", "localhost", "Sec-Fetch-Site: cross-site", true),
            ("POST /", "other.example:8080", "Origin: http://other.example:8080", true),
            ("GET /state", "localhost.example", "User-Agent: Mozilla/5.0", true),
        ] {
            let verdict = check(&policy, line, host, header);
            assert_eq!(matches!(verdict, Verdict::Refuse(_)), is_refused, "{line} {host} {header}");
        }
    }

    #[test]
    fn an_allowed_origin_gets_permission() {
        let policy = BrowserPolicy::default().allowing(&["https://UI.example/".to_owned()]);
        let verdict = check(&policy, "OPTIONS /", "any", "Origin: https://ui.example");
        let Verdict::Preflight(headers) = verdict else { panic!("{verdict:?}") };
        assert_eq!(headers[header::ACCESS_CONTROL_ALLOW_ORIGIN], "https://ui.example");
        let verdict = check(&policy, "POST /", "any", "Origin: http://ui.example");
        assert!(matches!(verdict, Verdict::Refuse(_)));
    }

    #[test]
    fn jsonp_is_refused_with_a_credential_that_a_browser_added() {
        for (agent, path, is_refused) in [
            ("Mozilla/5.0", "/state?%6asonp=f", true),
            ("Mozilla/5.0", "/state", false),
            ("curl/8", "/state?jsonp=f", false),
        ] {
            let request = Request::get(path)
                .header(USER_AGENT, agent)
                .header(header::AUTHORIZATION, "Basic YTpi");
            let verdict = BrowserPolicy::default().check(&request.body(()).expect("a request"));
            assert_eq!(matches!(verdict, Verdict::Refuse(_)), is_refused, "{agent} {path}");
        }
    }
}
