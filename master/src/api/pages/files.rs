//! The files of a task's sandbox: a page for each folder and file, and downloads.
//!
//! Invariant: a file's content is escaped text in a page, or an attachment without a media type of its own.

use std::cmp::Reverse;
use std::time::Instant;

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use maud::{Html, html};
use meros_master_term::low_priority::run_at_low_priority;
use meros_master_term::respond::Rejection;
use meros_plugin_api::authz::Action;
use meros_proto::time::Timestamp;
use meros_runtime::client::role;
use meros_runtime::files::normal;
use meros_runtime::http::Query;
use meros_web::{Link, Search, Table, cells, path_segment, show, url};
use serde::Deserialize;
use tokio::sync::{Semaphore, SemaphorePermit};
use warp::reply::{Reply as _, Response};

use super::context::{Context, busy};
use super::sandbox::{Failure, Sandbox};
use super::{site, tasks};

const PAGE: &str = "/ui/task/files";
const PART_BYTES: u64 = 64 << 10;
/// About 100,000 entries. An agent lists a folder only as a whole.
const LISTING_BYTES_MAX: usize = 32 << 20;
/// Each link of the breadcrumbs has a whole path.
const BREADCRUMBS_MAX: usize = 32;

/// The listings that are in memory at once.
static LISTINGS: Semaphore = Semaphore::const_new(4);

/// A folder or file of a task.
struct Place {
    query: Query,
    /// Within the sandbox, without `..` and without a slash at either end.
    path: String,
}

enum Content {
    Folder { listing: Bytes, _permit: Option<SemaphorePermit<'static>> },
    File(Part),
}

#[derive(Default)]
struct Part {
    text: String,
    start: u64,
    end: u64,
    file_size: u64,
}

/// Of the agent's `/files/browse`.
#[derive(Deserialize)]
struct Entry {
    path: String,
    mode: String,
    uid: String,
    size: u64,
    mtime: i64,
}

pub(super) async fn show(cx: Context) -> Result<Response, Rejection> {
    let (began, site) = (Instant::now(), site(&cx));
    let Some(found) = cx.task() else {
        return Ok(site.respond(&tasks::missing(), began.elapsed()).map(Into::into));
    };
    let place = Place::of(&cx);
    let page = tasks::frame(&cx, found, "Files").without_updates().script("files.js");
    let sandbox = Sandbox::of(&cx, Some(found), Action::AccessSandbox);
    drop(cx);
    let content = async { place.read(&sandbox?).await }.await;
    let rendered = run_at_low_priority(move || {
        let page = page.with(place.toolbar(matches!(content, Ok(Content::File(_)))));
        let page = match &content {
            Ok(Content::Folder { listing, .. }) => match serde_json::from_slice(listing) {
                Ok(entries) => page.with(place.folder(entries)),
                Err(_) => page.failed(StatusCode::BAD_GATEWAY, "The agent's list is unreadable."),
            },
            Ok(Content::File(part)) => page.with(place.file(part)),
            Err(failure) => {
                let (status, message) = explain(failure);
                page.failed(status, message)
            }
        };
        site.respond(&page, began.elapsed())
    });
    Ok(rendered.await.ok_or_else(busy)?.map(Into::into))
}

pub(super) async fn download(cx: Context) -> Result<Response, Rejection> {
    let (sandbox, place) = (Sandbox::of(&cx, cx.task(), Action::AccessSandbox)?, Place::of(&cx));
    drop(cx);
    let answer = sandbox.open(&sandbox.url("download", &place.path)).await;
    let (head, body) = answer
        .map_err(|failure| {
            let (status, message) = explain(&failure);
            Rejection::new(status, message)
        })?
        .into_parts();
    let mut response = warp::reply::stream(role::pieces(body)).into_response();
    let (headers, fixed) = (response.headers_mut(), HeaderValue::from_static);
    let named = format!("attachment; filename*=UTF-8''{}", path_segment(name(&place.path)));
    headers.insert(header::CONTENT_DISPOSITION, named.try_into().expect("it is percent-encoded"));
    headers.insert(header::CONTENT_TYPE, fixed("application/octet-stream"));
    headers.insert(header::CONTENT_SECURITY_POLICY, fixed("sandbox"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, fixed("nosniff"));
    headers.insert(header::CACHE_CONTROL, fixed("no-store"));
    headers.extend(
        head.headers.get(header::CONTENT_LENGTH).map(|it| (header::CONTENT_LENGTH, it.clone())),
    );
    Ok(response)
}

fn explain(failure: &Failure) -> (StatusCode, &str) {
    match failure.of_agent {
        Some(status @ StatusCode::NOT_FOUND) => (
            status,
            "There is no such file or folder. A sandbox exists from its task's start until some time after its end.",
        ),
        Some(status @ StatusCode::BAD_REQUEST) => (status, "This isn't a regular file."),
        Some(StatusCode::PAYLOAD_TOO_LARGE) => (
            failure.status,
            "This folder has too many entries to list. Add a file's name to this page's address, or use the terminal.",
        ),
        _ => (failure.status, &failure.message),
    }
}

impl Place {
    fn of(cx: &Context) -> Self {
        let query = Query::parse(&cx.request.raw_query);
        let path = normal(query.get("path").unwrap_or_default().trim_start_matches('/'));
        Self { query, path }
    }

    async fn read(&self, sandbox: &Sandbox) -> Result<Content, Failure> {
        let read = sandbox.url("read", &self.path);
        let file_size = match sandbox.get(&read).await {
            Err(failure) if failure.of_agent == Some(StatusCode::BAD_REQUEST) => {
                let _permit = LISTINGS.acquire().await.ok();
                let listing =
                    sandbox.read(&sandbox.url("browse", &self.path), LISTING_BYTES_MAX).await?;
                return Ok(Content::Folder { listing, _permit });
            }
            answer => answer?["offset"].as_u64().unwrap_or(0),
        };
        if file_size == 0 {
            return Ok(Content::File(Part::default()));
        }
        let wanted = self.query.get("offset").and_then(|it| it.parse().ok()).unwrap_or(0);
        let mut start =
            if wanted < file_size { wanted } else { file_size.saturating_sub(PART_BYTES) };
        // With `follow` the agent says where the next part begins.
        let from = |start: u64| format!("{read}&offset={start}&length={PART_BYTES}&follow=true");
        let mut piece = sandbox.get(&from(start)).await?;
        // The offset may be within a character.
        let first = piece["data"].as_str().unwrap_or_default().chars().take(3);
        let cut = first.take_while(|it| *it == char::REPLACEMENT_CHARACTER).count() as u64;
        if start > 0 && (1..file_size - start).contains(&cut) {
            start += cut;
            piece = sandbox.get(&from(start)).await?;
        }
        let text = piece["data"].as_str().unwrap_or_default().to_owned();
        let end = piece["next"].as_u64().unwrap_or(start.saturating_add(text.len() as u64));
        Ok(Content::File(Part { text, start, end, file_size: file_size.max(end) }))
    }

    fn url(&self, route: &str, path: &str) -> String {
        let task = ["id", "framework"].map(|name| (name, self.query.get(name).unwrap_or_default()));
        url(route, &[task[0], task[1], ("path", path)])
    }

    fn link(&self, path: &str) -> Link {
        Link::new(label(path), self.url(PAGE, path))
    }

    fn toolbar(&self, is_file: bool) -> Html {
        let path = &self.path;
        let above =
            Vec::from_iter(path.rmatch_indices('/').take(BREADCRUMBS_MAX).map(|it| &path[..it.0]));
        html! {
            div.toolbar {
                nav.path aria-label="Path" {
                    @if !path.is_empty() { (self.link("")) " / " }
                    @for folder in above.iter().rev() { (self.link(folder)) " / " }
                    b aria-current="page" { (label(path)) }
                }
                @if is_file {
                    button #download type="button" data-url=(self.url("/ui/task/download", path))
                        data-name=(name(path)) { "Download" }
                }
            }
            div #problem role="alert" {}
        }
    }

    fn folder(&self, mut entries: Vec<Entry>) -> Html {
        let search = Search::of(&self.query);
        entries.retain(|it| search.matches("", &[name(&it.path)]));
        // The agent has sorted them by name.
        match self.query.get("order") {
            Some("size") => entries.sort_by_key(|it| (it.mode.starts_with('d'), Reverse(it.size))),
            Some("time") => entries.sort_by_key(|it| Reverse(it.mtime)),
            _ => entries.sort_by_key(|it| !it.mode.starts_with('d')),
        }
        let table =
            Table::new(&self.query, "Files", &["Name", "Size", "Modified", "Mode", "Owner"]);
        let table = table.without_heading().searchable(&[]).ordered_by(&["name", "size", "time"]);
        table.or("This folder is empty.").rows(entries, |entry| {
            let path = format!("{}/{}", self.path, name(&entry.path));
            let link = self.link(path.trim_start_matches('/'));
            let millis = u64::try_from(entry.mtime).unwrap_or(0).saturating_mul(1_000);
            cells![
                match entry.mode.chars().next() {
                    Some('d') => html! { span.entry.folder { (link) "/" } },
                    Some('-') => html! { span.entry { (link) } },
                    _ => html! { span.entry { (label(&path)) } },
                },
                show::list(entry.mode.starts_with('-').then(|| show::bytes(entry.size))),
                show::time(Timestamp::from_millis(millis)),
                show::code(&entry.mode),
                entry.uid,
            ]
        })
    }

    fn file(&self, part: &Part) -> Html {
        let Part { start, end, file_size, .. } = *part;
        let button = |text, offset: u64| {
            Link::new(text, format!("{}&offset={offset}", self.url(PAGE, &self.path))).as_button()
        };
        let is_whole = start == 0 && end == file_size;
        html! {
            @if file_size == 0 {
                p.empty { "This file is empty." }
            } @else if is_binary(&part.text) {
                p.empty { "This is binary data. Download the file to open it." }
            } @else {
                // HTML drops a line break right after the tag.
                pre #content role="group" aria-label="Content" tabindex="0" { "\n" (part.text) }
            }
            nav.pager aria-label="Parts of the file" {
                @if !is_whole {
                    "Bytes " (show::number(start as f64 + 1.0)) " to " (show::number(end as f64)) " of "
                }
                (show::bytes(file_size))
                @if start > 0 { (button("First", 0)) (button("Previous", start.saturating_sub(PART_BYTES))) }
                @if end < file_size { (button("Next", end)) (button("Last", u64::MAX)) }
            }
        }
    }
}

fn name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// The name, with escapes for what is invisible or would reorder the text around it.
fn label(path: &str) -> String {
    let visible = |it: char| match it {
        '\u{200b}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
            it.escape_default().to_string()
        }
        _ if it.is_control() => it.escape_default().to_string(),
        _ => it.to_string(),
    };
    match name(path) {
        "" => "Sandbox".to_owned(),
        name if name.trim() != name => format!("{name:?}"),
        name => name.chars().map(visible).collect(),
    }
}

/// Text in another encoding than UTF-8 has some invalid bytes too.
fn is_binary(text: &str) -> bool {
    text.contains('\0')
        || text.matches(char::REPLACEMENT_CHARACTER).count() * 3 > text.chars().count()
}
