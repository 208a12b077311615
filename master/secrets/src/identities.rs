//! The context of a task with an identity: a secret whose value the leader makes anew for each request.
//!
//! The scope of its grant is `TASK.EPOCH`. So the tasks of a removed identity get no token of a later one.

use std::time::Duration;

use bytes::Bytes;
use meros_access::random;
use meros_objects::kinds::identity::{TaskIdentity, epoch_of};
use meros_objects::{Key, check_label_name};
use meros_proto::task_context::TaskContext;
use meros_proto::v1;
use meros_secrets::identity::{ENDED, named_by};

use super::Secrets;
use super::grants::Grant;
use super::task_tokens::seconds_now;

/// A quarter of a token's lifetime.
const RENEWAL: Duration = Duration::from_secs(30);
/// Spaces fill the file to a multiple of this, so that a new value replaces all of it in one write.
const FILE_BLOCK_BYTES: usize = 4_096;

impl Secrets {
    /// Checks the identity that a task names, if it names one. The error is for the framework.
    pub(super) fn check_identity(
        &self,
        task: &v1::TaskInfo,
        executor: Option<&v1::ExecutorInfo>,
        namespace: Option<&str>,
    ) -> Result<(), String> {
        let Some(name) = named_by(task, executor) else { return Ok(()) };
        check_label_name(name).map_err(|why| format!("the identity {why}"))?;
        if executor.is_some_and(|it| it.r#type() != v1::executor_info::Type::Default) {
            return Err("a task with a custom executor can't have an identity".to_owned());
        }
        let key = namespace.map(|namespace| Key::of::<TaskIdentity>(namespace, name));
        key.map_or(Ok(()), |key| self.epoch_of_identity(&key).map(drop))
    }

    /// The scope of the grant for a new task.
    pub(super) fn scope_of_identity(&self, namespace: &str, name: &str) -> String {
        let epoch = self.epoch_of_identity(&Key::of::<TaskIdentity>(namespace, name));
        format!("{:032x}.{}", u128::from_le_bytes(random()), epoch.unwrap_or_default())
    }

    /// The file's next contents and their version, when it is time to replace the version `known`.
    pub(super) async fn next_context(
        &self,
        name: &str,
        grant: Grant<'_>,
        known: Option<&str>,
    ) -> Result<(Bytes, String), String> {
        let (task, epoch) = grant.scope.split_once('.').unwrap_or_default();
        if known == Some(ENDED) {
            self.task_tokens.end(task);
            return Ok(Default::default());
        }
        if let Some(issued) = known.and_then(|it| it.parse().ok()) {
            let age = Duration::from_secs(seconds_now().abs_diff(issued));
            tokio::time::sleep(RENEWAL.saturating_sub(age)).await;
        }
        let key = Key::of::<TaskIdentity>(grant.namespace, name);
        if self.epoch_of_identity(&key).as_deref() != Ok(epoch) {
            // An earlier leader may have been ahead of this master.
            self.objects.catch_up().await.map_err(|error| error.to_string())?;
        }
        if self.epoch_of_identity(&key)? != epoch {
            return Err(format!("the {key} was created after the task's launch"));
        }
        let token = self.task_tokens.issue(&key, epoch, task).zip(self.peers.authority());
        let (token, authority) = token.ok_or("identities need a cluster with certificates")?;
        let context = TaskContext::new(self.peers.urls(), authority, key.namespace, token);
        let mut file = serde_json::to_vec(&context).expect("texts are JSON");
        file.resize(file.len().next_multiple_of(FILE_BLOCK_BYTES), b' ');
        Ok((file.into(), seconds_now().to_string()))
    }

    fn epoch_of_identity(&self, key: &Key) -> Result<String, String> {
        let epoch = self.objects.read(|it| it.table.get(key).map(|it| epoch_of(it)));
        epoch.ok_or_else(|| {
            format!("there is no {key}; a namespace's admin adds one with `meros identity create`")
        })
    }
}
