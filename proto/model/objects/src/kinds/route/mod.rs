//! Routes, by which gateways pass requests for a domain to apps.

mod headers;
mod login;
mod protection;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::secret::{Config, Secret};
use crate::{Key, Kind, Object, Spec, Table, check_name};

pub use login::{Login, Password, Visitors, read_passwords};
pub use protection::EarlierRules;

/// The domain of a rule for all names that have no other one.
pub const ALL_NAMES: &str = "*";

/// The most rules or backends of a route, and the most items in a list of a rule.
const ITEMS_MAX: usize = 100;
/// The most pairs of a domain and a path in all rules of a route.
const MATCHES_MAX: usize = 1_000;
/// The longest path, or other text.
const TEXT_BYTES_MAX: usize = 1_024;
const WEIGHT_MAX: u32 = 1_000;
const DOMAIN_BYTES_MAX: usize = 253;

/// The spec of a route.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Route {
    /// The name of the framework that derives it from a definition, and undoes other changes.
    #[serde(skip_serializing_if = "is_default")]
    pub owner: String,
    /// Which requests it takes.
    pub rules: Vec<Rule>,
    /// Where they go. All are in the route's namespace.
    pub backends: Vec<Backend>,
    /// No gateway serves it. Its owner keeps it for an app without domains, whose next route inherits its protection.
    #[serde(skip_serializing_if = "is_default")]
    pub withdrawn: bool,
}

/// Selects requests, and says how they are treated.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Rule {
    /// In lower case. `*.example.com` matches one more label, after all exact names. Last comes [`ALL_NAMES`].
    pub domains: Vec<String>,
    /// Prefixes of whole segments. None: all paths.
    #[serde(skip_serializing_if = "is_default")]
    pub paths: Vec<String>,
    /// `/api` also matches `/apiary`, as in marathon-lb.
    #[serde(skip_serializing_if = "is_default")]
    pub partial_segments: bool,
    /// Of paths.
    #[serde(skip_serializing_if = "is_default")]
    pub ignore_case: bool,
    /// Among a domain's matching rules the highest wins, then the longest path, then the first by the route's name.
    #[serde(skip_serializing_if = "is_default")]
    pub priority: i32,
    /// Only gateways that serve one of these groups have the rule. None: all gateways.
    #[serde(skip_serializing_if = "is_default")]
    pub groups: Vec<String>,
    /// The name of the instances' port. Without it, `port_index` applies.
    #[serde(skip_serializing_if = "is_default")]
    pub port_name: String,
    /// The position among the instances' TCP ports.
    #[serde(skip_serializing_if = "is_default")]
    pub port_index: u16,
    /// Instances get all requests by HTTP/2. They always get gRPC that way.
    #[serde(skip_serializing_if = "is_default")]
    pub http2: bool,
    /// Unset: once the domain has a certificate.
    #[serde(skip_serializing_if = "is_default")]
    pub redirect_to_https: Option<bool>,
    /// Adds `Strict-Transport-Security`.
    #[serde(skip_serializing_if = "is_default")]
    pub hsts: bool,
    /// A cookie keeps a client at one instance.
    #[serde(skip_serializing_if = "is_default")]
    pub sticky: bool,
    /// Removed from the beginning of the path.
    #[serde(skip_serializing_if = "is_default")]
    pub strip_prefix: String,
    /// Put before the path in an answer's `Location`.
    #[serde(skip_serializing_if = "is_default")]
    pub location_prefix: String,
    /// The path to which requests for `/` are redirected.
    #[serde(skip_serializing_if = "is_default")]
    pub redirect_root: String,
    /// The addresses and CIDRs of the clients that may use it. None: all.
    #[serde(skip_serializing_if = "is_default")]
    pub allow: Vec<String>,
    /// 0: the gateway's default, as for the next two.
    #[serde(skip_serializing_if = "is_default")]
    pub max_body_bytes: u64,
    /// For each client address and gateway.
    #[serde(skip_serializing_if = "is_default")]
    pub max_requests_per_second: u32,
    /// How long an instance may take to begin its answer.
    #[serde(skip_serializing_if = "is_default")]
    pub timeout_seconds: u32,
    /// What clients have to prove.
    #[serde(skip_serializing_if = "is_default")]
    pub login: Option<Box<Login>>,
    /// `[SCHEME://]NAME[:PORT][/PATH]`. Requests are redirected there, with their path and query.
    #[serde(skip_serializing_if = "is_default")]
    pub redirect_to: String,
    /// Set in requests. An empty value removes the header.
    #[serde(skip_serializing_if = "is_default")]
    pub request_headers: BTreeMap<String, String>,
    /// The same for answers.
    #[serde(skip_serializing_if = "is_default")]
    pub response_headers: BTreeMap<String, String>,
    /// Answers with text are compressed for clients that accept it.
    #[serde(skip_serializing_if = "is_default")]
    pub compress: bool,
    /// All requests get the status 503.
    #[serde(skip_serializing_if = "is_default")]
    pub maintenance: bool,
    /// The config with the HTML that they get.
    #[serde(skip_serializing_if = "is_default")]
    pub maintenance_page: String,
    /// The config with the HTML for requests that no instance answers.
    #[serde(skip_serializing_if = "is_default")]
    pub error_page: String,
}

/// An app that gets requests of a route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Backend {
    /// The framework's name.
    pub framework: String,
    /// The absolute id of an app or pod of Marathon. For other frameworks, the tasks' name.
    pub app: String,
    /// Relative to the route's other backends.
    pub weight: u32,
    /// The new revision of an update in progress.
    #[serde(skip_serializing_if = "is_default")]
    pub canary: Option<Canary>,
    /// Requests wait for a ready instance.
    #[serde(skip_serializing_if = "is_default")]
    pub starts_on_demand: bool,
}

/// The instances whose answers are counted apart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Canary {
    /// As in their label `MEROS_REVISION`.
    pub revision: String,
    /// Their share of the app's requests. Unset: each is like any other instance.
    #[serde(skip_serializing_if = "is_default")]
    pub percent: Option<u32>,
}

impl Default for Backend {
    fn default() -> Self {
        let (framework, app) = ("marathon".to_owned(), String::new());
        Self { framework, app, weight: 1, canary: None, starts_on_demand: false }
    }
}

impl Spec for Route {
    const KIND: Kind = Kind {
        name: "route",
        plural: "routes",
        is_namespaced: true,
        check_name,
        normalize: Self::normalize,
        columns: &[("DOMAINS", "/spec/rules/0/domains"), ("APP", "/spec/backends/0/app")],
    };

    fn validate(&self) -> Result<(), String> {
        if self.rules.is_empty() || (self.backends.is_empty() && self.needs_backends()) {
            return Err("it needs at least one of both rules and backends".to_owned());
        }
        if self.withdrawn && self.owner.is_empty() {
            return Err("only a framework withdraws a route: remove it instead".to_owned());
        }
        named("owner", check_text(&self.owner))?;
        check_each("rules", &self.rules, Rule::check)?;
        let matches = self.rules.iter().map(|it| it.domains.len() * it.paths.len().max(1));
        if matches.sum::<usize>() > MATCHES_MAX {
            return Err(format!(
                "rules: they have more than {MATCHES_MAX} pairs of a domain and a path"
            ));
        }
        check_each("backends", &self.backends, Backend::check)
    }
}

impl Route {
    /// Whether no running task of this user's route had a way around its logins, so that no later one may have any.
    pub fn has_closed_ports(object: &Object) -> bool {
        object.status["closedPorts"] == true
    }

    /// Records that in the route's status.
    pub fn set_closed_ports(object: &mut Object) {
        object.status["closedPorts"] = true.into();
    }

    /// Those of all rules.
    pub fn domains(&self) -> impl Iterator<Item = &String> {
        self.rules.iter().flat_map(|it| &it.domains)
    }

    /// False if it only redirects.
    pub fn needs_backends(&self) -> bool {
        self.rules.iter().any(|it| it.redirect_to.is_empty())
    }

    /// The secrets and configs that its rules name.
    pub fn files(&self, namespace: &str) -> impl Iterator<Item = Key> {
        self.rules.iter().flat_map(|it| it.files(namespace)).flatten()
    }

    /// Whether the cluster's users sign in at one of its rules.
    pub fn has_cluster_login(&self) -> bool {
        self.rules.iter().any(Rule::has_cluster_login)
    }
}

impl Table {
    /// A route that uses a secret or config.
    pub fn route_with_file<'a>(&'a self, file: &'a Key) -> Option<&'a Arc<Object>> {
        let uses = |route: Route| route.files(&file.namespace).any(|it| it == *file);
        self.list(Route::KIND.name, Some(&file.namespace)).find(|it| it.spec().is_some_and(uses))
    }
}

impl Rule {
    /// Takes the login and the `allow` of `other`, each unless it has its own.
    pub fn restrict_like(&mut self, other: &Self) {
        self.login = self.login.take().or_else(|| other.login.clone());
        if self.allow.is_empty() {
            self.allow.clone_from(&other.allow);
        }
    }

    /// Its secret with passwords, its maintenance page and its error page.
    pub fn files(&self, namespace: &str) -> [Option<Key>; 3] {
        let page = |name: &str| (!name.is_empty()).then(|| Key::of::<Config>(namespace, name));
        let secret = self.login.as_ref().map(|it| &it.secret).filter(|it| !it.is_empty());
        let passwords = secret.map(|name| Key::of::<Secret>(namespace, name));
        [passwords, page(&self.maintenance_page), page(&self.error_page)]
    }

    /// Whether the cluster's users sign in at it.
    pub fn has_cluster_login(&self) -> bool {
        self.login.as_ref().is_some_and(|it| !it.users.is_empty())
    }

    /// Checks what the type doesn't.
    ///
    /// # Errors
    /// The field and what is wrong with it.
    pub fn check(&self) -> Result<(), String> {
        if self.domains.is_empty() {
            return Err("domains: name at least one".to_owned());
        }
        check_each("domains", &self.domains, |it| check_domain(it))?;
        check_each("paths", &self.paths, |it| check_path(it))?;
        check_each("groups", &self.groups, |it| check_text(it))?;
        check_each("allow", &self.allow, |it| check_addresses(it))?;
        named("portName", check_text(&self.port_name))?;
        self.login.iter().try_for_each(|it| named("login", it.check()))?;
        if self.has_cluster_login() && self.domains.iter().any(|it| it == ALL_NAMES) {
            // Any site could then ask for a user's code.
            return Err("login.users: the cluster's users can't sign in at all names".to_owned());
        }
        named("redirectTo", check_destination(&self.redirect_to))?;
        named("requestHeaders", headers::check_all(&self.request_headers))?;
        named("responseHeaders", headers::check_all(&self.response_headers))?;
        for (field, name) in
            [("maintenancePage", &self.maintenance_page), ("errorPage", &self.error_page)]
        {
            named(field, if name.is_empty() { Ok(()) } else { check_name(name) })?;
        }
        let paths = [
            ("stripPrefix", &self.strip_prefix),
            ("locationPrefix", &self.location_prefix),
            ("redirectRoot", &self.redirect_root),
        ];
        paths.iter().filter(|it| !it.1.is_empty()).try_for_each(|it| named(it.0, check_path(it.1)))
    }
}

impl Backend {
    fn check(&self) -> Result<(), String> {
        if self.app.is_empty() {
            return Err("app: name one, such as /shop/web".to_owned());
        }
        if self.weight > WEIGHT_MAX {
            return Err(format!("weight: it must be 0 to {WEIGHT_MAX}"));
        }
        named("app", check_text(&self.app))?;
        named("framework", check_text(&self.framework))?;
        match &self.canary {
            Some(Canary { percent: Some(101..), .. }) => {
                Err("canary.percent: it must be 0 to 100".to_owned())
            }
            Some(canary) => named("canary.revision", check_text(&canary.revision)),
            None => Ok(()),
        }
    }
}

/// Checks a host name, which may begin with `*.`, or be [`ALL_NAMES`].
///
/// # Errors
/// The rule.
pub fn check_domain(domain: &str) -> Result<(), String> {
    let is_plain = |it: u8| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    let is_label = |it: &str| (1..=63).contains(&it.len()) && it.bytes().all(is_plain);
    let mut labels = domain.strip_prefix("*.").unwrap_or(domain).split('.');
    match domain == ALL_NAMES || (domain.len() <= DOMAIN_BYTES_MAX && labels.all(is_label)) {
        true => Ok(()),
        false => Err(format!(
            "{} is no domain: write it like shop.example.com or *.example.com, in lower-case ASCII",
            quoted(domain)
        )),
    }
}

fn check_destination(url: &str) -> Result<(), String> {
    let rest = url.strip_prefix("https://").or(url.strip_prefix("http://")).unwrap_or(url);
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (name, port) = host.split_once(':').unwrap_or((host, "1"));
    match !name.contains('*') && check_domain(name).is_ok() && port.parse::<u16>().is_ok() {
        true if !path.is_empty() => check_path(path),
        false if !url.is_empty() => {
            Err(format!("write {} like example.com or https://example.com/new", quoted(url)))
        }
        _ => Ok(()),
    }
}

fn check_path(path: &str) -> Result<(), String> {
    let is_plain = path.bytes().all(|it| it.is_ascii_graphic() && !b"?#\\\"<>`".contains(&it));
    match path.starts_with('/') && !path.starts_with("//") && is_plain {
        true if path.ends_with('*') => {
            Err(format!("{} is a prefix already: leave out the *", quoted(path)))
        }
        true => check_text(path),
        false => Err(format!("{} is no path: write it as in a URL, like /api", quoted(path))),
    }
}

fn check_addresses(text: &str) -> Result<(), String> {
    let (address, length) = text.split_once('/').unwrap_or((text, "0"));
    match (address.parse(), length.parse::<u8>()) {
        (Ok(IpAddr::V4(_)), Ok(..=32)) | (Ok(IpAddr::V6(_)), Ok(..=128)) => Ok(()),
        _ => Err(format!("{} is neither an address nor a CIDR such as 10.0.0.0/8", quoted(text))),
    }
}

fn check_text(text: &str) -> Result<(), String> {
    match text.len() <= TEXT_BYTES_MAX && !text.contains(char::is_control) {
        true => Ok(()),
        false => Err(format!("it must be one line of up to {TEXT_BYTES_MAX} bytes")),
    }
}

fn check_each<T>(
    field: &str,
    items: &[T],
    check: impl Fn(&T) -> Result<(), String>,
) -> Result<(), String> {
    if items.len() > ITEMS_MAX {
        return Err(format!("{field}: there are more than {ITEMS_MAX}"));
    }
    let mut numbered = items.iter().enumerate();
    numbered.try_for_each(|(at, item)| check(item).map_err(|why| format!("{field}[{at}]: {why}")))
}

fn named(field: &str, result: Result<(), String>) -> Result<(), String> {
    result.map_err(|why| format!("{field}: {why}"))
}

fn quoted(text: &str) -> String {
    format!("{:?}", format!("{text:.80}"))
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_wrong_rule_is_refused_with_its_place() {
        for (field, value, says) in [
            ("domains", json!([]), "rules[0]: domains: name"),
            ("domains", json!(["a.test", "a.*.test"]), "domains[1]"),
            ("domains", json!(["https://a.test"]), "is no domain"),
            ("paths", json!(["api"]), "paths[0]"),
            ("paths", json!(["/api/*"]), "leave out the *"),
            ("redirectRoot", json!("/a\r\nSet-Cookie: b"), "redirectRoot"),
            ("locationPrefix", json!("//b.test"), "locationPrefix"),
            ("allow", json!(["::1/128", "10.0.0.0/33"]), "allow[1]"),
            ("redirectTo", json!("javascript://a.test"), "redirectTo: write"),
            ("redirectTo", json!("/elsewhere"), "redirectTo: write"),
            ("requestHeaders", json!({"X_Meros-User": "ann"}), "gateways set"),
            ("responseHeaders", json!({"Content-Length": "1"}), "gateways set"),
            ("responseHeaders", json!({"A": "b\r\nC: d"}), "one line"),
            ("login", json!({}), "login: name exactly one"),
            ("login", json!({"users": ["members"], "secret": "a"}), "login: name exactly one"),
            ("login", json!({"users": ["ann"]}), "users[0]"),
            ("login", json!({"hashes": ["ann:clear"]}), "hashes[0]"),
            ("stiky", json!(true), "unknown field"),
        ] {
            let mut spec =
                json!({"rules": [{"domains": ["*.a.test"]}], "backends": [{"app": "/a"}]});
            assert!(Route::normalize(spec.clone()).is_ok());
            spec["rules"][0][field] = value;
            let refusal = Route::normalize(spec).unwrap_err();
            assert!(refusal.contains(says), "{refusal}");
        }
    }
}
