//! The namespace that a user has chosen for all pages. It narrows lists and fills in forms, and grants nothing.

use http::HeaderMap;
use http::header::COOKIE;
use maud::{Output, ToHtml, html};

/// Set by `assets/menu.js`.
const CHOICE_COOKIE: &str = "meros-namespace=";
/// They travel in a header.
const OFFERED_NAMESPACES_MAX: usize = 100;
const DEFAULT: &str = "default";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Scope {
    /// `None` stands for all.
    pub(crate) chosen: Option<String>,
    pub(crate) offered: Vec<String>,
}

impl Scope {
    /// A user who has only one namespace needn't choose it.
    pub fn of(headers: &HeaderMap, mut visible: Vec<String>) -> Self {
        let cookies = headers.get_all(COOKIE).iter().filter_map(|it| it.to_str().ok());
        let mut cookies = cookies.flat_map(|it| it.split(';'));
        let wanted = cookies.find_map(|it| it.trim().strip_prefix(CHOICE_COOKIE));
        let chosen = match &visible[..] {
            [only] => Some(only.clone()).filter(|it| it != DEFAULT),
            all => all.iter().find(|it| Some(it.as_str()) == wanted).cloned(),
        };
        visible.truncate(OFFERED_NAMESPACES_MAX);
        Self { chosen, offered: visible }
    }

    /// Where new things are created.
    pub fn namespace(&self) -> &str {
        self.chosen.as_deref().unwrap_or(DEFAULT)
    }

    /// Those that a dialog has to offer, since none is chosen.
    pub fn open_choices(&self) -> &[String] {
        if self.chosen.is_none() && self.offered.len() > 1 { &self.offered } else { &[] }
    }

    /// The chosen one, if ids of apps and jobs begin with it.
    pub fn prefix(&self) -> Option<&str> {
        self.chosen.as_deref().filter(|it| *it != DEFAULT)
    }

    /// What belongs to the whole cluster has no namespace, and is always included.
    pub fn includes(&self, namespace: &str) -> bool {
        namespace.is_empty() || self.chosen.as_ref().is_none_or(|it| it == namespace)
    }

    /// Takes the id of an app, such as `/shop/web`, or of a job, such as `shop.report`.
    pub fn includes_id(&self, id: &str) -> bool {
        let first = match id.strip_prefix('/') {
            Some(path) => path.split('/').next().unwrap_or_default(),
            None => id.split_once('.').unwrap_or_default().0,
        };
        let is_known = self.chosen.iter().chain(&self.offered).any(|it| it == first);
        self.includes(if is_known { first } else { DEFAULT })
    }
}

impl ToHtml for Scope {
    fn append_html_to(&self, output: &mut Output) {
        output.push(html! {
            @if self.offered.len() > 1 {
                select #namespace aria-label="Namespace" {
                    option value="" { "All namespaces" }
                    @for name in &self.offered {
                        option selected[self.chosen.as_ref() == Some(name)] { (name) }
                    }
                }
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_choice_counts_if_the_user_sees_that_namespace() {
        let ids = ["/shop/web", "/web", "/shopping/web", "shop.report", "shop"];
        for (wanted, visible, included) in [
            ("shop", "default shop", [true, false, false, true, false]),
            ("default", "default shop", [false, true, true, false, true]),
            ("removed", "default shop", [true; 5]),
            ("other", "shop", [true, false, false, true, false]),
        ] {
            let cookie = format!("a=b; {CHOICE_COOKIE}{wanted}").parse().unwrap();
            let visible = visible.split(' ').map(str::to_owned).collect();
            let scope = Scope::of(&HeaderMap::from_iter([(COOKIE, cookie)]), visible);
            assert_eq!(ids.map(|id| scope.includes_id(id)), included, "{wanted}");
        }
    }
}
