//! Clusters with `--access cluster`, and a team in them.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use meros_sdk::http::{Method, trust_authorities};
use serde_json::{Value, json};

use crate::cluster::{Cluster, Place, free_address};
use crate::requests::Caller;
use crate::role::Role;

/// The namespace whose member sends the requests.
pub(crate) const TEAM: &str = "team";

/// Starts one master, and gets a token of the cluster's admin.
pub(crate) async fn start(place: &Place) -> anyhow::Result<Cluster> {
    start_with(place, &[]).await
}

pub(crate) async fn start_with(place: &Place, flags: &[&str]) -> anyhow::Result<Cluster> {
    let mut cluster =
        place.master_with(&[&["--init", "--access", "cluster"], flags].concat()).await?;
    let mut command = command(place.binary(), &cluster);
    command.args(["token", "create", "root", "--policy", "cluster-admin"]);
    let certified = async |it: &Cluster| it.masters.file("identity.pem").exists();
    cluster.until("the master has a certificate", certified).await?;
    let created = command.output().context("run meros token create")?;
    ensure!(created.status.success(), "{}", String::from_utf8_lossy(&created.stderr));
    cluster.masters.admin = Some(bearer(String::from_utf8(created.stdout)?.trim()));
    cluster.until("the master leads", async |it| it.get("/masters").await.is_ok()).await?;
    Ok(cluster)
}

/// `meros` with the first master's certificate.
pub(crate) fn command(binary: &Path, cluster: &Cluster) -> Command {
    let mut command = Command::new(binary);
    command.env("MEROS_MASTER", cluster.address.to_string());
    command.env("MEROS_IDENTITY", cluster.masters.file("identity.pem"));
    // The user's contexts must have no say.
    command
        .env("XDG_CONFIG_HOME", cluster.dir.path())
        .env_remove("MEROS_CONTEXT")
        .env_remove("MEROS_TOKEN");
    command
}

/// Makes this process trust the certificates of these clusters.
pub(crate) fn trust(clusters: &[&Cluster]) -> anyhow::Result<()> {
    let mut all = Vec::new();
    for cluster in clusters {
        all.extend(fs::read(cluster.masters.file("authority.pem")).context("read the authority")?);
    }
    trust_authorities(&all).map_err(anyhow::Error::msg)
}

/// Calls the first master in plain text, as the cluster's admin if it has one.
pub(crate) fn admin(cluster: &Cluster) -> Caller {
    Caller::new(format!("http://{}", cluster.address), cluster.masters.admin.clone())
}

/// Creates the namespace [`TEAM`], whose tasks need no image.
pub(crate) async fn add_team(cluster: &Cluster) -> anyhow::Result<()> {
    let path = format!("/objects/namespaces/{TEAM}");
    let body = json!({"spec": {"privileges": ["host"], "limits": {"store-bytes": 64 << 20}}});
    admin(cluster).call(Method::PUT, &path, &body).await.map(drop)
}

/// The header `Authorization` of a new deployer of [`TEAM`].
pub(crate) async fn member(cluster: &Cluster) -> anyhow::Result<String> {
    let path = format!("member?namespace={TEAM}");
    Ok(bearer(&token(cluster, &path, &format!("deployer:{TEAM}")).await?))
}

/// Starts a Marathon that can be reached only through the masters.
pub(crate) async fn marathon(place: &Place, cluster: &mut Cluster) -> anyhow::Result<Role> {
    let role = framework(place, cluster, "marathon").await?;
    admin(cluster).until("/v2/deployments", "[]").await?;
    Ok(role)
}

/// The same for the batch framework.
pub(crate) async fn batch(place: &Place, cluster: &mut Cluster) -> anyhow::Result<Role> {
    let role = framework(place, cluster, "batch").await?;
    admin(cluster).until("/v1/batch/jobs", "{").await?;
    Ok(role)
}

async fn framework(place: &Place, cluster: &mut Cluster, name: &str) -> anyhow::Result<Role> {
    let file = cluster.dir.path().join(format!("{name}.token"));
    fs::write(&file, token(cluster, name, "system-framework").await?)?;
    let arguments = [
        name,
        "--ip=127.0.0.1",
        "--access=cluster",
        "--tls=require",
        &format!("--mesos-authentication-principal={name}"),
        &format!("--mesos-authentication-secret-file={}", file.display()),
        &format!("--port={}", free_address()?.port()),
        &work_dir(cluster, name),
        &format!("--join={}", cluster.masters.invite(&cluster.http).await?),
    ];
    Role::start(place.binary(), &arguments)
}

/// Starts an agent that takes images from a folder.
pub(crate) fn agent_with_images(
    place: &Place,
    cluster: &Cluster,
    images: &Path,
) -> anyhow::Result<Role> {
    let [join, token] = cluster.masters.for_agents();
    let arguments = [
        "agent",
        "--ip=127.0.0.1",
        "--port=0",
        "--access=cluster",
        "--tls=require",
        "--containerizers=mesos",
        &format!("--docker-registry={}", images.display()),
        &join,
        &token,
        &work_dir(cluster, "agent"),
    ];
    Ok(Role::start(place.binary(), &arguments)?.stopped_in_order())
}

/// Starts a gateway, and returns its address for HTTP too.
pub(crate) async fn gateway(
    place: &Place,
    cluster: &mut Cluster,
) -> anyhow::Result<(Role, SocketAddr)> {
    let front = free_address()?;
    let arguments = [
        "gateway",
        "--ip=127.0.0.1",
        "--https-port=0",
        "--status-address=127.0.0.1:0",
        &format!("--http-port={}", front.port()),
        &work_dir(cluster, "gateway"),
        &format!("--join={}", cluster.masters.invite(&cluster.http).await?),
    ];
    Ok((Role::start(place.binary(), &arguments)?, front))
}

fn work_dir(cluster: &Cluster, role: &str) -> String {
    format!("--work-dir={}", cluster.dir.path().join(role).display())
}

pub(crate) async fn token(cluster: &Cluster, path: &str, policy: &str) -> anyhow::Result<String> {
    let (path, body) = (format!("/objects/tokens/{path}"), json!({"spec": {"policies": [policy]}}));
    let answer: Value =
        serde_json::from_slice(&admin(cluster).call(Method::PUT, &path, &body).await?)?;
    answer["token"].as_str().map(str::to_owned).context("the answer has a token")
}

fn bearer(token: &str) -> String {
    format!("Bearer {token}")
}
