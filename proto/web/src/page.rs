//! A page, and the layout and headers around it.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use http::header::{self, HeaderValue};
use http::{Response, StatusCode};
use maud::{DOCTYPE, Html, ToHtml, html};
use meros_proto::versions::MEROS_VERSION;

use crate::changes::Changes;
use crate::link::Link;
use crate::scope::Scope;
use crate::show;

/// No inline scripts or styles, nothing from other hosts, no frames.
const POLICY: &str = "default-src 'self'; object-src 'none'; base-uri 'none'; form-action 'self'; \
                      frame-ancestors 'none'";

#[derive(Default)]
#[must_use]
pub struct Page {
    status: StatusCode,
    title: String,
    /// The entry of the navigation that it belongs to.
    section: &'static str,
    /// Pages between the section and this one.
    parents: Vec<Link>,
    state: Html,
    buttons: Vec<Html>,
    parts: Vec<Html>,
    script: Option<&'static str>,
    /// Another stream of changes than its site's. Empty for none.
    changes: Option<&'static str>,
}

impl Page {
    /// The page that an entry of the navigation leads to.
    pub fn section(name: &'static str) -> Self {
        Self::within(name, name)
    }

    pub fn within(section: &'static str, title: impl Display) -> Self {
        Self { section, title: title.to_string(), ..Self::default() }
    }

    pub fn error(status: StatusCode, message: impl Display) -> Self {
        Self::within("", status.canonical_reason().unwrap_or("Error")).failed(status, message)
    }

    /// Appends why the rest of the page is missing.
    pub fn failed(self, status: StatusCode, message: impl Display) -> Self {
        Self { status, ..self.with(html! { p.empty { (message.to_string()) } }) }
    }

    /// The same for what doesn't exist and what the user may not see.
    pub fn missing(kind: &str) -> Self {
        Self::error(
            StatusCode::NOT_FOUND,
            format!("This {kind} doesn't exist, or you may not see it."),
        )
    }

    pub fn below(mut self, parents: impl IntoIterator<Item = Link>) -> Self {
        self.parents.extend(parents);
        self
    }

    pub fn state(self, state: &str) -> Self {
        Self { state: show::state(state), ..self }
    }

    /// Adds a control next to the title, if it applies and the user may use it.
    pub fn button(mut self, is_shown: bool, button: impl ToHtml) -> Self {
        self.buttons.extend(is_shown.then(|| button.to_html()));
        self
    }

    /// Appends content, which may be empty.
    pub fn with(mut self, part: impl ToHtml) -> Self {
        self.parts.push(part.to_html());
        self
    }

    pub fn follows(self, changes: &'static str) -> Self {
        Self { changes: Some(changes), ..self }
    }

    /// For content that the role's changes say nothing about. It saves the browser a connection.
    pub fn without_updates(self) -> Self {
        self.follows("")
    }

    pub fn script(self, asset: &'static str) -> Self {
        Self { script: Some(asset), ..self }
    }
}

pub enum User {
    /// The role doesn't authenticate.
    Anonymous,
    /// May read, but has to sign in for changes.
    SignedOut,
    SignedIn(String),
}

/// An entry of the menu. It leads to its first section, whose tabs lead to the others.
pub struct Entry {
    pub(crate) name: &'static str,
    /// Names and paths.
    pub(crate) sections: Vec<(&'static str, &'static str)>,
}

impl Entry {
    fn has(&self, page: &Page) -> bool {
        self.sections.iter().any(|it| it.0 == page.section)
    }
}

/// The pages of one role or of the whole cluster, for one user.
pub struct Site {
    pub name: String,
    pub entries: Vec<Entry>,
    pub scope: Scope,
    pub has_search: bool,
    pub has_sessions: bool,
    /// The path of its stream of changes.
    pub changes: String,
    /// The sites of other roles.
    pub neighbours: Vec<Link>,
    pub user: User,
    /// Shown above every page.
    pub warning: Option<&'static str>,
}

impl Site {
    pub fn new(name: String, sections: &[(&'static str, &'static str)], user: User) -> Self {
        Self {
            name,
            entries: sections.iter().map(|&it| Entry { name: it.0, sections: vec![it] }).collect(),
            scope: Scope::default(),
            has_search: false,
            has_sessions: false,
            changes: Changes::PATH.to_owned(),
            neighbours: Vec::new(),
            user,
            warning: None,
        }
    }

    /// `cost` is the time that the page took. The browser updates expensive pages less often.
    pub fn respond(&self, page: &Page, cost: Duration) -> Response<Bytes> {
        let title = format!("{} · {} · Meros", page.title, self.name);
        let scripts =
            Vec::from_iter(["live.js", "buttons.js", "menu.js"].into_iter().chain(page.script));
        let body = html! {
            body data-changes=(page.changes.unwrap_or(&self.changes)) {
                (self.sidebar(page))
                main #main tabindex="-1" {
                    (self.heading(page))
                    div { @if let Some(text) = self.warning { p.notice.bad { (text) } } }
                    // Empty parts keep their place, so that updates find the others.
                    @for part in &page.parts { div { (part) } }
                }
                p #toast role="status" {}
            }
        };
        let mut response = document(&title, &scripts, &body);
        *response.status_mut() = page.status;
        let timing = format!("render;dur={:.1}", cost.as_secs_f64() * 1e3);
        response.headers_mut().insert("server-timing", timing.try_into().expect("it is ASCII"));
        response
    }

    fn sidebar(&self, page: &Page) -> Html {
        html! {
            header {
                a.skip href="#main" { "Skip to content" }
                a.brand href="/ui" {
                    img src="/ui/assets/icon.svg" alt="" width="28" height="28";
                    span { b { "Meros" } small { (self.name) } }
                }
                button #menu type="button" aria-expanded="false" aria-controls="sections" { "Menu" }
                @if self.has_search {
                    form #find action="/ui/search" role="search" aria-label="Cluster" {
                        input type="search" name="q" aria-label="Find in the cluster" placeholder="Search";
                    }
                }
                (self.scope)
                nav #sections aria-label="Main" {
                    @for entry in &self.entries {
                        a href=(entry.sections[0].1) aria-current=[entry.has(page).then_some("page")] { (entry.name) }
                    }
                    div.neighbours { @for link in &self.neighbours { (link) } }
                }
                div.session {
                    span #connection role="status" {}
                    @match &self.user {
                        User::Anonymous => {}
                        User::SignedOut => { a href="/sign-in" { "Sign in" } }
                        User::SignedIn(name) => { span { "Signed in as " (name) } }
                    }
                    @if self.has_sessions { button #sign-out type="button" { "Sign out" } }
                    small { "Version " (MEROS_VERSION) }
                }
            }
        }
    }

    fn heading(&self, page: &Page) -> Html {
        let entry = self.entries.iter().find(|it| it.has(page));
        let sections = entry.map_or(&[][..], |it| &it.sections);
        let section = sections.iter().find(|it| it.0 == page.section && it.0 != page.title);
        html! {
            div.heading {
                @if section.is_none() && sections.len() > 1 {
                    nav.tabs aria-label="Related pages" {
                        @for (name, path) in sections {
                            a href=(path) aria-current=[(*name == page.section).then_some("page")] { (name) }
                        }
                    }
                }
                @if let Some((name, path)) = section {
                    nav aria-label="Breadcrumb" {
                        a href=(path) { (name) }
                        @for parent in &page.parents { " › " (parent) }
                    }
                }
                h1 { (page.title) }
                (page.state)
                div.buttons { @for button in &page.buttons { (button) } }
            }
        }
    }
}

/// What a navigation gets where browsers have sessions: see `assets/session.js`. It tells nothing of the cluster.
pub fn sign_in_page() -> Response<Bytes> {
    let body = html! {
        body {
            main.sign-in {
                // Without its script it must not put the credential into a URL.
                form #sign-in method="post" hidden {
                    img src="/ui/assets/icon.svg" alt="" width="40" height="40";
                    h1 { "Sign in to Meros" }
                    div #providers {}
                    label {
                        "Token or password"
                        input #secret name="secret" type="password" autocomplete="current-password" required;
                    }
                    label {
                        "User, only with a password"
                        input name="user" autocomplete="username" autocapitalize="off";
                    }
                    button #submit .primary { "Sign in" }
                    p.dim { "An administrator makes tokens with " code { "meros token create" } "." }
                }
                div #problem role="alert" {}
                noscript { p.empty { "These pages need JavaScript." } }
            }
        }
    };
    document("Meros", &["session.js"], &body)
}

fn document(title: &str, scripts: &[&str], body: &Html) -> Response<Bytes> {
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) }
                link rel="icon" href="/ui/assets/icon.svg";
                link rel="stylesheet" href="/ui/assets/style.css";
                @for script in scripts { script type="module" src={ "/ui/assets/" (script) } {} }
            }
            (body)
        }
    };
    Response::builder()
        .header(header::CONTENT_TYPE, "text/html; charset=utf-8")
        .header(header::CONTENT_SECURITY_POLICY, POLICY)
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
        .header(header::REFERRER_POLICY, "same-origin")
        .header(header::CACHE_CONTROL, "no-store")
        .body(document.into_string().into())
        .expect("the headers are constants")
}

/// `path` leads nowhere unless it can be a header.
pub fn redirect(path: &str) -> Response<Bytes> {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::FOUND;
    response
        .headers_mut()
        .extend(HeaderValue::from_str(path).ok().map(|it| (header::LOCATION, it)));
    response
}
