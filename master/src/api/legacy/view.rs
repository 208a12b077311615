//! The views of the whole cluster, their parameters, and how they are rendered.

use std::sync::atomic::Ordering;

use meros_master_core::Snapshot;
use meros_master_term::identity::Identity;
use meros_master_term::respond::Rendered;
use meros_master_term::viewer::Viewer;
use meros_proto::wire::Encoding;
use meros_runtime::http::Query;
use serde::Serialize;

use crate::api::legacy::{agents, frameworks, metrics, roles, state, summary, task_page};
use crate::api::reads::Read;
use crate::api::views::{ViewRequest, ViewSource};
use crate::api::{operator, reads};

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum View {
    State,
    StateSummary,
    /// `/slaves`, all or one.
    Slaves {
        only: Option<String>,
        /// Whether to list those that are active, and have no trouble.
        has_usable: bool,
        /// Whether to list only those with a Docker daemon.
        needs_docker: bool,
    },
    /// `/frameworks`, all or one.
    Frameworks {
        only: Option<String>,
        has_tasks: bool,
    },
    Tasks(task_page::Page),
    Roles,
    Weights,
    Quota,
    MetricsSnapshot,
    /// For Prometheus.
    Metrics,
    /// A read call of the operator API.
    Operator(Read, Encoding),
}

impl View {
    pub(crate) fn slaves(query: &Query) -> Self {
        let only = query.filled("slave_id").map(str::to_owned);
        Self::Slaves {
            only,
            has_usable: query.get("usable") != Some("false"),
            needs_docker: query.flag("docker", false),
        }
    }

    pub(crate) fn frameworks(query: &Query) -> Self {
        let only = query.filled("framework_id").map(str::to_owned);
        Self::Frameworks { only, has_tasks: query.get("tasks") != Some("false") }
    }

    pub(crate) fn tasks(query: &Query) -> Self {
        Self::Tasks(task_page::Page::from_query(query))
    }

    /// Whether its snapshot must have the frameworks' tasks.
    pub(crate) fn needs_tasks(&self) -> bool {
        !matches!(self, Self::Slaves { .. } | Self::Frameworks { has_tasks: false, .. })
    }
}

/// Renders a view. May take long, so it must not run on a thread of the async runtime.
pub(crate) fn render(source: &ViewSource, snapshot: &Snapshot, wanted: &ViewRequest) -> Rendered {
    let viewer = &Viewer::new(&wanted.viewer, &source.guard);
    let identity = &*source.identity;
    let numbers = || metrics::numbers(snapshot, source);
    let text = match &wanted.view {
        View::State => {
            // Allocates about the last size, since a growing buffer would be copied repeatedly.
            let last = source.state_bytes.load(Ordering::Relaxed);
            let text = json_into(
                Vec::with_capacity(last + last / 16),
                &state::State::new(identity, snapshot, viewer),
            );
            source.state_bytes.store(text.len(), Ordering::Relaxed);
            text
        }
        View::StateSummary => json(&summary::Summary::new(identity, snapshot, viewer)),
        View::Slaves { only, has_usable, needs_docker } => json(
            &agents::Slaves::new(snapshot, viewer, only.as_deref(), *has_usable)
                .with_docker_if(*needs_docker),
        ),
        View::Frameworks { only, has_tasks } => {
            json(&frameworks::Frameworks::new(snapshot, viewer, only.as_deref(), *has_tasks))
        }
        View::Tasks(page) => json(&task_page::Tasks::new(snapshot, viewer, page)),
        View::Roles => json(&roles::Roles::new(snapshot, viewer)),
        View::Weights => json(&roles::weights(snapshot, viewer)),
        View::Quota => json(&reads::quota::status(snapshot, viewer)),
        View::MetricsSnapshot => json(&numbers()),
        View::Metrics => {
            let text = metrics::prometheus(&numbers()).into_bytes();
            return Rendered::new(meros_runtime::metrics::MEDIA_TYPE, text, wanted.gzip);
        }
        View::Operator(read, encoding) => {
            let answer = reads::answer(*read, snapshot, viewer, || numbers().into_iter().collect());
            return operator::encoded(&answer, *encoding, wanted.gzip);
        }
    };
    Rendered::json(text, wanted.gzip)
}

/// The body of `/system/stats.json`.
pub(crate) fn system_stats() -> Vec<u8> {
    json(&meros_runtime::metrics::system_stats())
}

pub(crate) fn flags(identity: &Identity) -> Vec<u8> {
    json(&serde_json::json!({ "flags": identity.flags }))
}

fn json<T: Serialize>(view: &T) -> Vec<u8> {
    json_into(Vec::new(), view)
}

pub(super) fn json_into<T: Serialize>(mut text: Vec<u8>, view: &T) -> Vec<u8> {
    serde_json::to_writer(&mut text, view)
        .expect("views have text keys, and floats of any value are written");
    text
}
