//! What the web pages of all roles share.
//!
//! A role renders a [`Page`] from its own state, and its [`Site`] adds the navigation. An open page
//! listens to the role's [`Changes`] and then fetches itself again.
//!
//! At a master's address all roles' pages have one [`Menu`]: see [`front`].
//!
//! Pages only read. A [`Button`] or an [`Editor`] calls the role's public API from the browser, so
//! validation, authorization and the audit log are those of any other client.
//!
//! `/ui/changes` says that something changed, without saying what; the browser then fetches its page again and
//! applies the difference. `--watch` uses the same stream. An app's state is derived once
//! (`marathon/src/api/status.rs`), for the pages and for `/v2/statuses`, which the command line reads. Scripts and
//! styles are in `proto/web/assets`, and need no build step.
//!
//! Parts that only the master knows, such as output, are added by a script.
//!
//! Invariant: users' text reaches HTML only through `maud`, which escapes it.

#![allow(missing_docs, reason = "an internal crate")]

mod menu;
mod page;
mod scope;

mod button;
pub mod chart;
pub mod diff;
mod editor;
pub mod front;
pub mod graph;
mod link;
pub mod show;
mod table;

mod assets;
mod changes;

pub use assets::asset;
pub use button::{Button, Field};
pub use changes::Changes;
pub use editor::Editor;
pub use link::{Link, path_segment, url};
pub use menu::Menu;
pub use page::{Page, Site, User, redirect, sign_in_page};
pub use scope::Scope;
pub use table::{Search, Table};
