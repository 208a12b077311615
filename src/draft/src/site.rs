//! The settings of a rule with which a gateway acts in an app's place: its login, redirects, headers and pages.

use meros_api::workload::{Login, Rule};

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
    pub fn set_in(&self, rule: &mut Rule) {
        self.set_login(rule);
        for (field, value) in [
            (&mut rule.redirect_to, &self.redirect),
            (&mut rule.maintenance_page, &self.maintenance_page),
            (&mut rule.error_page, &self.error_page),
        ] {
            value.iter().for_each(|text| field.set_or_unset(unless_none(text)));
        }
        for (field, value) in
            [(&mut rule.compress, self.compress), (&mut rule.maintenance, self.maintenance)]
        {
            value.into_iter().for_each(|is_on| field.set_or_unset(is_on.then_some(true)));
        }
        for (all, changes) in [
            (&mut rule.request_headers, &self.request_headers),
            (&mut rule.response_headers, &self.response_headers),
        ] {
            for (name, value) in changes {
                all.retain(|known, _| !known.eq_ignore_ascii_case(name));
                all.put(name, value.as_deref());
            }
            if all.is_empty() {
                all.unset();
            }
        }
    }

    fn set_login(&self, rule: &mut Rule) {
        let users = Vec::from_iter(self.login.iter().map(|it| it.trim().to_owned()));
        let mut login = Login::clone(&rule.login);
        // Several kinds at once stay together, and are refused with the rule.
        let names_kind = !users.is_empty() || self.passwords.is_some() || self.login_app.is_some();
        if names_kind {
            let earlier = std::mem::take(&mut login);
            login.users.set_if_some((!users.is_empty() && users != [NONE]).then_some(users));
            login.secret.set_if_some(self.passwords.as_deref().and_then(unless_none));
            login.app.set_if_some(self.login_app.as_deref().and_then(unless_none));
            // Asked at `/`, a login app may well admit everybody.
            if login.app.is_given() {
                (login.path, login.headers) = (earlier.path, earlier.headers);
            }
        }
        login.path.set_if_some(self.login_path.clone());
        if !self.login_headers.is_empty() {
            login
                .headers
                .set_or_unset((self.login_headers != [NONE]).then_some(&*self.login_headers));
        }
        // Marathon keeps the login of a rule without that key, and removes it for null.
        if login != Login::default() {
            rule.login.set(login);
        } else if names_kind {
            rule.login.set_null();
        }
    }
}

fn unless_none(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|it| *it != NONE)
}
