//! Containers in the cluster's networks. The agent connects them; the daemon only starts them at the gate.
//!
//! The gate is `/dev/await-network`, which waits for the link and then becomes the command. A
//! command that doesn't exist therefore ends with status 127 instead of failing the launch.

use std::borrow::Cow;
use std::net::IpAddr;

use bollard::models::{ContainerCreateBody, ImageConfig};
use meros_plugin_api::cluster_networks::GATE;
use meros_plugin_api::container_runtime::ContainerLaunch;
use meros_proto::containers::{ENTRYPOINT_VARIABLE, entrypoint_for_shell};

use super::Container;
use crate::daemon::Refusal;
use crate::request::Request;

impl Container {
    /// The launch to carry out, and whether the container is a member.
    ///
    /// # Errors
    /// For the user.
    pub(super) async fn join<'a>(
        &self,
        launch: &'a ContainerLaunch,
    ) -> Result<(Cow<'a, ContainerLaunch>, bool), String> {
        let names = Vec::from_iter(launch.info.network_infos.iter().flat_map(|it| &it.name));
        let Some(networks) = self.context.networks.as_ref().filter(|_| !names.is_empty()) else {
            return Ok((Cow::Borrowed(launch), false));
        };
        let daemon = &self.context.daemon;
        let mut of_daemon = daemon
            .until_answered(|| daemon.network_names())
            .await
            .map_err(|refusal| format!("Failed to list the daemon's networks: {refusal}"))?;
        of_daemon.retain(|it| names.contains(&it));
        let mut launch = launch.clone();
        let is_member = networks.join(&mut launch, &of_daemon).await?;
        Ok((Cow::Owned(launch), is_member))
    }

    /// Creates the container. A member's is refused like any other if the daemon lacks the image.
    pub(super) async fn make(&self, request: &Request, is_member: bool) -> Result<(), Refusal> {
        let (daemon, mut request) = (&self.context.daemon, Cow::Borrowed(request));
        let prefix = format!("{ENTRYPOINT_VARIABLE}=");
        let asked = request.body.env.iter().flatten().position(|line| line.starts_with(&prefix));
        if is_member || asked.is_some() {
            let name = request.body.image.as_deref().unwrap_or_default();
            let image = daemon.until_answered(|| daemon.image_config(name)).await?;
            let body = &mut request.to_mut().body;
            if let Some((lines, at)) = body.env.as_mut().zip(asked) {
                let entrypoint = image.entrypoint.as_deref().unwrap_or_default();
                lines[at] = prefix + &entrypoint_for_shell(entrypoint);
            }
            if is_member {
                put_gate_first(body, image);
            }
        }
        daemon.until_answered(|| daemon.create(&request)).await
    }

    /// The addresses of a running container. A member is connected first.
    ///
    /// # Errors
    /// For the user.
    pub(super) async fn connect(
        &self,
        pid: i32,
        of_daemon: Vec<IpAddr>,
    ) -> Result<Vec<IpAddr>, String> {
        let Some(networks) = &self.context.networks else { return Ok(of_daemon) };
        match networks.connect(&self.id, pid).await {
            Ok(address) => Ok(address.map_or(of_daemon, |it| vec![it])),
            Err(why) => Err(format!("Failed to connect the container to its networks: {why}")),
        }
    }
}

/// The daemon ignores the image's entrypoint and command once a request has an entrypoint, so they are merged here.
fn put_gate_first(body: &mut ContainerCreateBody, image: ImageConfig) {
    let has_own = body.entrypoint.as_ref().is_some_and(|it| !it.is_empty());
    if !has_own && body.cmd.as_ref().is_none_or(Vec::is_empty) {
        body.cmd = image.cmd;
    }
    let entrypoint = body.entrypoint.take().or(image.entrypoint).filter(|it| *it != [""]);
    body.entrypoint =
        Some([GATE.to_owned()].into_iter().chain(entrypoint.into_iter().flatten()).collect());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gate_precedes_what_the_daemon_would_have_run() {
        let words = |text: Option<&str>| Some(text?.split(' ').map(str::to_owned).collect());
        for (entrypoint, cmd, expected) in [
            (None, None, "start serve"),
            (None, Some("check"), "start check"),
            (Some("sh"), None, "sh"),
            (Some(""), Some("ls /"), "ls /"),
        ] {
            let (entrypoint, cmd) = (words(entrypoint), words(cmd));
            let mut body = ContainerCreateBody { entrypoint, cmd, ..Default::default() };
            let (entrypoint, cmd) = (words(Some("start")), words(Some("serve")));
            put_gate_first(&mut body, ImageConfig { entrypoint, cmd, ..Default::default() });
            let all = [body.entrypoint, body.cmd].map(Option::unwrap_or_default).concat();
            assert_eq!(all.join(" "), format!("{GATE} {expected}"));
        }
    }
}
