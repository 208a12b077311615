//! URLs with users' text in them, and links.

use std::fmt::Display;

use maud::{Html, Output, ToHtml, html};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

#[derive(Debug, Clone)]
pub struct Link {
    text: String,
    url: String,
}

impl Link {
    /// `url` must be our own: see [`Link::foreign`].
    pub fn new(text: impl Display, url: impl Into<String>) -> Self {
        Self { text: text.to_string(), url: url.into() }
    }

    /// A link to the page at `path` of the object `id`.
    pub fn to(text: impl Display, path: &str, id: &str) -> Self {
        Self::new(text, url(path, &[("id", id)]))
    }

    /// A link whose URL a client chose. Schemes other than http and https could run scripts.
    pub fn foreign(text: impl Display, url: &str) -> Option<Self> {
        let scheme = url.split_once("://")?.0.to_ascii_lowercase();
        matches!(&*scheme, "http" | "https").then(|| Self::new(text, url))
    }

    pub fn as_button(&self) -> Html {
        html! { a.button href=(self.url) { (self.text) } }
    }
}

impl ToHtml for Link {
    fn append_html_to(&self, output: &mut Output) {
        output.push(html! { a href=(self.url) { (self.text) } });
    }
}

/// Adds a query to `path`. Slashes stay, so that ids of apps remain readable.
pub fn url(path: &str, query: &[(&str, &str)]) -> String {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish();
    format!("{path}?{}", query.replace("%2F", "/"))
}

pub fn path_segment(text: &str) -> String {
    const RESERVED: &percent_encoding::AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(text, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_carry_no_scripts_or_parameters_of_users() {
        for url in ["javascript:a()", "javascript://%0aa()//http://", "data:text/html,a", "//a", ""]
        {
            assert!(Link::foreign("a", url).is_none(), "{url}");
        }
        assert!(Link::foreign("a", "HTTPS://a").is_some());
        let link = Link::to("<b>", "/ui/app", "/a&b=\"#").to_html().into_string();
        assert_eq!(link, r#"<a href="/ui/app?id=/a%26b%3D%22%23">&lt;b&gt;</a>"#);
    }
}
