//! Moves of a named volume between two agents of a secured cluster, and what a volume adds to a start.
//!
//! The tasks write the times of their starts and ends, so no figure depends on how often an API is asked.
//!
//! A start needs one commit of the masters for its claim. A new volume needs a second one, and seven syncs on the agent.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, ensure};
use meros_sdk::http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::cluster::{Place, free_address};
use crate::report::{Figure, Must, Report, milliseconds};
use crate::requests::{Caller, medians};
use crate::role::Role;
use crate::script::shell;
use crate::secured;

/// Runs in the folder of the times. The volume is `$DATA`.
const TASK: &str = "trap 'date +%s%N >ended; exit' TERM; date +%s%N >started; \
    while :; do date >>$DATA/log; sleep 0.2 & wait; done";
const PATIENCE: Duration = Duration::from_secs(300);

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// The size of the volume
    #[arg(long, default_value_t = 1_000)]
    megabytes: u64,
    /// The number of the small files
    #[arg(long, default_value_t = 100_000)]
    files: u64,
    #[arg(long, default_value_t = 3)]
    runs: usize,
}

struct Bench {
    api: Caller,
    dir: PathBuf,
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let mut cluster = secured::start(place).await?;
    let _marathon = secured::marathon(place, &mut cluster).await?;
    let bench = Bench { api: secured::admin(&cluster), dir: cluster.dir.path().to_owned() };
    shell(
        &bench.dir,
        "socat -V && openssl req -x509 -newkey ed25519 -nodes -subj /CN=a -keyout key -out cert",
    )?;
    let mut agents = Vec::new();
    for host in ["one", "two"] {
        let ([join, token], work_dir) =
            (cluster.masters.for_agents(), bench.dir.join(host).display().to_string());
        let usual = ["agent", "--ip=127.0.0.1", "--port=0", "--access=cluster", "--tls=require"];
        let arguments = [&usual[..], &[&join, &token, "--hostname", host, "--work-dir", &work_dir]];
        agents.push(Role::start(place.binary(), &arguments.concat())?.stopped_in_order());
    }
    cluster.until_agents(2).await?;
    bench.starts(report).await?;
    bench.moves(flags, 4, ["move, large files", "its pause"], report).await?;
    bench.moves(flags, flags.files, ["move, small files", "its pause"], report).await?;
    report.note("limit of a move: tar through socat with TLS, and sync");
    report.note(
        "limit of a pause: cat of all files. The pause is without that of a restart in place",
    );
    Ok(())
}

impl Bench {
    async fn starts(&self, report: &mut Report) -> anyhow::Result<()> {
        let start = async |volume: &Option<usize>, round: usize| {
            // A volume that was last used that many rounds ago has no claim any more.
            let name = volume.map(|period| format!("start-{period}-{}", round % period));
            let took = self.deploy(name.as_deref()).await?;
            self.remove().await?;
            sleep(Duration::from_millis(100)).await;
            Ok(took)
        };
        let [none, new, unused] = medians(&[None, Some(1_000), Some(10)], 30, start).await?;
        report.add(Figure::alone("start without a volume", "ms", vec![none]));
        report.add(milliseconds("added by a new volume", vec![new - none], 10.0));
        report.add(milliseconds("added by an existing volume", vec![unused - none], 10.0));
        Ok(())
    }

    async fn moves(
        &self,
        flags: &Flags,
        files: u64,
        names: [&'static str; 2],
        report: &mut Report,
    ) -> anyhow::Result<()> {
        let (volume, folders) = (format!("moved-{files}"), files.div_ceil(1_000));
        let bytes = flags.megabytes * 1_000_000;
        self.deploy(Some(&volume)).await?;
        let fill =
            format!("head -c {} /dev/urandom | split -a 3 -b {}", bytes / folders, bytes / files);
        let fill = format!("for it in $(seq {folders}); do mkdir $it; {fill} - $it/; done");
        shell(&self.locate(&volume).await?.0, &fill)?;
        let figure = |name, unit, must| Figure { must, ..Figure::alone(name, unit, Vec::new()) };
        let mut speed = figure(names[0], "MB/s", Must::RatioAtLeast(0.8));
        let mut pause = figure(names[1], "ms", Must::RatioAtMost(1.2));
        let rate = |milliseconds: f64| flags.megabytes as f64 * 1e3 / milliseconds;
        for _ in 0..flags.runs {
            let (data, other) = self.locate(&volume).await?;
            let read = || shell(&data, "find . -type f -exec cat {} + >/dev/null");
            // All measurements find the data in the page cache, and nothing waits to be written.
            shell(&data, "sync -f .").and(read())?;
            pause.limit.push(read()?);
            speed.limit.push(rate(self.copy_with_tar(&data)?));
            self.until_started(Method::DELETE, "/v2/apps/app/tasks", &Value::Null).await?;
            let restart = self.pause().await?;
            sleep(Duration::from_secs(2)).await;
            // Deleting the old copy would disturb the next run.
            let order = json!({"step": "begin", "agent": other, "keepSeconds": 3_600});
            let path = format!("/objects/volumes/{volume}/move");
            speed.runs.push(rate(self.until_started(Method::POST, &path, &order).await?));
            pause.runs.push(self.pause().await? - restart);
            let (moved, _) = self.locate(&volume).await?;
            ensure!(moved != data, "the move has failed");
            shell(&data, &format!("diff -rq -x log . '{}'", moved.display()))?;
        }
        report.add(speed);
        report.add(pause);
        self.remove().await
    }

    fn copy_with_tar(&self, data: &Path) -> anyhow::Result<f64> {
        let (port, socat) = (free_address()?.port(), "socat -u -b 131072");
        let script = format!(
            "copy=$(mktemp -d -p .)
             {socat} OPENSSL-LISTEN:{port},bind=127.0.0.1,cert=cert,key=key,verify=0 - | tar -x -b 128 -C $copy &
             tar -c -b 128 -C '{}' . | {socat} - OPENSSL:127.0.0.1:{port},verify=0,retry=200,interval=0.01
             wait $!; sync -f .",
            data.display()
        );
        shell(&self.dir, &script)
    }

    /// A volume's data, and the id of the other agent.
    async fn locate(&self, volume: &str) -> anyhow::Result<(PathBuf, Value)> {
        let get = async |path: &str| {
            let answer = self.api.call(Method::GET, path, &Value::Null).await?;
            anyhow::Ok(serde_json::from_slice::<Value>(&answer)?)
        };
        let status = &get(&format!("/objects/volumes/{volume}")).await?["status"];
        let (host, id) = status["agent"]["hostname"]
            .as_str()
            .zip(status["id"].as_str())
            .context("it has data")?;
        let agents = &get("/slaves").await?["slaves"];
        let other = agents[usize::from(agents[0]["hostname"] == host)]["id"].clone();
        Ok((self.dir.join(format!("{host}/cluster-volumes-v1/volumes/{id}/data")), other))
    }

    async fn deploy(&self, volume: Option<&str>) -> anyhow::Result<f64> {
        let mount = |name| json!({"containerPath": "data", "mode": "RW", "external": {"name": name, "provider": "meros"}});
        let app = json!({
            "id": "/app", "cmd": format!("DATA=$PWD/data; cd '{}'; {TASK}", self.dir.display()),
            "cpus": 0.1, "mem": 32, "portDefinitions": [], "backoffSeconds": 0,
            "container": {"type": "MESOS", "volumes": Vec::from_iter(volume.map(mount))},
        });
        self.until_started(Method::POST, "/v2/apps", &app).await
    }

    async fn remove(&self) -> anyhow::Result<()> {
        self.api.call(Method::DELETE, "/v2/apps/app?force=true", &Value::Null).await?;
        self.api.until("/v2/deployments", "[]").await
    }

    /// The milliseconds from a request to the next start of a task.
    async fn until_started(&self, method: Method, path: &str, body: &Value) -> anyhow::Result<f64> {
        fs::write(self.dir.join("started"), "")?;
        let began = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64() * 1e3;
        self.api.call(method, path, body).await?;
        Ok(self.time_of("started").await? - began)
    }

    async fn pause(&self) -> anyhow::Result<f64> {
        Ok(self.time_of("started").await? - self.time_of("ended").await?)
    }

    async fn time_of(&self, event: &str) -> anyhow::Result<f64> {
        let began = Instant::now();
        loop {
            if let Ok(nanoseconds) = fs::read_to_string(self.dir.join(event))?.trim().parse::<f64>()
            {
                return Ok(nanoseconds / 1e6);
            }
            ensure!(began.elapsed() < PATIENCE, "no task has {event}");
            sleep(Duration::from_millis(50)).await;
        }
    }
}
