//! The digests that definitions and tasks name. The leader looks them up for each collection: launches keep no index.

use std::collections::BTreeSet;
use std::time::Duration;

use meros_access::Audience;
use meros_master_core::{Answer, Input};
use meros_master_term::Term;
use meros_master_term::directory::{BATCH, MARATHON};
use meros_master_term::framework_reader::{FrameworkReader, Silent};
use meros_proto::image_name::sha256_digits_in;
use meros_runtime::spawn::spawn_blocking;
use serde_json::Value;

use crate::BlobError;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// Their digits. Fails unless all who may name one have answered.
pub(crate) async fn in_use(term: &Term) -> Result<BTreeSet<String>, BlobError> {
    let unknown = |who: &str| {
        BlobError::Unavailable(format!(
            "{who} hasn't said which images it needs, so nothing is removed"
        ))
    };
    // Its apps outlast its absence, also those without a task.
    term.directory.expected_framework(MARATHON).await.ok_or_else(|| unknown("Marathon"))?;
    let Ok(Answer::View(snapshot)) = term.ask(false, |reply| Input::View { reply }).await else {
        return Err(unknown("the leader"));
    };
    if let Some(agent) = snapshot.recovered_agents.first() {
        return Err(unknown(&format!("the agent {}", agent.id)));
    }
    if snapshot.frameworks.iter().any(|it| &*it.spec.name == BATCH) || term.guard.is_cluster() {
        term.directory
            .expected_framework(BATCH)
            .await
            .ok_or_else(|| unknown("the batch framework"))?;
    }
    let mut used = spawn_blocking(move || {
        let mut used = BTreeSet::new();
        for framework in &snapshot.frameworks {
            for task in framework.tasks.iter().chain(framework.unreachable_tasks.values()) {
                used.extend(sha256_digits_in(&task.info.unpack()).map(str::to_owned));
            }
        }
        used
    })
    .await?;
    let reader = FrameworkReader { term, patience: ANSWER_TIMEOUT };
    for (name, audience) in term.directory.names() {
        let added = add_definitions(reader, &name, audience, &mut used).await;
        added.map_err(|Silent(name)| unknown(&format!("the framework {name}")))?;
    }
    Ok(used)
}

async fn add_definitions(
    reader: FrameworkReader<'_>,
    framework: &str,
    audience: Audience,
    used: &mut BTreeSet<String>,
) -> Result<(), Silent> {
    let mut add = |json: &Value| {
        used.extend(sha256_digits_in(json.to_string().as_bytes()).map(str::to_owned));
    };
    let is_marathon = audience == Audience::Marathon;
    let listed = reader
        .get(framework, if is_marathon { "/v2/digests" } else { "/v1/batch/digests" })
        .await?;
    // A framework that refuses the masters has not said that it needs nothing.
    if listed.is_null() {
        return Err(Silent(framework.to_owned()));
    }
    add(&listed);
    if !is_marathon {
        let none = reader.find_job(framework, |job| {
            add(job);
            None::<()>
        });
        none.await?;
    }
    Ok(())
}
