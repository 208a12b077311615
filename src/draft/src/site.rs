//! The settings of a rule with which a gateway acts in an app's place: its login, redirects, headers and pages.

use serde_json::{Value, json};

use crate::domains::set;

/// In place of a value, it removes the setting.
const NONE: &str = "none";

/// Settings that are `None` or empty stay as a rule has them.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SiteSettings {
    /// The cluster's users that may enter. Each of the three kinds of login replaces the others.
    pub login: Vec<String>,
    /// The secret with the passwords.
    pub passwords: Option<String>,
    /// The app that is asked: its id, or its name in the same group.
    pub login_app: Option<String>,
    pub login_path: Option<String>,
    pub login_headers: Vec<String>,
    pub redirect: Option<String>,
    pub request_headers: Vec<Header>,
    pub response_headers: Vec<Header>,
    pub compress: Option<bool>,
    pub maintenance: Option<bool>,
    pub maintenance_page: Option<String>,
    pub error_page: Option<String>,
}

/// A name, and what becomes of it: a value, an empty one that removes the header, or `None` for no change at all.
pub type Header = (String, Option<String>);

/// Reads `NAME: VALUE` or `NAME=VALUE`. `NAME:` removes the header, and `NAME-` the setting.
pub fn header(text: &str) -> Result<Header, String> {
    match (text.split_once([':', '=']), text.trim().strip_suffix('-')) {
        (Some((name, value)), _) => Ok((name.trim().to_owned(), Some(value.trim().to_owned()))),
        (None, Some(name)) => Ok((name.to_owned(), None)),
        (None, None) => {
            Err("write 'NAME: VALUE', 'NAME:' to remove the header, or NAME- to leave it alone"
                .to_owned())
        }
    }
}

impl SiteSettings {
    /// Writes them into a rule.
    pub fn set_in(&self, rule: &mut Value) {
        self.set_login(rule);
        for (key, value) in [
            ("redirectTo", &self.redirect),
            ("maintenancePage", &self.maintenance_page),
            ("errorPage", &self.error_page),
        ] {
            value.iter().for_each(|it| set(rule, key, json!(unless_none(it))));
        }
        for (key, value) in [("compress", self.compress), ("maintenance", self.maintenance)] {
            value.into_iter().for_each(|is_on| set(rule, key, json!(is_on.then_some(true))));
        }
        for (key, changes) in
            [("requestHeaders", &self.request_headers), ("responseHeaders", &self.response_headers)]
        {
            let mut all = rule[key].as_object().cloned().unwrap_or_default();
            for (name, value) in changes {
                all.retain(|known, _| !known.eq_ignore_ascii_case(name));
                all.extend(value.as_ref().map(|it| (name.clone(), json!(it))));
            }
            set(rule, key, json!((!all.is_empty()).then_some(all)));
        }
    }

    fn set_login(&self, rule: &mut Value) {
        let users = Vec::from_iter(self.login.iter().map(|it| it.trim()));
        let kinds = [
            ("users", (!users.is_empty()).then(|| json!((users != [NONE]).then_some(&users)))),
            ("secret", self.passwords.as_ref().map(|it| json!(unless_none(it)))),
            ("app", self.login_app.as_ref().map(|it| json!(unless_none(it)))),
        ];
        // Several at once stay together, and are refused with the rule.
        let mut login = json!(rule["login"].as_object().cloned().unwrap_or_default());
        let names_kind = kinds.iter().any(|it| it.1.is_some());
        if names_kind {
            // Asked at `/`, a login app may well admit everybody.
            let asks_app = self.login_app.as_deref().and_then(unless_none).is_some();
            let is_kept = |key: &str| asks_app && ["path", "headers"].contains(&key);
            login.as_object_mut().into_iter().for_each(|it| it.retain(|key, _| is_kept(key)));
        }
        let headers = (self.login_headers != [NONE]).then_some(&self.login_headers);
        let details = [
            ("path", self.login_path.as_ref().map(|it| json!(it))),
            ("headers", (!self.login_headers.is_empty()).then(|| json!(headers))),
        ];
        for (key, value) in kinds.into_iter().chain(details) {
            value.into_iter().for_each(|value| set(&mut login, key, value));
        }
        // Marathon keeps the login of a rule without that key, and removes it for null.
        match login == json!({}) {
            true if names_kind => rule["login"] = Value::Null,
            true => {}
            false => rule["login"] = login,
        }
    }
}

fn unless_none(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|it| *it != NONE)
}
