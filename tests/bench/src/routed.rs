//! What a gateway's clients wait for in a secured cluster: an app at zero instances, and a changed route.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::ensure;
use meros_sdk::http::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::cluster::Place;
use crate::report::{Report, milliseconds, since};
use crate::requests::Caller;
use crate::secured;

const PATIENCE: Duration = Duration::from_secs(60);
const PAGE: &str = "/etc/passwd";

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// A folder with the image busybox, as `tests/images/make` prints it
    #[arg(long, env = "MEROS_TEST_IMAGES")]
    images: PathBuf,
    /// The routes beside the one that changes
    #[arg(long, default_value_t = 10_000)]
    routes: usize,
    #[arg(long, default_value_t = 7)]
    runs: usize,
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let mut cluster = secured::start_with(place, &["--usage-interval=1secs"]).await?;
    let _marathon = secured::marathon(place, &mut cluster).await?;
    let _agent = secured::agent_with_images(place, &cluster, &flags.images)?;
    let (_gateway, front) = secured::gateway(place, &mut cluster).await?;

    let api = secured::admin(&cluster);
    report.add(milliseconds(
        "first answer at zero instances",
        wakes(&api, front, flags).await?,
        150.0,
    ));
    report.add(milliseconds("a changed route answers", changes(&api, front, flags).await?, 200.0));
    report.note("the first answer includes the start of busybox's httpd");
    Ok(())
}

async fn wakes(api: &Caller, front: SocketAddr, flags: &Flags) -> anyhow::Result<Vec<f64>> {
    let app = json!({
        "id": "/app", "cmd": "exec httpd -f -h / -p $PORT0", "cpus": 0.1, "mem": 32,
        "container": {"type": "MESOS", "docker": {"image": "busybox"}},
        "portDefinitions": [{"port": 0}], "taskKillGracePeriodSeconds": 0,
        "routes": [{"domains": ["app.test"]}], "autoscale": {"min": 0, "max": 1, "idleSeconds": 1},
    });
    api.call(Method::POST, "/v2/apps", &app).await?;
    until_served(front, "app.test").await?;
    let mut times = Vec::new();
    for _ in 0..flags.runs {
        api.until("/v2/apps/app/tasks", r#"{"tasks":[]"#).await?;
        sleep(Duration::from_secs(1)).await;
        let began = Instant::now();
        ensure!(is_served(front, "app.test").await?, "the first request has failed");
        times.push(since(began));
    }
    api.call(Method::PATCH, "/v2/apps/app", &json!({"autoscale": {"min": 1, "max": 1}})).await?;
    Ok(times)
}

async fn changes(api: &Caller, front: SocketAddr, flags: &Flags) -> anyhow::Result<Vec<f64>> {
    let route = |domain: &str| -> Value {
        json!({"spec": {"rules": [{"domains": [domain]}], "backends": [{"app": "/app"}]}})
    };
    for name in (0..flags.routes).map(|number| format!("r{number}.test")) {
        api.call(Method::PUT, &format!("/objects/routes/{name}"), &route(&name)).await?;
    }
    let mut times = Vec::new();
    for domain in (0..flags.runs).map(|number| format!("new{number}.test")) {
        sleep(Duration::from_millis(300)).await;
        let began = Instant::now();
        api.call(Method::PUT, "/objects/routes/changing", &route(&domain)).await?;
        until_served(front, &domain).await?;
        times.push(since(began));
    }
    Ok(times)
}

async fn until_served(front: SocketAddr, domain: &str) -> anyhow::Result<()> {
    let began = Instant::now();
    while !is_served(front, domain).await.unwrap_or(false) {
        ensure!(began.elapsed() < PATIENCE, "{domain} doesn't answer");
        sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

async fn is_served(front: SocketAddr, domain: &str) -> anyhow::Result<bool> {
    let (mut stream, mut status) = (TcpStream::connect(front).await?, [0; 12]);
    stream.write_all(format!("GET {PAGE} HTTP/1.1\r\nHost: {domain}\r\n\r\n").as_bytes()).await?;
    stream.read_exact(&mut status).await?;
    Ok(status.ends_with(b"200"))
}
