//! Keeps the login and the `allow` of a site when its rules are replaced.
//!
//! Both belong to an app and a path, not to a rule. A rule that lacks one of the keys gets the value with which its
//! path was served so far, under its own name or else under the app's other names. Only `"login": null` and
//! `"allow": []` remove them. These two forms are never stored, so a definition that is read and sent again opens nothing.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::{Value, json};

use super::{ALL_NAMES, ITEMS_MAX, Login, MATCHES_MAX, Rule};

/// The rules that a site had before a change.
pub struct EarlierRules<'a> {
    entries: Entries<'a>,
    has_same_port: &'a dyn Fn(&Rule, &Rule) -> bool,
}

/// What keeps visitors out of a rule.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Protection<'a> {
    login: Option<&'a Login>,
    allow: &'a [String],
}

/// One domain and one path of a rule.
#[derive(Clone, Copy)]
struct Entry<'a> {
    domain: &'a str,
    /// It has no final slash, so the whole site is the empty path.
    path: &'a str,
    rule: &'a Rule,
    /// The position of the rule.
    index: usize,
}

/// The entries of some rules, by their domains.
struct Entries<'a>(BTreeMap<&'a str, Vec<Entry<'a>>>);

/// A protection that a request replaces by another.
struct Renewal<'a> {
    app_path: &'a str,
    old: Protection<'a>,
    new: Protection<'a>,
}

impl<'a> EarlierRules<'a> {
    /// `has_same_port` says whether an earlier rule and a new one lead to the same port of the app.
    pub fn new(rules: &'a [Rule], has_same_port: &'a dyn Fn(&Rule, &Rule) -> bool) -> Self {
        Self { entries: Entries::of(rules), has_same_port }
    }

    /// Completes the `written` rules of a request. Adds a rule for each protected path that a wider one would open.
    ///
    /// # Errors
    /// A rule is invalid, as it is written or with what it inherits.
    pub fn pass_on_to(&self, written: &[Value]) -> Result<Vec<Value>, String> {
        let rules = Rule::read_all(written)?;
        if !self.entries.all().any(|entry| entry.rule.is_protected()) {
            return Ok(written
                .iter()
                .zip(&rules)
                .map(|(text, rule)| Protection::of(rule).set_in(text))
                .collect());
        }
        if rules.iter().map(|rule| rule.domains.len() * rule.paths.len().max(1)).sum::<usize>()
            > MATCHES_MAX
        {
            return Err(format!(
                "the rules have more than {MATCHES_MAX} pairs of a domain and a path"
            ));
        }
        let entries = Entries::of(&rules);
        let renewals = Vec::from_iter(entries.all().filter_map(|entry| self.renewal_by(entry)));
        let (mut completed, mut added) = (Vec::new(), Vec::new());
        for (index, (text, rule)) in written.iter().zip(&rules).enumerate() {
            let mut own = Vec::new();
            for entry in Entry::all_of(rule, index) {
                let (inherited, named) = (self.inherited(entry, &renewals), Protection::of(rule));
                let protection = Protection {
                    login: if text.get("login").is_some() { named.login } else { inherited.login },
                    allow: if text["allow"].is_array() { named.allow } else { inherited.allow },
                };
                own.push((entry, protection));
                for path in self.protected_below(entry, &entries) {
                    let below = Entry { path: &path, ..entry };
                    let stricter = self.own_protection(below, entry, &renewals).or(protection);
                    added.extend(
                        (stricter != protection).then(|| stricter.set_in(&below.only_in(text))),
                    );
                }
                if added.len() > ITEMS_MAX {
                    return Err(format!("its protected paths need more than {ITEMS_MAX} rules"));
                }
            }
            match own.iter().all(|(_, protection)| *protection == own[0].1) {
                true => completed.push(own[0].1.set_in(text)),
                false => completed.extend(
                    own.iter().map(|(entry, protection)| protection.set_in(&entry.only_in(text))),
                ),
            }
        }
        completed.append(&mut added);
        Rule::read_all(&completed).map(|_| completed)
    }

    /// The protection that `entry` has if its rule names none.
    fn inherited<'b>(&'b self, entry: Entry<'_>, renewals: &[Renewal<'b>]) -> Protection<'b> {
        let Some(model) = self.model_of(entry) else { return Protection::default() };
        let old = Protection::of(model.rule);
        // A name that has inherited a login follows when the request changes that login.
        let renewal = renewals.iter().find(|it| it.old == old && it.app_path == model.app_path());
        renewal.map_or(old, |renewal| Protection {
            login: old.login.and(renewal.new.login).or(old.login),
            allow: if old.allow.is_empty() || renewal.new.allow.is_empty() {
                old.allow
            } else {
                renewal.new.allow
            },
        })
    }

    /// The inherited parts in which a path had another protection than its `parent`.
    fn own_protection<'b>(
        &'b self,
        entry: Entry<'_>,
        parent: Entry<'_>,
        renewals: &[Renewal<'b>],
    ) -> Protection<'b> {
        let (old, of_parent) = (self.inherited(entry, &[]), self.inherited(parent, &[]));
        let renewed = self.inherited(entry, renewals);
        Protection {
            login: renewed.login.filter(|_| old.login != of_parent.login),
            allow: if old.allow == of_parent.allow { &[] } else { renewed.allow },
        }
    }

    fn renewal_by<'b>(&'b self, entry: Entry<'b>) -> Option<Renewal<'b>> {
        let earlier = self.entries.serving(entry.domain, entry.path)?;
        let (old, new) = (Protection::of(earlier.rule), Protection::of(entry.rule));
        let is_renewal = earlier.path == entry.path && entry.rule.is_protected() && old != new;
        is_renewal.then(|| Renewal { app_path: earlier.app_path(), old, new })
    }

    /// The earlier entry whose protection `entry` takes. There is none if that part of the app was open.
    fn model_of(&self, entry: Entry<'_>) -> Option<Entry<'a>> {
        let (app_path, has_same_port) =
            (entry.app_path(), |old: &Entry<'_>| (self.has_same_port)(old.rule, entry.rule));
        if let Some(own) = self.entries.serving(entry.domain, entry.path) {
            if own.rule.is_protected() {
                return Some(own);
            }
            if !own.only_redirects()
                && has_same_port(&own)
                && (Entry { path: entry.path, ..own }).app_path() == app_path
            {
                return None;
            }
        }
        if entry.only_redirects() {
            return None;
        }
        // What was open only at the gateways of some groups may have been open only to insiders.
        let counts = |old: &Entry<'_>| {
            let groups = &old.rule.groups;
            !old.only_redirects()
                && (old.rule.is_protected() || groups.is_empty() || *groups == entry.rule.groups)
        };
        let leads_there =
            |old: &Entry<'_>| counts(old) && has_same_port(old) && covers(old.app_path(), app_path);
        let of_each_domain = self.entries.0.values().filter_map(|entries| {
            entries.iter().copied().filter(leads_there).max_by_key(Entry::rank)
        });
        let mut models = Vec::from_iter(of_each_domain);
        if models.is_empty() {
            models.extend(self.entries.all().filter(counts));
        }
        let are_all_protected = models.iter().all(|model| model.rule.is_protected());
        models.into_iter().min_by_key(|model| model.index).filter(|_| are_all_protected)
    }

    /// The paths at which `entry` would serve a deeper part of the app that had a protected rule.
    fn protected_below(&self, entry: Entry<'_>, all: &Entries<'_>) -> BTreeSet<String> {
        let app_path = entry.app_path();
        let is_below = |old: &Entry<'_>| {
            old.app_path() != app_path
                && covers(app_path, old.app_path())
                && (self.has_same_port)(old.rule, entry.rule)
        };
        let protected =
            self.entries.all().filter(|old| old.rule.is_protected() && !entry.only_redirects());
        let mut paths = BTreeSet::from_iter(
            protected
                .filter(is_below)
                .map(|old| format!("{}{}", entry.path, &old.app_path()[app_path.len()..])),
        );
        let is_entry = |other: Entry<'_>| (other.index, other.path) == (entry.index, entry.path);
        paths.retain(|path| all.serving(entry.domain, path).is_some_and(is_entry));
        paths
    }
}

impl Rule {
    /// Whether it has a login or `allow`.
    pub fn is_protected(&self) -> bool {
        self.login.is_some() || !self.allow.is_empty()
    }

    /// Whether `other` may lead to the same port, for those who don't know the app's ports.
    pub fn may_share_port(&self, other: &Self) -> bool {
        match (self.port_name.is_empty(), other.port_name.is_empty()) {
            (true, true) => self.port_index == other.port_index,
            (false, false) => self.port_name == other.port_name,
            _ => true,
        }
    }

    /// Whether the rules of another route to the same port serve everybody a part of the paths of this one.
    pub fn is_opened_by(&self, others: &[Self]) -> bool {
        let others = Entries::of(others);
        let opens = |entries: &[Entry<'_>], path: &str| {
            let served = entries.iter().filter(|entry| !entry.only_redirects());
            let above = served.clone().filter(|entry| covers(entry.app_path(), path));
            let below = served.filter(|entry| covers(path, entry.app_path()));
            let mut all = above.max_by_key(|entry| entry.rank()).into_iter().chain(below);
            all.any(|entry| !entry.rule.is_protected())
        };
        Entry::all_of(self, 0)
            .filter(|own| !own.only_redirects())
            .any(|own| others.0.values().any(|entries| opens(entries, own.app_path())))
    }

    /// Reads and checks rules as users write them.
    ///
    /// # Errors
    /// The first rule that is invalid.
    pub fn read_all(written: &[Value]) -> Result<Vec<Self>, String> {
        let read = |text: &Value| {
            let mut fields = text.as_object().cloned().unwrap_or_default();
            fields.retain(|_, value| !value.is_null());
            let mut rule = Self::deserialize(&fields).map_err(|error| error.to_string())?;
            rule.domains.iter_mut().for_each(|domain| domain.make_ascii_lowercase());
            Ok(rule)
        };
        let rules = written.iter().map(read).collect::<Result<Vec<_>, String>>()?;
        super::check_each("rules", &rules, Self::check).map(|()| rules)
    }
}

impl<'a> Protection<'a> {
    fn of(rule: &'a Rule) -> Self {
        Self { login: rule.login.as_deref(), allow: &rule.allow }
    }

    /// Takes the parts that it lacks from `other`.
    fn or(self, other: Self) -> Self {
        let allow = if self.allow.is_empty() { other.allow } else { self.allow };
        Self { login: self.login.or(other.login), allow }
    }

    /// A copy of a written rule with this protection.
    fn set_in(self, rule: &Value) -> Value {
        let mut fields = rule.as_object().cloned().unwrap_or_default();
        fields.retain(|key, _| key != "login" && key != "allow");
        fields.extend(self.login.map(|login| ("login".to_owned(), json!(login))));
        fields.extend((!self.allow.is_empty()).then(|| ("allow".to_owned(), json!(self.allow))));
        fields.into()
    }
}

impl<'a> Entry<'a> {
    fn all_of(rule: &'a Rule, index: usize) -> impl Iterator<Item = Self> {
        rule.domains.iter().flat_map(move |domain| {
            let paths = rule.paths.iter().map(|path| path.trim_end_matches('/'));
            let paths = paths.chain(rule.paths.is_empty().then_some(""));
            paths.map(move |path| Self { domain, path, rule, index })
        })
    }

    /// The path as the app gets it.
    fn app_path(&self) -> &'a str {
        let rest = self.path.strip_prefix(self.rule.strip_prefix.trim_end_matches('/'));
        rest.filter(|rest| rest.is_empty() || rest.starts_with('/')).unwrap_or(self.path)
    }

    /// Gateways choose the matching entry with the highest rank.
    fn rank(&self) -> (i32, usize) {
        (self.rule.priority, self.path.len())
    }

    /// Whether no request reaches the app. Requests that are at the destination already pass.
    fn only_redirects(&self) -> bool {
        let url = &self.rule.redirect_to;
        let host = url.rsplit("://").next().and_then(|rest| rest.split([':', '/']).next());
        !url.is_empty() && host != Some(self.domain) && !self.domain.starts_with('*')
    }

    /// A copy of its written rule without other domains and paths.
    fn only_in(&self, rule: &Value) -> Value {
        let mut rule = rule.clone();
        rule["domains"] = json!([self.domain]);
        if !self.path.is_empty() || self.rule.paths.len() > 1 {
            rule["paths"] = json!([if self.path.is_empty() { "/" } else { self.path }]);
        }
        rule
    }
}

impl<'a> Entries<'a> {
    fn of(rules: &'a [Rule]) -> Self {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for entry in rules.iter().enumerate().flat_map(|(index, rule)| Entry::all_of(rule, index)) {
            all.entry(entry.domain).or_default().push(entry);
        }
        Self(all)
    }

    fn all(&self) -> impl Iterator<Item = Entry<'a>> {
        self.0.values().flatten().copied()
    }

    /// The entry that gets the requests for a domain and a path.
    fn serving(&self, domain: &str, path: &str) -> Option<Entry<'a>> {
        let wildcard = domain.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        let names = [Some(domain), wildcard.as_deref(), Some(ALL_NAMES)];
        names.into_iter().filter_map(|name| self.0.get(name?)).find_map(|entries| {
            entries
                .iter()
                .rev()
                .copied()
                .filter(|entry| covers(entry.path, path))
                .max_by_key(Entry::rank)
        })
    }
}

/// Whether `path` is at or below `prefix`.
fn covers(prefix: &str, path: &str) -> bool {
    path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_sample_of_a_withdrawn_route_still_has_its_login() {
        let sample = include_str!("../../../../../../tests/formats/0.5.0/withdrawn-route.json");
        let route: super::super::Route = serde_json::from_str(sample).unwrap();
        assert!(route.withdrawn && route.rules[0].is_protected());
    }

    #[test]
    fn a_stored_route_keeps_the_mark_of_its_closed_ports() {
        let sample = include_str!("../../../../../../tests/formats/0.5.0/closed-route.json");
        assert!(super::super::Route::has_closed_ports(&serde_json::from_str(sample).unwrap()));
    }

    /// Reads rules such as `a,b/admin login=x strip`, which are separated by `;`.
    fn rules(text: &str) -> Vec<Value> {
        let rule = |text: &str| {
            let mut words = text.split_whitespace();
            let place = words.next().unwrap();
            let (domains, path) = place.split_at(place.find('/').unwrap_or(place.len()));
            let mut rule = json!({"domains": Vec::from_iter(domains.split(','))});
            if !path.is_empty() {
                rule["paths"] = json!([path]);
            }
            for word in words {
                let (key, value) = match word.split_once('=').unwrap_or((word, "")) {
                    ("login", "") => ("login", Value::Null),
                    ("login", secret) => ("login", json!({"secret": secret})),
                    ("allow", "") => ("allow", json!([])),
                    (key @ ("allow" | "groups"), item) => (key, json!([item])),
                    ("strip", _) => ("stripPrefix", json!(path)),
                    (key @ ("portIndex" | "priority"), number) => {
                        (key, number.parse::<u8>().unwrap().into())
                    }
                    (key, value) => (key, json!(value)),
                };
                rule[key] = value;
            }
            rule
        };
        text.split(';').map(rule).collect()
    }

    #[test]
    fn a_path_keeps_its_protection_under_every_name_until_a_request_removes_it() {
        for (before, sent, wanted) in [
            ("a login=x allow=::1", "a", "a login=x allow=::1"),
            ("a login=x allow=::1", "a login=y", "a login=y allow=::1"),
            ("a login=x allow=::1", "a login=", "a allow=::1"),
            ("a login=x allow=::1", "a login= allow=", "a"),
            ("a", "a login=; b", "a; b"),
            ("a login=x", "a,b", "a,b login=x"),
            ("a login=x", "b/new", "b/new login=x"),
            ("a/app login=x", "b", "b login=x"),
            ("*.a login=x; open.a", "open.a,b.a", "open.a; b.a login=x"),
            ("a login=x; b", "a,b,c", "a login=x; b; c"),
            ("a login=x; b groups=inner", "c", "c login=x"),
            ("a login=x; b redirectTo=a", "b redirectTo=a; c", "b redirectTo=a; c login=x"),
            ("a login=x; b redirectTo=a", "b", "b login=x"),
            ("a login=x; a/public", "a; a/public; b/public", "a login=x; a/public; b/public"),
            ("a; a/admin login=x", "a", "a; a/admin login=x"),
            ("a; a/admin login=x", "a; a/admin login=", "a; a/admin"),
            ("a; a/admin login=x", "a,b; a/admin", "a,b; a/admin login=x; b/admin login=x"),
            ("a; a/admin login=x", "b/v2 strip", "b/v2 strip; b/v2/admin stripPrefix=/v2 login=x"),
            (
                "a; a/admin login=x",
                "a priority=1; a/admin",
                "a priority=1; a/admin login=x; a/admin priority=1 login=x",
            ),
            ("a login=x; a/admin login=y", "b", "b login=x; b/admin login=y"),
            ("a login=x; a/same login=x", "a login=y", "a login=y"),
            ("a login=x; b login=x", "a login=y; b", "a login=y; b login=y"),
            ("a login=x; b login=x", "a login=; b", "a; b login=x"),
            ("a; a/admin login=x portIndex=1", "a,b", "a,b"),
            ("a; b login=x portIndex=1", "a portIndex=1", "a portIndex=1 login=x"),
        ] {
            let pass_on = |before: &[Value]| {
                let before = Rule::read_all(before).unwrap();
                EarlierRules::new(&before, &Rule::may_share_port).pass_on_to(&rules(sent)).unwrap()
            };
            let after = pass_on(&rules(before));
            assert_eq!(after, rules(wanted), "{before}, then {sent}");
            assert_eq!(pass_on(&after), after, "{before}, then {sent} twice");
        }
    }

    #[test]
    fn a_login_that_a_new_name_cannot_have_is_an_error() {
        let before =
            Rule::read_all(&[json!({"domains": ["a"], "login": {"users": ["members"]}})]).unwrap();
        let refusal = EarlierRules::new(&before, &Rule::may_share_port).pass_on_to(&rules("*"));
        assert!(refusal.unwrap_err().contains("can't sign in at all names"));
    }
}
