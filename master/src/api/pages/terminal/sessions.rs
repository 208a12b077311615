//! The open terminals of this process, and their owners.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, Weak};

use http::StatusCode;
use meros_master_term::request::Request;
use meros_master_term::respond::Rejection;
use meros_runtime::sync::lock;
use tokio::sync::watch;

use super::command::Command;
use super::screen::Size;

const TERMINALS_MAX: usize = 100;
const USER_TERMINALS_MAX: usize = 10;
/// With HTTP/1.1 a browser has six connections to a host. Keys and other pages need the rest.
const BROWSER_TERMINALS_MAX: usize = 3;

static OPEN: Mutex<Vec<Weak<Session>>> = Mutex::new(Vec::new());

/// Counts as open until it is dropped.
pub(super) struct Session {
    /// Random, because anonymous users have nothing else that tells them apart.
    pub(super) id: String,
    owner: Option<String>,
    /// The name that a browser gives itself if it has few connections.
    browser: Option<String>,
    pub(super) command: Command,
    pub(super) size: watch::Sender<Size>,
    /// Whether Ctrl-C was typed since the last frame.
    pub(super) is_interrupted: AtomicBool,
}

impl Session {
    pub(super) fn add(
        request: &Request,
        command: Command,
        size: Size,
    ) -> Result<Arc<Self>, Rejection> {
        let owner = request.caller.principal.clone();
        let browser = request.query.filled("browser").map(str::to_owned);
        let mut open = lock(&OPEN);
        open.retain(|it| it.strong_count() > 0);
        let own =
            Vec::from_iter(open.iter().filter_map(Weak::upgrade).filter(|it| it.owner == owner));
        let of_browser = own.iter().filter(|it| browser.is_some() && it.browser == browser).count();
        for (count, most, holder) in [
            (of_browser, BROWSER_TERMINALS_MAX, "Without HTTP/2 a browser"),
            (own.len(), USER_TERMINALS_MAX, "A user"),
            (open.len(), TERMINALS_MAX, "The cluster"),
        ] {
            if count >= most {
                let message =
                    format!("{holder} can have {most} terminals. End one, or use `meros exec`.");
                return Err(Rejection::new(StatusCode::TOO_MANY_REQUESTS, message));
            }
        }
        let (id, size) = (uuid::Uuid::new_v4().to_string(), watch::Sender::new(size));
        let session =
            Arc::new(Self { id, owner, browser, command, size, is_interrupted: false.into() });
        open.push(Arc::downgrade(&session));
        Ok(session)
    }

    /// The session that `request` names, if it is the caller's.
    pub(super) fn of(request: &Request) -> Result<Arc<Self>, Rejection> {
        let id = request.query.get("session").unwrap_or_default();
        let open = lock(&OPEN);
        let mut all = open.iter().filter_map(Weak::upgrade);
        all.find(|it| it.owner == request.caller.principal && it.id == id)
            .ok_or_else(|| Rejection::new(StatusCode::NOT_FOUND, "You have no such terminal."))
    }
}
