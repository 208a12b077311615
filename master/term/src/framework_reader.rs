//! Reads definitions from Marathon and the batch framework, before the leader removes or hands over what they may use.
//!
//! A framework that has ever run in the cluster and doesn't answer may have any definition. Callers get [`Silent`]
//! for it, and must then change nothing.

use std::time::Duration;

use http::StatusCode;
use http_body_util::{BodyExt as _, Limited};
use meros_access::Subject;
use serde_json::Value;
use tokio::time::timeout;

use crate::own_calls::ask_as;
use crate::presence::Presence;
use crate::term::Term;

const ANSWER_BYTES_MAX: usize = 256 << 20;

/// The name of a framework that doesn't answer.
#[derive(Debug)]
pub struct Silent(pub String);

#[derive(Clone, Copy)]
pub struct FrameworkReader<'a> {
    pub term: &'a Term,
    /// How long one answer may take.
    pub patience: Duration,
}

impl FrameworkReader<'_> {
    /// Null if the path doesn't exist, or if the cluster has no such framework that masters may ask.
    pub async fn get(self, framework: &str, path: &str) -> Result<Value, Silent> {
        let directory = &self.term.directory;
        if !directory.has(framework) {
            if self.term.presence_of(framework).await == Presence::Away {
                directory.expected_framework(framework).await;
            } else if !directory.has(framework) {
                return Ok(Value::Null);
            }
        }
        let viewer = Subject { grants: vec!["cluster-viewer".to_owned()], ..Subject::key_holder() };
        let exchange = async {
            let answer = ask_as(self.term, viewer, framework, path)?.await.ok()?;
            if !answer.status().is_success() {
                return (answer.status() == StatusCode::NOT_FOUND).then_some(Value::Null);
            }
            let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await.ok()?;
            serde_json::from_slice(&body.to_bytes()).ok()
        };
        if let Ok(Some(answer)) = timeout(self.patience, exchange).await {
            return Ok(answer);
        }
        match self.term.presence_of(framework).await {
            Presence::None => Ok(Value::Null),
            Presence::Connected if !directory.has(framework) => Ok(Value::Null),
            Presence::Connected | Presence::Away => Err(Silent(framework.to_owned())),
        }
    }

    /// The first result of `look` for the jobs of a batch framework.
    pub async fn find_job<T>(
        self,
        framework: &str,
        mut look: impl FnMut(&Value) -> Option<T>,
    ) -> Result<Option<T>, Silent> {
        let mut after = String::new();
        loop {
            let page =
                self.get(framework, &format!("/v1/batch/jobs?limit=1000&after={after}")).await?;
            let found = page["jobs"].as_array().into_iter().flatten().find_map(&mut look);
            match page["next"].as_str().filter(|_| found.is_none()) {
                Some(next) => after = form_urlencoded::byte_serialize(next.as_bytes()).collect(),
                None => return Ok(found),
            }
        }
    }
}
