//! `/files/browse`, `/files/read`, `/files/download`, and the operator API's LIST_FILES and
//! READ_FILE. The master's log is the only file that they expose, if there is one.

use http::{HeaderName, HeaderValue, StatusCode};
use meros_access::{Guard, not_authorized};
use meros_master_term::jsonp::json;
use meros_master_term::request::{Request, is_read};
use meros_master_term::respond;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::v1::master::call::{ListFiles, ReadFile};
use meros_proto::v1::master::{Response as Answer, response};
use meros_runtime::files::requests::{FileQuery, followed_piece, listing, piece};
use meros_runtime::files::{Entry, Files, FilesError, growth, normal};
use meros_runtime::logging;
use meros_runtime::spawn::spawn_blocking;
use serde_json::Value;
use warp::Reply;
use warp::reply::Response;

use crate::paths::Route;

/// The log's virtual path.
const LOG: &str = "/master/log";

/// Handles the routes below `/files`.
pub(crate) async fn answer(guard: &Guard, route: Route, request: &Request) -> Response {
    match route {
        _ if !is_read(&request.method) => {
            respond::Rejection::method("GET", &request.method).into_response()
        }
        Route::FilesDebug => debug(guard, request),
        _ => show(guard, route, request).await,
    }
}

async fn show(guard: &Guard, route: Route, request: &Request) -> Response {
    let query = match FileQuery::of(&request.query) {
        Ok(query) => query,
        Err(refusal) => return respond::text(StatusCode::BAD_REQUEST, refusal),
    };
    let (caller, file) = (&request.caller, query.path.clone());
    let answered = match route {
        Route::FilesBrowse => {
            with_log(guard, caller, &file, move |files| files.browse(&query.path))
                .await
                .map(|entries| json(request, listing(&entries).to_string().into()))
        }
        Route::FilesRead => {
            let follows = request.query.flag("follow", false);
            if follows
                && let Some(offset @ 0..) = query.offset
                && let Ok(log) = with_log(guard, caller, &file, |files| files.download(LOG)).await
            {
                growth::wait(&log.file, offset.unsigned_abs()).await;
            }
            let piece = if follows { followed_piece } else { piece };
            let read = move |files: &Files| files.read(&query.path, query.offset, query.length);
            let read = with_log(guard, caller, &file, read).await;
            read.map(|chunk| json(request, piece(&chunk).to_string().into()))
        }
        _ => with_log(guard, caller, &file, move |files| files.download(&query.path)).await.map(
            |download| {
                let headers = download.headers();
                let response = warp::reply::stream(download.into_chunks()).into_response();
                headers.into_iter().fold(response, |response, (name, value)| {
                    let value =
                        HeaderValue::try_from(value).expect("a log's name and size are text");
                    respond::with_header(response, HeaderName::from_static(name), value)
                })
            },
        ),
    };
    answered.unwrap_or_else(|refusal| refusal)
}

/// Handles `/files/debug`, which maps virtual paths to paths on the host.
fn debug(guard: &Guard, request: &Request) -> Response {
    let endpoint = Object::Path(Route::FilesDebug.path());
    if !guard.permits(&request.caller, Action::GetEndpoint, endpoint) {
        return respond::text(
            StatusCode::FORBIDDEN,
            not_authorized("read this endpoint", Action::GetEndpoint),
        );
    }
    let log = logging::shown().file.iter();
    let log = log.map(|file| (LOG.to_owned(), file.display().to_string().into()));
    json(request, Value::Object(log.collect()).to_string().into())
}

pub(crate) async fn list(
    guard: &Guard,
    caller: &Caller,
    list: &ListFiles,
) -> Result<Answer, Response> {
    let path = list.path().to_owned();
    let entries = with_log(guard, caller, list.path(), move |files| files.browse(&path)).await?;
    let file_infos = entries.into_iter().map(Entry::into_proto).collect();
    Ok(Answer {
        r#type: Some(response::Type::ListFiles.into()),
        list_files: Some(response::ListFiles { file_infos }),
        ..Answer::default()
    })
}

pub(crate) async fn read(
    guard: &Guard,
    caller: &Caller,
    read: &ReadFile,
) -> Result<Answer, Response> {
    let (path, offset, length) = (read.path().to_owned(), read.offset(), read.length);
    let work = move |files: &Files| files.read_file(&path, offset, length);
    let (size, data) = with_log(guard, caller, read.path(), work).await?;
    Ok(Answer {
        r#type: Some(response::Type::ReadFile.into()),
        read_file: Some(response::ReadFile { size: Some(size), data: Some(data) }),
        ..Answer::default()
    })
}

/// Runs `work` on a blocking thread if `path` is the log and the caller may read it.
async fn with_log<T: Send + 'static>(
    guard: &Guard,
    caller: &Caller,
    path: &str,
    work: impl FnOnce(&Files) -> Result<T, FilesError> + Send + 'static,
) -> Result<T, Response> {
    let log = logging::shown().file.clone().filter(|_| normal(path) == LOG);
    let log = log.ok_or_else(|| respond::empty(StatusCode::NOT_FOUND))?;
    if !guard.permits(caller, Action::AccessLog, Object::Any) {
        return Err(respond::text(
            StatusCode::FORBIDDEN,
            not_authorized("read the log", Action::AccessLog),
        ));
    }
    let done = spawn_blocking(move || work(&Files::of_file(LOG, log))).await;
    let done = done.map_err(|_| respond::empty(StatusCode::INTERNAL_SERVER_ERROR))?;
    done.map_err(|error| match error.answer() {
        (status, text) if text.is_empty() => respond::empty(status),
        (status, text) => respond::text(status, text),
    })
}
