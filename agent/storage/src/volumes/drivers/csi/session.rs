//! What a series of calls for one volume needs: its driver, its secrets, and its state at the leader.
//!
//! The agent gets a volume's secrets only while it has, expands or deletes the volume. It stores
//! none, and hides them in the driver's errors. What a driver logs itself isn't filtered.

use std::collections::BTreeMap;

use meros_csi::Driver;
use meros_csi::v1::{AccessMode, CapacityRange, MountVolume, VolumeCapability};
use meros_link::volumes::{self as link, CsiState, CsiUpdate};
use meros_volumes::csi::{Change, Options, Provisioned, SecretUse, State};

use super::Csi;

/// The leader's answer. It has secrets.
pub(super) struct Found {
    pub(super) state: State,
    pub(super) answer: CsiState,
}

pub(super) struct Session<'a> {
    pub(super) csi: Csi<'a>,
    pub(super) driver: Driver,
    pub(super) options: Options,
    /// After the last report.
    pub(super) state: State,
    pub(super) disk: String,
    pub(super) claim: u64,
    secrets: BTreeMap<String, String>,
}

impl<'a> Csi<'a> {
    /// `None`: this agent has neither a claim nor an order.
    pub(super) async fn update(self, change: Option<Change>) -> Result<Option<Found>, String> {
        let ((namespace, name), id) = (self.record.key(), self.record.id.clone());
        let request = CsiUpdate {
            agent: None,
            volume: Some(link::Volume { id, namespace, name, ..link::Volume::default() }),
            change: change.map(|it| serde_json::json!(it).to_string()),
        };
        let answer = self.volumes.leader.call(|mut client, agent| {
            let request = CsiUpdate { agent: Some(agent), ..request.clone() };
            async move { client.update_csi(request).await }
        });
        let answer = answer.await?;
        let state = answer.state.as_deref().map(serde_json::from_str).transpose();
        let state = state.map_err(|error| format!("its state is unknown: {error}"))?;
        Ok(state.map(|state| Found { state, answer }))
    }

    pub(super) async fn begin_claimed(self) -> Result<Session<'a>, String> {
        self.begin(self.update(None).await?.ok_or("its claim has ended")?).await
    }

    pub(super) async fn begin(self, Found { state, answer }: Found) -> Result<Session<'a>, String> {
        let CsiState { claim, disk, secrets, secrets_error, .. } = answer;
        secrets_error.map_or(Ok(()), Err)?;
        let (options, driver) = self.driver().await?;
        Ok(Session { csi: self, driver, options, state, disk, claim, secrets })
    }

    pub(super) async fn driver(self) -> Result<(Options, Driver), String> {
        let options = self.record.spec.csi().ok_or("its options are unknown")?;
        let driver = self.volumes.drivers.csi.get(&options.driver).await?;
        Ok((options, driver))
    }
}

impl Session<'_> {
    pub(super) async fn report(&mut self, change: Change) -> Result<(), String> {
        self.state = self.csi.update(Some(change)).await?.ok_or("it was removed")?.state;
        Ok(())
    }

    pub(super) fn volume(&self) -> Result<Provisioned, &'static str> {
        self.state.volume.clone().ok_or("its storage wasn't created")
    }

    /// If the driver names none, no call has it, and it only counts the volume's users.
    pub(super) fn node_id(&self) -> String {
        self.driver.node_id().unwrap_or(&self.disk).to_owned()
    }

    pub(super) fn capability(&self) -> Option<VolumeCapability> {
        let Options { fs_type, mount_flags, access_mode, .. } = self.options.clone();
        let access_mode = Some(AccessMode { mode: access_mode.into() });
        Some(VolumeCapability { mount: Some(MountVolume { fs_type, mount_flags }), access_mode })
    }

    /// Those of one call replace those for all.
    pub(super) fn secrets(&self, of_call: SecretUse) -> BTreeMap<String, String> {
        let with_prefix = |usage: SecretUse| {
            let all = self.secrets.iter();
            all.filter_map(move |it| {
                Some((it.0.strip_prefix(usage.prefix())?.into(), it.1.clone()))
            })
        };
        with_prefix(SecretUse::All).chain(with_prefix(of_call)).collect()
    }
}

pub(super) fn at_least(bytes: u64) -> Option<CapacityRange> {
    Some(CapacityRange { required_bytes: bytes.try_into().ok().filter(|it| *it > 0)? })
}

/// Drivers that don't know the capacity answer 0.
pub(super) fn capacity(answered: i64, asked: u64) -> u64 {
    answered.try_into().ok().filter(|it| *it > 0).unwrap_or(asked)
}
