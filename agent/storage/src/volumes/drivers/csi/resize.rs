//! The steps of an expansion. A driver's refusal is reported to the leader, and keeps no task from starting.
//!
//! The storage grows first. The file system follows on each agent that has the volume, or else
//! before its next task starts. If the driver expands only offline, the request stays until the
//! volume is unused. A restart of the app isn't enough for that, because it keeps the mount.

use meros_csi::CallError;
use meros_csi::v1::{
    ControllerCall, ControllerExpandVolumeRequest, NodeCall, NodeExpandVolumeRequest,
};
use meros_volumes::csi::{Change, Resize, ResizeStep, SecretUse};
use tonic::Code;

use super::node::TARGET;
use super::session::{Session, at_least, capacity};

/// What is left of a resize, and the capacity if the driver has told it.
type Outcome = (Option<Resize>, u64);

impl Session<'_> {
    pub(super) async fn expand_storage(
        &mut self,
        from: Resize,
        is_in_use: bool,
    ) -> Result<(), String> {
        let (to, bytes) = self.ask_controller(&from, is_in_use).await?;
        self.report(Change::Resized { from, to, bytes }).await
    }

    async fn ask_controller(&self, resize: &Resize, is_in_use: bool) -> Result<Outcome, String> {
        let at = |step| Some(Resize { step, ..resize.clone() });
        let on_node = at(ResizeStep::Node).filter(|_| self.driver.node_can(NodeCall::Expand));
        if !self.driver.controller_can(ControllerCall::Expand) {
            let why = format!("the CSI driver '{}' can't expand volumes", self.options.driver);
            return Ok((on_node.or_else(|| failed(resize, why)), 0));
        }
        if is_in_use && self.driver.expands_only_offline() {
            return Ok((at(ResizeStep::Offline), 0));
        }
        let request = ControllerExpandVolumeRequest {
            volume_id: self.volume()?.handle,
            capacity_range: at_least(resize.bytes),
            secrets: self.secrets(SecretUse::All),
            volume_capability: self.capability(),
        };
        match self.driver.call(request).await {
            Ok(it) => {
                Ok(grown(resize, it.capacity_bytes, on_node.filter(|_| it.node_expansion_required)))
            }
            Err(error) if is_in_use && error.refusal == Some(Code::FailedPrecondition) => {
                Ok((at(ResizeStep::Offline), 0))
            }
            Err(error) => refused(resize, error),
        }
    }

    /// If that is due, also after a failure. The volume must be mounted.
    pub(super) async fn expand_file_system(&mut self) -> Result<(), String> {
        let Some(from) = self.state.resize.clone().filter(|it| it.step == ResizeStep::Node) else {
            return Ok(());
        };
        let request = NodeExpandVolumeRequest {
            volume_id: self.volume()?.handle,
            volume_path: self.csi.path(TARGET),
            capacity_range: at_least(from.bytes),
            staging_target_path: self.csi.staging(&self.driver).unwrap_or_default(),
            volume_capability: self.capability(),
            secrets: self.secrets(SecretUse::All),
        };
        let (to, bytes) = match self.driver.call(request).await {
            // The controller has told the capacity. A file system is somewhat smaller.
            Ok(_) if self.driver.controller_can(ControllerCall::Expand) => (None, 0),
            Ok(answer) => grown(&from, answer.capacity_bytes, None),
            Err(error) => refused(&from, error)?,
        };
        self.report(Change::Resized { from, to, bytes }).await
    }
}

fn grown(resize: &Resize, answered: i64, next: Option<Resize>) -> Outcome {
    match capacity(answered, resize.bytes) {
        bytes if bytes < resize.bytes => {
            (failed(resize, format!("its driver has given it only {bytes} bytes")), bytes)
        }
        bytes => (next, bytes),
    }
}

/// Without a clear result the step stays due.
fn refused(resize: &Resize, error: CallError) -> Result<Outcome, String> {
    match error.refusal {
        Some(_) => Ok((failed(resize, error.message), 0)),
        None => Err(error.message),
    }
}

fn failed(resize: &Resize, why: String) -> Option<Resize> {
    Some(Resize { error: Some(why), ..resize.clone() })
}
