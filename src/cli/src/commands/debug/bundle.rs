//! `meros debug bundle`: the state of a cluster in one archive, for a bug report.
//!
//! Passwords hide in commands, URLs, labels and messages. So all text is removed, except that of
//! fields which are known to hold names and states. Logs are free text, and are left out.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::join_all;
use meros_cli_shared::client::addresses::{BatchAddress, Cluster};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::{Agents, State};
use meros_cli_shared::failure::Failure;
use meros_proto::versions::MEROS_VERSION;
use meros_runtime::clock::Clock;
use serde_json::{Value, json};

const MASTER: &[&str] =
    &["/state", "/masters", "/roles", "/maintenance/status", "/metrics/snapshot"];
const MARATHON: &[&str] = &[
    "/v2/info",
    "/v2/apps?embed=tasks",
    "/v2/pods/::status",
    "/v2/deployments",
    "/v2/queue?embed=lastUnusedOffers",
    "/metrics",
];
const BATCH: &[&str] = &["/v1/batch/jobs?limit=10000", "/metrics"];
const AGENT: &[&str] = &["/state", "/containers", "/metrics/snapshot"];
const TIMEOUT: Duration = Duration::from_secs(20);

/// Keys whose text is kept, separated by spaces.
const HARMLESS: &str = "action address affectedApps affectedPods agentId api app appId capabilities \
    container_id createdAt cron dependencies endedAt executor_id frameworkId framework_id frameworks \
    host hostname id ip job jobs leader mode name nextRunAt pid pod ports protocol reason role roles \
    since slaveId slave_id stagedAt startedAt state status taskId timestamp trigger type version";
/// Objects whose keys users choose, which may therefore look harmless.
const FREE_FORM: &[&str] =
    &["env", "environment", "labels", "options", "parameters", "secrets", "attributes"];
const REMOVED: &str = "(removed)";

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// The archive to create
    #[arg(default_value = "meros-debug.tar.gz")]
    file: PathBuf,
    /// How many agents to ask, those that aren't active first
    #[arg(long, default_value_t = 20, value_name = "N")]
    agents: u8,
    #[command(flatten)]
    cluster: Cluster,
    #[command(flatten)]
    batch: BatchAddress,
}

pub(super) async fn run(
    Flags { file, agents: most, cluster, batch }: Flags,
) -> Result<(), Failure> {
    let master = Api::master(&cluster.master);
    let mut agents = Agents::of(&master).await.map(|all| all.slaves).unwrap_or_default();
    agents.sort_by_key(|agent| matches!(agent.state(), State::Active));
    let mut roles = vec![
        ("master".to_owned(), master, MASTER),
        ("marathon".to_owned(), Api::marathon(&cluster.marathon), MARATHON),
        ("batch".to_owned(), batch.api(), BATCH),
    ];
    roles.extend(
        agents
            .iter()
            .take(most.into())
            .map(|it| (format!("agent-{}", file_name(&it.id)), it.api(), AGENT)),
    );

    let requests =
        roles.iter().flat_map(|(role, api, paths)| paths.iter().map(move |path| (role, api, path)));
    let answers = join_all(requests.map(async |(role, api, path)| {
        let answer = tokio::time::timeout(TIMEOUT, api.get::<Value>(path)).await;
        (
            format!("{role}/{}.json", file_name(path)),
            answer.unwrap_or_else(|_| Err(Failure::new("no answer"))),
        )
    }));
    let (mut files, mut missing) = (Vec::new(), Vec::new());
    for (name, answer) in answers.await {
        match answer {
            Ok(mut answer) => {
                redact("", &mut answer);
                files.push((name, answer));
            }
            Err(failure) => missing.push((name, failure)),
        }
    }
    if files.is_empty() {
        return Err(missing.swap_remove(0).1);
    }
    for (name, failure) in &missing {
        errln!("warning: no {name}: {}", failure.to_string().lines().next().unwrap_or_default());
    }
    let (names, apis): (Vec<_>, Vec<_>) =
        roles.into_iter().map(|(name, api, _)| (name, api)).unzip();
    let releases = Value::from_iter(
        names.into_iter().zip(meros_cli_shared::client::api::releases(apis).await),
    );
    let missing = Vec::from_iter(missing.into_iter().map(|(name, _)| name));
    files.push((
        "summary.json".into(),
        json!({"client": MEROS_VERSION, "releases": releases, "missing": missing}),
    ));
    write(&file, &files).map_err(|error| Failure::new(format!("{}: {error}", file.display())))?;
    outln!(
        "wrote {}: {} files. It has host names, addresses and the names of apps.",
        file.display(),
        files.len()
    );
    Ok(())
}

fn file_name(path: &str) -> String {
    let words =
        path.split('?').next().unwrap_or_default().split(|c: char| !c.is_ascii_alphanumeric());
    Vec::from_iter(words.filter(|word| !word.is_empty())).join("-")
}

fn redact(key: &str, value: &mut Value) {
    match value {
        _ if FREE_FORM.contains(&key) => *value = REMOVED.into(),
        Value::Object(flags) if key == "flags" => {
            let is_setting = |text: &str| {
                matches!(text, "" | "true" | "false")
                    || text.parse::<f64>().is_ok()
                    || meros_proto::spans::parse(text).is_ok()
            };
            flags
                .values_mut()
                .filter(|it| !it.as_str().is_some_and(is_setting))
                .for_each(|it| *it = REMOVED.into());
        }
        // An executor's name quotes its command.
        Value::String(text)
            if text.contains("(Command:") || !HARMLESS.split(' ').any(|it| it == key) =>
        {
            *text = REMOVED.into();
        }
        Value::Object(fields) => fields.iter_mut().for_each(|(key, value)| redact(key, value)),
        Value::Array(items) => items.iter_mut().for_each(|item| redact(key, item)),
        _ => {}
    }
}

/// Readable only by the user. An existing file is kept.
fn write(path: &Path, files: &[(String, Value)]) -> io::Result<()> {
    let file = tempfile::NamedTempFile::new_in(std::path::absolute(path)?.with_file_name(""))?;
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (name, content) in files {
        let (text, mut header) = (format!("{content:#}\n"), tar::Header::new_gnu());
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(Clock::start().now().wall.as_millis() / 1_000);
        archive.append_data(&mut header, format!("meros-debug/{name}"), text.as_bytes())?;
    }
    Ok(archive.into_inner()?.finish()?.persist_noclobber(path).map(drop)?)
}
