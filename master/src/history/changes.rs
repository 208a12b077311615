//! Records the requests that change something. As in the audit log, their bodies are left out.

use std::sync::Arc;

use meros_access::audit::{Change, Observer};
use meros_api::history::Event;
use meros_master_term::directory::{BATCH, MARATHON};
use meros_objects::kinds::namespace::{of_name, of_principal};
use meros_objects::{DEFAULT_NAMESPACE, Table};
use meros_runtime::clock::Clock;
use meros_runtime::http::{Query, percent_decoded};

use super::Recorder;
use super::rows::Series;
use crate::front::{Destination, Target};

/// Requests below these use POST, but only read or concern a single container.
const NO_CHANGES: [&str; 3] = ["/v2/preview", "/agent/", "/ui/"];

/// Marks the response that a standby has from the leader, which records the request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Forwarded;

pub(crate) fn observer(recorder: Arc<Recorder>) -> Observer {
    Box::new(move |change| {
        let Change { principal, method, uri, call, created, status } = change;
        let subject = subject(uri, created);
        let message = match status {
            _ if !is_change(&subject) => return,
            Some(200..300) => String::new(),
            Some(300..500) => return,
            Some(status) => format!("it may have had no effect: the answer was {status}"),
            None => "it may have had no effect: the client didn't wait".to_owned(),
        };
        let named = recorder.objects.read(|it| namespace_in(&subject, &it.table));
        recorder.add(
            Series::Changes,
            principal.and_then(of_principal).map(str::to_owned).or(named),
            || Event {
                time: Clock::start().now().wall.to_string(),
                kind: "change".to_owned(),
                subject,
                event: call.unwrap_or(method).to_ascii_lowercase(),
                message,
                principal: principal.map(str::to_owned),
                namespace: None,
            },
        );
    })
}

fn is_change(subject: &str) -> bool {
    let path = subject.split('?').next().unwrap_or_default();
    path.ends_with(meros_api::upgrades::PATH) || !NO_CHANGES.iter().any(|it| path.starts_with(it))
}

/// The shortest path of what a request has changed or `created`.
fn subject(uri: &str, created: Option<&str>) -> String {
    let is_ours = |it: &Target| matches!(&it.destination, Destination::Framework(name) if [MARATHON, BATCH].contains(&&**name));
    let uri = Target::of(uri).filter(is_ours).map_or_else(|| uri.to_owned(), |it| it.path);
    let path = uri.split('?').next().unwrap_or_default().trim_end_matches('/');
    percent_decoded(&match created {
        // Marathon names only an app's id.
        Some(id) if path == "/v2/apps" => format!("{path}{id}"),
        Some(created) if created.starts_with(path) && !uri.contains('?') => created.to_owned(),
        _ => uri,
    })
}

/// The namespace of the app, job or object at `uri`.
fn namespace_in(uri: &str, table: &Table) -> Option<String> {
    let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
    let query = Query::parse(query);
    let name = match Vec::from_iter(path.split('/').filter(|it| !it.is_empty()))[..] {
        ["v2", "apps" | "pods" | "groups", first, ..] => first,
        ["v1", "batch", "jobs", id, ..] => of_name(id),
        ["objects", ..] => query.filled("namespace")?,
        _ => return None,
    };
    Some(table.namespace_of_role(name)).filter(|it| *it != DEFAULT_NAMESPACE).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_has_one_name_by_any_way() {
        for (uri, created, expected) in [
            ("/service/marathon/v2/apps?force=false", Some("/shop/web"), "/v2/apps/shop/web"),
            ("/v2/pods/", Some("/v2/pods/shop/pod"), "/v2/pods/shop/pod"),
            ("/service/batch/v1/batch/jobs/shop%2Ea", None, "/v1/batch/jobs/shop.a"),
            ("/service/other/v2/apps/a", None, "/service/other/v2/apps/a"),
            ("/objects/secrets/a?namespace=shop", None, "/objects/secrets/a?namespace=shop"),
            ("/agent/S1/api/v1", None, "/agent/S1/api/v1"),
        ] {
            assert_eq!(subject(uri, created), expected);
        }
    }
}
