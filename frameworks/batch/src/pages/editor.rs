//! The forms that create and change a job.

use meros_batch_core::spec::Dialect::Native;
use meros_plugin_api::authz::Action;
use meros_web::{Editor, Field, Page};
use serde_json::{Value, json};

use super::runs::job_link;
use crate::context::{Context, Outcome};
use crate::document::tidy;

/// The id comes first, because it can't be changed later.
static FIELDS: [Field; 7] = [
    Field::text("Id", "/id"),
    Field::text("Command", "/task/cmd"),
    Field::text("Docker image (optional)", "/task/docker/image"),
    Field::text("Schedule (optional), such as 30 2 * * *", "/schedules/0/cron"),
    Field::number("CPUs", "/task/cpus"),
    Field::number("Memory (MiB)", "/task/mem"),
    Field::number("Retries", "/retry/limit"),
];

pub(super) fn create() -> Page {
    editor(None, json!({"id": "", "task": {"cpus": 0.1, "mem": 128}}))
        .on(Page::within("Jobs", "New job"))
}

pub(super) async fn edit(cx: Context<'_>, id: &str) -> Outcome<Page> {
    let spec = cx
        .with_job(Native, Action::ViewRunSpec, id, |batch, id| Ok(batch.job(id)?.spec.clone()))
        .await?;
    Ok(editor(Some(id.to_owned()), tidy(json!(spec)))
        .on(Page::within("Jobs", "Edit").below([job_link(id)])))
}

fn editor(existing: Option<String>, definition: Value) -> Editor {
    Editor {
        definition,
        fields: &FIELDS[usize::from(existing.is_some())..],
        existing,
        preview: "/v1/batch/preview".into(),
        method: "PUT",
        url: "/v1/batch/jobs/{id}".into(),
        next: "/ui/job?id={id}",
    }
}
