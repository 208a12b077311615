//! `--domain`: an app's `routes`, and the ports by which gateways reach its instances.

use std::fmt;
use std::time::Duration;

use meros_proto::labels::ROUTES;
use meros_services::labels::{PRIVATE, PUBLISH, PUBLISH_MODE};
use serde_json::{Value, json};

use crate::json::{items, text};
use crate::ports::{has_protocol, published};
use crate::site::SiteSettings;
use crate::units::seconds;
use crate::{Draft, Mistake, push};

/// The keys of a rule that keep visitors out.
const GUARDS: [&str; 2] = ["login", "allow"];
/// Of an image for which no port is named or defined.
const DEFAULT_PORT: u16 = 80;

/// `NAME[/PATH][:PORT]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Domain {
    name: String,
    /// Empty for all paths.
    path: String,
    /// The one that the app listens on.
    port: Option<u16>,
}

/// Settings that are `None` stay as a rule has them.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RuleSettings {
    pub redirect_to_https: Option<bool>,
    pub hsts: Option<bool>,
    pub sticky: Option<bool>,
    pub http2: Option<bool>,
    pub strips_path: Option<bool>,
    pub allow: Option<Vec<String>>,
    /// Whether the rule's port may be reached without the gateways, and so without its login.
    pub opens_port: Option<bool>,
    pub max_body_mib: Option<f64>,
    pub max_requests_per_second: Option<u32>,
    pub timeout: Option<Duration>,
    pub site: SiteSettings,
}

/// Also takes a URL. Marathon checks the characters of the name and the path.
pub fn domain(text: &str) -> Result<Domain, String> {
    let (scheme, rest) = text.trim().split_once("://").unwrap_or(("", text.trim()));
    let (rest, last_port) = split_port(rest.split(['?', '#']).next().unwrap_or_default())?;
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (name, port) = split_port(host)?;
    let is_web = ["", "http", "https"].iter().any(|it| scheme.eq_ignore_ascii_case(it));
    if !is_web || name.is_empty() || name.contains([':', '@', ',', ' ']) {
        return Err("expecting NAME[/PATH][:PORT], such as shop.example.com/api:8080".to_owned());
    }
    if !name.is_ascii() {
        return Err("write the name in ASCII, as DNS has it: xn--...".to_owned());
    }
    Ok(Domain {
        name: name.trim_end_matches('.').to_ascii_lowercase(),
        path: path.trim_end_matches(['*', '/']).to_owned(),
        // In a URL, that is the gateway's.
        port: last_port.or(port).filter(|it| scheme.is_empty() || *it != 443),
    })
}

fn split_port(text: &str) -> Result<(&str, Option<u16>), String> {
    let Some((rest, port)) = text.rsplit_once(':').filter(|it| !it.1.contains('/')) else {
        return Ok((text, None));
    };
    let number = port.parse().ok().filter(|it| *it != 0);
    Ok((rest, Some(number.ok_or_else(|| format!("{port:?} is not a port (1 to 65535)"))?)))
}

impl Domain {
    /// As `NAME[/PATH][:PORT]`.
    pub fn with_port(&self) -> String {
        self.port
            .iter()
            .fold(format!("{}{}", self.name, self.path), |text, port| format!("{text}:{port}"))
    }

    pub fn has_port(&self) -> bool {
        self.port.is_some()
    }

    /// Adds a rule, or changes the one for this name and path.
    ///
    /// # Errors
    /// The port is ambiguous, or the app can't have it.
    pub fn add_to(
        &self,
        draft: &mut Draft,
        settings: &RuleSettings,
        option: &str,
    ) -> Result<(), Mistake> {
        self.add_from(json!({}), draft, settings, option)
    }

    /// The same, but a new rule begins with the login and `allow` of its path so far, or of an app that has no open rule.
    ///
    /// # Errors
    /// As [`Self::add_to`].
    pub fn add_guarded_to(
        &self,
        draft: &mut Draft,
        settings: &RuleSettings,
        option: &str,
    ) -> Result<(), Mistake> {
        let all = rules(draft);
        let serving = self.serving(&all);
        let is_guarded = |rule: &Value| GUARDS.iter().any(|key| !rule[key].is_null());
        let served = || all.iter().filter(|it| it["redirectTo"].is_null());
        let model = serving.or_else(|| served().next().filter(|_| served().all(is_guarded)));
        let mut new = json!({});
        for (model, key) in model.into_iter().flat_map(|it| GUARDS.map(|key| (it, key))) {
            set(&mut new, key, model[key].clone());
        }
        self.add_from(new, draft, settings, option)
    }

    fn add_from(
        &self,
        new: Value,
        draft: &mut Draft,
        settings: &RuleSettings,
        option: &str,
    ) -> Result<(), Mistake> {
        let mut all = rules(draft);
        let known = all.iter().position(|it| self.is_in(it));
        let mut rule = known.map_or(new, |at| all[at].clone());
        if known.is_none() || self.port.is_some() {
            let index = self.choose_port(draft, &all, option)?;
            let name =
                tcp_ports(draft).get(index).and_then(|it| it.1["name"].as_str().map(str::to_owned));
            set(&mut rule, "portIndex", json!((name.is_none() && index > 0).then_some(index)));
            set(&mut rule, "portName", json!(name));
        }
        rule["domains"] = json!([self.name]);
        set(&mut rule, "paths", json!((!self.path.is_empty()).then_some([&self.path])));
        settings.set_in(&mut rule);
        settings.set_privacy(&rule, draft, option)?;
        all = all.into_iter().flat_map(|it| self.cut_out_of(it)).collect();
        let at = known.unwrap_or(all.len());
        all.insert(at, rule);
        draft.set("routes", all, option.strip_suffix(&format!(" {self}")).unwrap_or(option));
        draft.name(format!("/routes({at})"), option);
        Ok(())
    }

    /// Removes the rule for this name and path; all of the name if it has only rules with paths. Ports stay.
    ///
    /// # Errors
    /// There is none.
    pub fn remove_from(&self, draft: &mut Draft, option: &str) -> Result<(), Mistake> {
        let before = rules(draft);
        let mut after = Vec::from_iter(before.iter().flat_map(|it| self.cut_out_of(it.clone())));
        if after == before && self.path.is_empty() {
            after = before.iter().filter_map(|it| without(it, "domains", &self.name)).collect();
        }
        if after == before {
            return Err(Mistake::absent(option));
        }
        draft.set("routes", after, option);
        Ok(())
    }

    /// Refuses the removal of this path from an app as it was `before`, if a rule with other protection would take it.
    ///
    /// # Errors
    /// Marathon would keep the path's rule.
    pub fn check_removal(&self, before: &Draft, after: &Draft) -> Result<(), Mistake> {
        let (old_rules, rules) = (rules(before), rules(after));
        let Some(old) = old_rules.iter().find(|rule| self.is_in(rule)) else { return Ok(()) };
        let Some(heir) = self.serving(&rules).filter(|rule| !self.is_in(rule)) else {
            return Ok(());
        };
        let parent = old_rules
            .iter()
            .find(|rule| rule["domains"] == heir["domains"] && rule["paths"] == heir["paths"]);
        let is_lost = |key: &str| {
            let is_set = old[key].is_object() || !old[key][0].is_null();
            is_set && old[key] != heir[key] && parent.is_none_or(|parent| parent[key] != old[key])
        };
        let has_same_port =
            position_of(old, &tcp_ports(before)) == position_of(heir, &tcp_ports(after));
        if has_same_port && GUARDS.into_iter().any(is_lost) {
            let what = format!(
                "--domain-rm {self}: {} would serve this path without its protection",
                self.name
            );
            return Err(Mistake::new(what).hint(format!(
                "to open it, first use --domain {self} --domain-login none --domain-allow all"
            )));
        }
        Ok(())
    }

    /// The rule that gets the requests for this name and path.
    fn serving<'a>(&self, all: &'a [Value]) -> Option<&'a Value> {
        let is_above = |path: &Value| self.path.starts_with(text(path));
        let depth = |rule: &Value| match rule["paths"][0].is_null() {
            true => Some(0),
            false => items(&rule["paths"]).filter(|it| is_above(it)).map(|it| text(it).len()).max(),
        };
        let has_name =
            |rule: &Value| items(&rule["domains"]).any(|it| is_same("domains", it, &self.name));
        all.iter().filter(|it| has_name(it) && depth(it).is_some()).max_by_key(|it| depth(it))
    }

    fn is_in(&self, rule: &Value) -> bool {
        let has = |key: &str, wanted: &str| items(&rule[key]).any(|it| is_same(key, it, wanted));
        has("domains", &self.name)
            && (has("paths", &self.path) || self.path.is_empty() && rule["paths"][0].is_null())
    }

    /// What is left of a rule, which may have several names and paths.
    fn cut_out_of(&self, mut rule: Value) -> Vec<Value> {
        if !self.is_in(&rule) {
            return vec![rule];
        }
        let other_names = without(&rule, "domains", &self.name);
        rule["domains"] = json!([self.name]);
        other_names.into_iter().chain(without(&rule, "paths", &self.path)).collect()
    }

    /// The position among the app's TCP ports. Adds the port if necessary.
    fn choose_port(
        &self,
        draft: &mut Draft,
        rules: &[Value],
        option: &str,
    ) -> Result<usize, Mistake> {
        let ports = tcp_ports(draft);
        let found = match self.port {
            Some(number) => {
                ports.iter().position(|it| number_of(draft, &it.1) == Some(number.into()))
            }
            None if ports.len() > 1 => Some(common_port(draft, rules).ok_or_else(|| {
                Mistake::new(format!(
                    "{option}: the app has several ports, so name one as in {self}:PORT"
                ))
            })?),
            None => ports.first().map(|_| 0),
        };
        match (found, draft.has_host_network()) {
            (Some(index), false) if ports[index].1["hostPort"].is_null() => {
                open_to_gateways(
                    &mut draft.edit("container", option)["portMappings"][ports[index].0],
                );
            }
            (Some(_), _) => {}
            (None, true) => self.add_definition(draft, option)?,
            (None, false) => self.add_mapping(draft, option),
        }
        Ok(found.unwrap_or(ports.len()))
    }

    fn add_definition(&self, draft: &mut Draft, option: &str) -> Result<(), Mistake> {
        // Fixed ports would turn the service ports that Marathon has chosen into host ports.
        if self.port.is_some()
            && !draft.get("portDefinitions")[0].is_null()
            && *draft.get("requirePorts") != true
        {
            return Err(Mistake::new(format!(
                "{option}: the app listens on $PORT0, so name no port"
            )));
        }
        published(&self.port.unwrap_or(0).to_string()).map_err(Mistake::new)?.add_to(draft)
    }

    fn add_mapping(&self, draft: &mut Draft, option: &str) {
        let of_variable = text(&draft.get("env")["PORT"]).parse().ok();
        let port = self.port.or(of_variable).unwrap_or(DEFAULT_PORT);
        if self.port.is_none() && draft.get("env")["PORT"].is_null() {
            draft.edit("env", option)["PORT"] = port.to_string().into();
        }
        let mut mapping =
            json!({"containerPort": port, "protocol": "tcp", "name": format!("http{port}")});
        open_to_gateways(&mut mapping);
        let index = push(&mut draft.edit("container", option)["portMappings"], mapping);
        draft.name(format!("/container/portMappings({index})"), option);
    }
}

impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.name, self.path)?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

impl RuleSettings {
    /// Changes all rules of an app.
    ///
    /// # Errors
    /// It has none.
    pub fn apply(&self, draft: &mut Draft, option: &str) -> Result<(), Mistake> {
        let mut all = rules(draft);
        // A route of the user's own may lead to the app's only port.
        let is_only_of_port = *self == Self { opens_port: self.opens_port, ..Self::default() };
        if all.is_empty() && is_only_of_port && tcp_ports(draft).len() == 1 {
            return self.set_privacy(&json!({}), draft, option);
        }
        if all.is_empty() {
            return Err(Mistake::new("the app has no domain".to_owned())
                .hint("add --domain NAME".to_owned()));
        }
        for rule in &mut all {
            self.set_in(rule);
            self.set_privacy(rule, draft, option)?;
        }
        draft.set("routes", all, option);
        Ok(())
    }

    /// Marathon leaves a protected port open only if its label says that it isn't private.
    fn set_privacy(&self, rule: &Value, draft: &mut Draft, option: &str) -> Result<(), Mistake> {
        let Some(is_open) = self.opens_port else { return Ok(()) };
        let ports = tcp_ports(draft);
        let Some((index, port)) = position_of(rule, &ports).map(|at| &ports[at]) else {
            return Ok(());
        };
        if port["protocol"].is_array() {
            return Err(Mistake::new("--domain-open-port can't change a pod".to_owned())
                .hint(format!("give its endpoint the label {PRIVATE}, with true or false")));
        }
        let port = match draft.has_host_network() {
            true => &mut draft.edit("portDefinitions", option)[index],
            false => &mut draft.edit("container", option)["portMappings"][index],
        };
        port["labels"][PRIVATE] = (!is_open).to_string().into();
        Ok(())
    }

    fn set_in(&self, rule: &mut Value) {
        let prefix =
            self.strips_path.map(|is_on| json!(rule["paths"][0].as_str().filter(|_| is_on)));
        let given = [
            ("redirectToHttps", self.redirect_to_https.map(Value::from)),
            ("hsts", self.hsts.map(Value::from)),
            ("sticky", self.sticky.map(Value::from)),
            ("http2", self.http2.map(Value::from)),
            ("stripPrefix", prefix.clone()),
            ("locationPrefix", prefix),
            ("allow", self.allow.clone().map(Value::from)),
            (
                "maxBodyBytes",
                self.max_body_mib.map(|it| json!((it * f64::from(1 << 20)).ceil() as u64)),
            ),
            ("maxRequestsPerSecond", self.max_requests_per_second.map(Value::from)),
            ("timeoutSeconds", self.timeout.map(|it| seconds(it).into())),
        ];
        for (key, value) in given {
            value.into_iter().for_each(|value| set(rule, key, value));
        }
        self.site.set_in(rule);
    }
}

/// The port that each rule leads to.
pub(crate) fn routed_ports(draft: &Draft) -> Vec<Option<u64>> {
    let ports = tcp_ports(draft);
    let number = |rule: &Value| {
        let port = &ports.get(position_of(rule, &ports)?)?.1;
        port["containerPort"].as_u64().or(port["port"].as_u64())
    };
    rules(draft).iter().map(number).collect()
}

/// Whether a rule with a login or `allow` leads to the container's port `number`, and keeps it private.
pub(crate) fn is_protected(draft: &Draft, number: u16) -> bool {
    let ports = tcp_ports(draft);
    let is_private = |at: usize| {
        ports[at].1["containerPort"] == number && ports[at].1["labels"][PRIVATE] == "true"
    };
    let is_guarded = |rule: &&Value| rule["login"].is_object() || !rule["allow"][0].is_null();
    rules(draft)
        .iter()
        .filter(is_guarded)
        .any(|rule| position_of(rule, &ports).is_some_and(is_private))
}

/// Leaves the container's port `number` only to the gateways, if a rule leads to it. Returns whether it was open.
pub(crate) fn close_routed_port(draft: &mut Draft, number: u16, option: &str) -> bool {
    let (ports, mut was_open) = (tcp_ports(draft), false);
    for (index, before) in
        rules(draft).iter().filter_map(|rule| ports.get(position_of(rule, &ports)?))
    {
        let mut mapping = before.clone();
        open_to_gateways(&mut mapping);
        set(&mut mapping["labels"], PUBLISH, Value::Null);
        set(&mut mapping["labels"], PUBLISH_MODE, Value::Null);
        if before["containerPort"] == number && mapping != *before {
            draft.edit("container", option)["portMappings"][index] = mapping;
            was_open = true;
        }
    }
    was_open
}

fn rules(draft: &Draft) -> Vec<Value> {
    let shown = || serde_json::from_str(text(&draft.get("labels")[ROUTES])).ok();
    draft.get("routes").as_array().cloned().or_else(shown).unwrap_or_default()
}

/// Each with its position among all ports.
fn tcp_ports(draft: &Draft) -> Vec<(usize, Value)> {
    let all =
        items(draft.get("portDefinitions")).chain(items(&draft.get("container")["portMappings"]));
    let is_tcp = |port: &Value| match port["protocol"].as_array() {
        // A pod's endpoint.
        Some(protocols) => protocols.iter().any(|it| it == "tcp"),
        None => has_protocol(port, "tcp"),
    };
    all.cloned().enumerate().filter(|it| is_tcp(&it.1)).collect()
}

/// The number that the app listens on, if it is fixed.
fn number_of(draft: &Draft, port: &Value) -> Option<u64> {
    let required = port["port"].as_u64().filter(|_| *draft.get("requirePorts") == true);
    port["containerPort"].as_u64().or(port["hostPort"].as_u64()).or(required).filter(|it| *it != 0)
}

fn position_of(rule: &Value, ports: &[(usize, Value)]) -> Option<usize> {
    match text(&rule["portName"]) {
        "" => Some(rule["portIndex"].as_u64().unwrap_or(0) as usize).filter(|it| *it < ports.len()),
        name => ports.iter().position(|it| it.1["name"] == name),
    }
}

/// The one port of all `rules`. Without any rule: the first port, if it has no number by which to name it.
fn common_port(draft: &Draft, rules: &[Value]) -> Option<usize> {
    let ports = tcp_ports(draft);
    let mut used = rules.iter().map(|it| position_of(it, &ports));
    match used.next() {
        Some(first) => first.filter(|_| used.all(|it| it == first)),
        None => number_of(draft, &ports.first()?.1).is_none().then_some(0),
    }
}

fn open_to_gateways(mapping: &mut Value) {
    mapping["hostPort"] = 0.into();
    mapping["labels"][PRIVATE] = "true".into();
}

/// A rule without one item of a list. `None` if no other is left.
fn without(rule: &Value, key: &str, item: &str) -> Option<Value> {
    let mut rest = rule.clone();
    let list = rest.get_mut(key)?.as_array_mut()?;
    list.retain(|it| !is_same(key, it, item));
    (!list.is_empty()).then_some(rest)
}

fn is_same(key: &str, item: &Value, wanted: &str) -> bool {
    match key {
        "domains" => text(item).eq_ignore_ascii_case(wanted),
        _ => text(item).trim_end_matches('/') == wanted,
    }
}

/// Null removes the key.
pub(crate) fn set(rule: &mut Value, key: &str, value: Value) {
    match (rule.as_object_mut(), value) {
        (Some(fields), Value::Null) => _ = fields.remove(key),
        (Some(fields), value) => _ = fields.insert(key.to_owned(), value),
        (None, _) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(mappings: Value) -> Draft {
        Draft::of(
            json!({"networks": [{"mode": "container/bridge"}], "container": {"portMappings": mappings}}),
        )
    }

    fn add(draft: &mut Draft, text: &str) -> Result<(), Mistake> {
        domain(text).unwrap().add_to(draft, &RuleSettings::default(), "--domain")
    }

    #[test]
    fn a_domain_is_read_as_people_type_and_paste_it() {
        for (typed, meant) in [
            (" HTTPS://Shop.Test./ ", Some("shop.test")),
            ("https://a.test:443/Api/?q=1:2#top", Some("a.test/Api")),
            ("a.test:8080/api/*", Some("a.test/api:8080")),
            ("*.a.test/api:8080", Some("*.a.test/api:8080")),
            ("a.test:0", None),
            ("a.test:http", None),
            ("ftp://a.test", None),
            ("/api", None),
        ] {
            assert_eq!(domain(typed).ok().map(|it| it.to_string()).as_deref(), meant, "{typed}");
        }
    }

    #[test]
    fn an_image_gets_one_private_port_for_all_its_domains() {
        let mut draft = image(json!([]));
        ["a.test", "b.test", "a.test:80"].iter().for_each(|it| add(&mut draft, it).unwrap());
        let port = json!({"containerPort": 80, "hostPort": 0, "protocol": "tcp", "name": "http80", "labels": {PRIVATE: "true"}});
        assert_eq!(draft.get("container")["portMappings"], json!([port]));
        assert_eq!(draft.get("env")["PORT"], "80");
        assert_eq!(routed_ports(&draft), [Some(80), Some(80)]);
    }

    #[test]
    fn a_domain_never_leads_to_a_guessed_port() {
        let port = |number: u16, protocol| json!({"containerPort": number, "hostPort": 0, "protocol": protocol});
        let mut draft =
            image(json!([port(53, "udp"), port(22, "tcp"), port(80, "tcp"), port(9, "tcp")]));
        assert!(add(&mut draft, "a.test").unwrap_err().what.contains("several ports"));
        add(&mut draft, "a.test:80").unwrap();
        assert_eq!(draft.changes(), json!({"routes": [{"domains": ["a.test"], "portIndex": 1}]}));
        assert!(published("22").unwrap().remove_from(&mut draft).is_err());
    }

    #[test]
    fn removing_one_name_and_path_leaves_the_others_of_its_rule() {
        let rule = |domains: &[&str], paths: &[&str]| json!({"domains": domains, "paths": paths, "hsts": true});
        let mut draft = Draft::of(json!({"routes": [rule(&["a", "b"], &["/x", "/y"])]}));
        domain("a/x").unwrap().remove_from(&mut draft, "").unwrap();
        assert_eq!(rules(&draft), [rule(&["b"], &["/x", "/y"]), rule(&["a"], &["/y"])]);
        domain("b").unwrap().remove_from(&mut draft, "").unwrap();
        assert_eq!(rules(&draft), [rule(&["a"], &["/y"])]);
        assert!(domain("a/x").unwrap().remove_from(&mut draft, "").is_err());
    }
}
