//! Creates, publishes, unpublishes and deletes a volume at the driver's controller.

use std::collections::BTreeMap;

use meros_csi::CallError;
use meros_csi::v1::{
    ControllerCall, ControllerPublishVolumeRequest, ControllerUnpublishVolumeRequest,
    CreateVolumeRequest, DeleteVolumeRequest, Topology, TopologyRequirement,
};
use meros_volumes::csi::{Change, Need, Provisioned, Request, SecretUse};
use tonic::Code;

use super::session::{Session, at_least, capacity};

/// A volume's handle, context and topology as JSON. The masters keep them.
const DESCRIPTION_BYTES_MAX: usize = 16 << 10;

impl Session<'_> {
    pub(super) fn check_topology(&self) -> Result<(), String> {
        let need = Need::of(&self.options, &self.state);
        let is_met = need.is_met_by(std::slice::from_ref(self.driver.node()));
        is_met.then_some(()).ok_or_else(|| format!("it needs an agent with {need}"))
    }

    pub(super) async fn create(&mut self) -> Result<(), String> {
        self.check_topology()?;
        if self.state.volume.is_some() {
            return Ok(());
        }
        if !self.driver.controller_can(ControllerCall::Create) {
            let driver = &self.options.driver;
            return Err(format!(
                "the CSI driver '{driver}' creates no volumes: give it a csi.handle"
            ));
        }
        let is_first = self.state.request.is_none();
        self.report(Change::Creating(self.driver.node().topology.clone())).await?;
        // Otherwise another agent of a shared volume was faster.
        let Some(request) = self.state.request.clone() else { return Ok(()) };
        match self.provision(request).await {
            Ok(volume) if serde_json::json!(volume).to_string().len() > DESCRIPTION_BYTES_MAX => {
                Err(format!("its driver describes it in more than {DESCRIPTION_BYTES_MAX} bytes"))
            }
            Ok(volume) => self.report(Change::Created(volume)).await,
            Err(error) if is_impossible(&error) || is_first && had_no_effect(&error) => {
                self.report(Change::NotCreated).await.and(Err(error.into()))
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn provision(
        &self,
        Request { bytes, topology }: Request,
    ) -> Result<Provisioned, CallError> {
        let has_topology = self.driver.has_topology() && !topology.is_empty();
        let places = vec![Topology { segments: topology }];
        let request = CreateVolumeRequest {
            name: format!("meros-{}", self.csi.record.id),
            capacity_range: at_least(bytes),
            volume_capabilities: Vec::from_iter(self.capability()),
            parameters: self.options.parameters.clone(),
            secrets: self.secrets(SecretUse::All),
            accessibility_requirements: has_topology
                .then(|| TopologyRequirement { requisite: places.clone(), preferred: places }),
        };
        let volume = self.driver.call(request).await?.volume.filter(|it| !it.volume_id.is_empty());
        let message = format!("the CSI driver '{}' gives the volume no id", self.options.driver);
        let volume = volume.ok_or(CallError { refusal: None, message })?;
        Ok(Provisioned {
            handle: volume.volume_id,
            context: volume.volume_context,
            topology: volume.accessible_topology.into_iter().map(|it| it.segments).collect(),
            bytes: capacity(volume.capacity_bytes, bytes),
        })
    }

    /// Returns the context for the node's calls.
    pub(super) async fn publish(
        &mut self,
        may_be_published: bool,
    ) -> Result<BTreeMap<String, String>, String> {
        if !self.driver.controller_can(ControllerCall::Publish) {
            return Ok(BTreeMap::new());
        }
        let volume = self.volume()?;
        let request = ControllerPublishVolumeRequest {
            volume_id: volume.handle,
            node_id: self.node_id(),
            volume_capability: self.capability(),
            readonly: self.options.is_read_only()
                && self.driver.controller_can(ControllerCall::PublishReadonly),
            secrets: self.secrets(SecretUse::All),
            volume_context: volume.context,
        };
        let published = self.driver.call(request).await;
        // The driver may refuse to unpublish it for the same reason, as for a wrong handle.
        if !may_be_published && published.as_ref().is_err_and(had_no_effect) {
            self.report(Change::Unpublished(self.node_id(), self.claim)).await?;
        }
        Ok(published?.publish_context)
    }

    /// Unpublishes the volume from the nodes that this agent answers for.
    pub(super) async fn unpublish_nodes(&mut self, except: Option<&str>) -> Result<(), String> {
        for node in self.state.nodes.clone() {
            if node.disk == self.disk && Some(&*node.id) != except {
                self.unpublish(&node.id).await?;
                self.report(Change::Unpublished(node.id, self.claim)).await?;
            }
        }
        Ok(())
    }

    async fn unpublish(&self, node: &str) -> Result<(), String> {
        if self.driver.controller_can(ControllerCall::Publish) {
            let (volume_id, secrets) = (self.volume()?.handle, self.secrets(SecretUse::All));
            let request =
                ControllerUnpublishVolumeRequest { volume_id, node_id: node.into(), secrets };
            self.driver.call(request).await?;
        }
        Ok(())
    }

    /// A removed volume has no claims, so its nodes are those of removed agents.
    pub(super) async fn delete(&self) -> Result<(), String> {
        for node in &self.state.nodes {
            self.unpublish(&node.id).await?;
        }
        if !self.state.owns_storage(&self.csi.record.spec) {
            return Ok(());
        }
        let volume = match self.state.request.clone() {
            // Only the repeated creation tells the handle.
            Some(request) => match self.provision(request).await {
                Err(error) if is_impossible(&error) => return Ok(()),
                created => created?,
            },
            None => self.volume()?,
        };
        let request =
            DeleteVolumeRequest { volume_id: volume.handle, secrets: self.secrets(SecretUse::All) };
        match self.driver.call(request).await {
            Err(error) if error.refusal != Some(Code::NotFound) => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// Whether no earlier call with these arguments has succeeded either.
fn is_impossible(error: &CallError) -> bool {
    use Code::{InvalidArgument, NotFound, OutOfRange, ResourceExhausted};
    matches!(error.refusal, Some(InvalidArgument | NotFound | OutOfRange | ResourceExhausted))
}

fn had_no_effect(error: &CallError) -> bool {
    is_impossible(error)
        || matches!(error.refusal, Some(Code::PermissionDenied | Code::Unauthenticated))
}
