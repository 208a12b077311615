//! `--domain`: an app's `routes`, and the ports by which gateways reach its instances.

use std::fmt;
use std::time::Duration;

use meros_api::workload::{Port, Rule, Variable};
use meros_proto::labels::ROUTES;
use meros_services::labels::{PRIVATE, PUBLISH, PUBLISH_MODE};

use crate::ports::published;
use crate::site::SiteSettings;
use crate::units::seconds;
use crate::{Draft, Mistake, push};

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

    #[must_use]
    pub fn at_port(self, port: u16) -> Self {
        Self { port: Some(port), ..self }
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
        self.add_from(Rule::default(), draft, settings, option)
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
        let is_guarded = |rule: &Rule| rule.login.is_given() || rule.allow.is_given();
        let served = || all.iter().filter(|rule| !rule.redirect_to.is_given());
        let mut new = Rule::default();
        if let Some(model) =
            serving.or_else(|| served().next().filter(|_| served().all(is_guarded)))
        {
            new.login.set_if_some(model.login.given().cloned());
            new.allow.set_if_some(model.allow.given().cloned());
        }
        self.add_from(new, draft, settings, option)
    }

    fn add_from(
        &self,
        new: Rule,
        draft: &mut Draft,
        settings: &RuleSettings,
        option: &str,
    ) -> Result<(), Mistake> {
        let mut all = rules(draft);
        let known = all.iter().position(|it| self.is_in(it));
        let mut rule = known.map_or(new, |at| all[at].clone());
        if known.is_none() || self.port.is_some() {
            let index = self.choose_port(draft, &all, option)?;
            let name = tcp_ports(draft).get(index).and_then(|it| it.1.name.given().cloned());
            rule.port_index.set_or_unset((name.is_none() && index > 0).then_some(index));
            rule.port_name.set_or_unset(name);
        }
        rule.domains.set([self.name.clone()]);
        rule.paths.set_or_unset((!self.path.is_empty()).then(|| [self.path.clone()]));
        settings.set_in(&mut rule);
        settings.set_privacy(&rule, draft, option);
        all = all.into_iter().flat_map(|it| self.cut_out_of(it)).collect();
        let at = known.unwrap_or(all.len());
        all.insert(at, rule);
        draft.edit(option.strip_suffix(&format!(" {self}")).unwrap_or(option)).routes.set(all);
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
            after = before.iter().filter_map(|it| self.without_name(it)).collect();
        }
        if after == before {
            return Err(Mistake::absent(option));
        }
        draft.edit(option).routes.set(after);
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
        let parent =
            old_rules.iter().find(|rule| rule.domains == heir.domains && rule.paths == heir.paths);
        let mut others = [heir].into_iter().chain(parent);
        let loses_login =
            old.login.is_given() && others.clone().all(|other| other.login != old.login);
        let loses_allow = !old.allow.is_empty() && others.all(|other| other.allow != old.allow);
        let has_same_port =
            position_of(old, &tcp_ports(before)) == position_of(heir, &tcp_ports(after));
        if has_same_port && (loses_login || loses_allow) {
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
    fn serving<'a>(&self, all: &'a [Rule]) -> Option<&'a Rule> {
        let depth = |rule: &Rule| match rule.paths.is_empty() {
            true => Some(0),
            false => {
                rule.paths.iter().filter(|path| self.path.starts_with(*path)).map(String::len).max()
            }
        };
        let has_name = |rule: &Rule| rule.domains.iter().any(|name| self.has_name(name));
        all.iter().filter(|it| has_name(it) && depth(it).is_some()).max_by_key(|it| depth(it))
    }

    fn has_name(&self, name: &str) -> bool {
        name.eq_ignore_ascii_case(&self.name)
    }

    fn has_path(&self, path: &str) -> bool {
        path.trim_end_matches('/') == self.path
    }

    fn is_in(&self, rule: &Rule) -> bool {
        let has_path = rule.paths.iter().any(|path| self.has_path(path));
        rule.domains.iter().any(|name| self.has_name(name))
            && (has_path || self.path.is_empty() && rule.paths.is_empty())
    }

    /// `None` if the rule has no other name.
    fn without_name(&self, rule: &Rule) -> Option<Rule> {
        let mut rest = rule.clone();
        rest.domains.retain(|name| !self.has_name(name));
        (!rest.domains.is_empty()).then_some(rest)
    }

    /// What is left of a rule, which may have several names and paths.
    fn cut_out_of(&self, mut rule: Rule) -> Vec<Rule> {
        if !self.is_in(&rule) {
            return vec![rule];
        }
        let other_names = self.without_name(&rule);
        rule.domains.set([self.name.clone()]);
        rule.paths.retain(|path| !self.has_path(path));
        other_names.into_iter().chain((!rule.paths.is_empty()).then_some(rule)).collect()
    }

    /// The position among the app's TCP ports. Adds the port if necessary.
    fn choose_port(
        &self,
        draft: &mut Draft,
        rules: &[Rule],
        option: &str,
    ) -> Result<usize, Mistake> {
        let ports = tcp_ports(draft);
        let found = match self.port {
            Some(number) => ports.iter().position(|it| number_of(draft, &it.1) == Some(number)),
            None if ports.len() > 1 => Some(common_port(draft, rules).ok_or_else(|| {
                Mistake::new(format!(
                    "{option}: the app has several ports, so name one as in {self}:PORT"
                ))
            })?),
            None => ports.first().map(|_| 0),
        };
        match (found, draft.has_host_network()) {
            (Some(index), false) if !ports[index].1.host_port.is_given() => {
                open_to_gateways(port_to_edit(draft, ports[index].0, option));
            }
            (Some(_), _) => {}
            (None, true) => self.add_definition(draft, option)?,
            (None, false) => self.add_mapping(draft, option),
        }
        Ok(found.unwrap_or(ports.len()))
    }

    fn add_definition(&self, draft: &mut Draft, option: &str) -> Result<(), Mistake> {
        // Fixed ports would turn the service ports that Marathon has chosen into host ports.
        if self.port.is_some() && !draft.port_definitions.is_empty() && !*draft.require_ports {
            return Err(Mistake::new(format!(
                "{option}: the app listens on $PORT0, so name no port"
            )));
        }
        published(&self.port.unwrap_or(0).to_string()).map_err(Mistake::new)?.add_to(draft)
    }

    fn add_mapping(&self, draft: &mut Draft, option: &str) {
        let variable = draft.env.get("PORT");
        let of_variable = variable.and_then(|value| value.text()?.parse().ok());
        let port = self.port.or(of_variable).unwrap_or(DEFAULT_PORT);
        if self.port.is_none() && variable.is_none() {
            draft.edit(option).env.insert("PORT".to_owned(), Variable::Text(port.to_string()));
        }
        let mut mapping = Port {
            container_port: port.into(),
            protocol: "tcp".into(),
            name: format!("http{port}").into(),
            ..Port::default()
        };
        open_to_gateways(&mut mapping);
        let index = push(&mut draft.edit(option).container.port_mappings, mapping);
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
            self.set_privacy(&Rule::default(), draft, option);
            return Ok(());
        }
        if all.is_empty() {
            return Err(Mistake::new("the app has no domain".to_owned())
                .hint("add --domain NAME".to_owned()));
        }
        for rule in &mut all {
            self.set_in(rule);
            self.set_privacy(rule, draft, option);
        }
        draft.edit(option).routes.set(all);
        Ok(())
    }

    /// Marathon leaves a protected port open only if its label says that it isn't private.
    fn set_privacy(&self, rule: &Rule, draft: &mut Draft, option: &str) {
        let ports = tcp_ports(draft);
        if let Some((is_open, at)) = self.opens_port.zip(position_of(rule, &ports)) {
            port_to_edit(draft, ports[at].0, option)
                .labels
                .put(PRIVATE, Some(&(!is_open).to_string()));
        }
    }

    fn set_in(&self, rule: &mut Rule) {
        if let Some(is_on) = self.strips_path {
            let prefix = rule.paths.first().filter(|_| is_on).cloned();
            rule.strip_prefix.set_or_unset(prefix.clone());
            rule.location_prefix.set_or_unset(prefix);
        }
        rule.redirect_to_https.set_if_some(self.redirect_to_https);
        rule.hsts.set_if_some(self.hsts);
        rule.sticky.set_if_some(self.sticky);
        rule.http2.set_if_some(self.http2);
        rule.allow.set_if_some(self.allow.clone());
        let bytes = self.max_body_mib.map(|mib| (mib * f64::from(1 << 20)).ceil() as u64);
        rule.max_body_bytes.set_if_some(bytes);
        rule.max_requests_per_second.set_if_some(self.max_requests_per_second);
        rule.timeout_seconds.set_if_some(self.timeout.map(seconds));
        self.site.set_in(rule);
    }
}

/// The port that each rule leads to.
pub(crate) fn routed_ports(draft: &Draft) -> Vec<Option<u16>> {
    let ports = tcp_ports(draft);
    rules(draft).iter().map(|rule| ports[position_of(rule, &ports)?].1.number()).collect()
}

/// Whether a rule with a login or `allow` leads to the container's port `number`, and keeps it private.
pub(crate) fn is_protected(draft: &Draft, number: u16) -> bool {
    let ports = tcp_ports(draft);
    let is_private = |at: usize| {
        let port = &ports[at].1;
        port.container_port == number.into() && port.labels.of(PRIVATE) == Some("true")
    };
    let mut guarded = rules(draft).into_iter().filter(Rule::is_protected);
    guarded.any(|rule| position_of(&rule, &ports).is_some_and(is_private))
}

/// Leaves the container's port `number` only to the gateways, if a rule leads to it. Returns whether it was open.
pub(crate) fn close_routed_port(draft: &mut Draft, number: u16, option: &str) -> bool {
    let (ports, mut was_open) = (tcp_ports(draft), false);
    for (index, before) in
        rules(draft).iter().filter_map(|rule| ports.get(position_of(rule, &ports)?))
    {
        let mut mapping = before.clone();
        open_to_gateways(&mut mapping);
        mapping.labels.put(PUBLISH, None);
        mapping.labels.put(PUBLISH_MODE, None);
        if before.container_port == number.into() && mapping != *before {
            *port_to_edit(draft, *index, option) = mapping;
            was_open = true;
        }
    }
    was_open
}

fn rules(draft: &Draft) -> Vec<Rule> {
    draft.extension(&draft.routes, ROUTES)
}

/// Each with its position among all ports.
fn tcp_ports(draft: &Draft) -> Vec<(usize, Port)> {
    draft.ports().cloned().enumerate().filter(|(_, port)| port.has_protocol("tcp")).collect()
}

/// The port at this position among all.
fn port_to_edit<'a>(draft: &'a mut Draft, index: usize, option: &str) -> &'a mut Port {
    match index.checked_sub(draft.port_definitions.len()) {
        Some(index) => &mut draft.edit(option).container.port_mappings[index],
        None => &mut draft.edit(option).port_definitions[index],
    }
}

/// The number that the app listens on, if it is fixed.
fn number_of(draft: &Draft, port: &Port) -> Option<u16> {
    let required = port.port.given().filter(|_| *draft.require_ports);
    port.container_port
        .given()
        .or(port.host_port.given())
        .or(required)
        .copied()
        .filter(|it| *it != 0)
}

fn position_of(rule: &Rule, ports: &[(usize, Port)]) -> Option<usize> {
    match rule.port_name.as_str() {
        "" => Some(*rule.port_index).filter(|index| *index < ports.len()),
        name => ports.iter().position(|(_, port)| *port.name == name),
    }
}

/// The one port of all `rules`. Without any rule: the first port, if it has no number by which to name it.
fn common_port(draft: &Draft, rules: &[Rule]) -> Option<usize> {
    let ports = tcp_ports(draft);
    let mut used = rules.iter().map(|it| position_of(it, &ports));
    match used.next() {
        Some(first) => first.filter(|_| used.all(|it| it == first)),
        None => number_of(draft, &ports.first()?.1).is_none().then_some(0),
    }
}

fn open_to_gateways(mapping: &mut Port) {
    mapping.host_port.set(0_u16);
    mapping.labels.put(PRIVATE, Some("true"));
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn image(mappings: Value) -> Draft {
        Draft::of(&json!({"networks": [{"mode": "container/bridge"}], "container": {"portMappings": mappings}}),
        ).unwrap()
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
        assert_eq!(draft.definition()["container"]["portMappings"], json!([port]));
        assert_eq!(draft.definition()["env"]["PORT"], "80");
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
        let mut draft = Draft::of(&json!({"routes": [rule(&["a", "b"], &["/x", "/y"])]})).unwrap();
        domain("a/x").unwrap().remove_from(&mut draft, "").unwrap();
        assert_eq!(
            json!(rules(&draft)),
            json!([rule(&["b"], &["/x", "/y"]), rule(&["a"], &["/y"])])
        );
        domain("b").unwrap().remove_from(&mut draft, "").unwrap();
        assert_eq!(json!(rules(&draft)), json!([rule(&["a"], &["/y"])]));
        assert!(domain("a/x").unwrap().remove_from(&mut draft, "").is_err());
    }
}
