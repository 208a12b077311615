//! `meros job run`: starts a job, or makes one from a command.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meros_api::jobs::Run;
use meros_api::workload::{JobTask, Parameter};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::outage::{is_outage, outlast};
use meros_cli_shared::cluster::joining;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::registry_auth::Login;
use meros_draft::constraints::{Constraint, constraint};
use meros_draft::mounts::{self, Mount};
use meros_draft::secrets::{self, Attachment};
use meros_draft::{Draft, named_volumes, units};
use meros_sdk::http::{Method, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};

use super::session::{Session, replace_entrypoint};
use super::{files, follow, job_path, parallel, run_path, title};
use crate::exec::{ENTER, Streams};
use crate::signals::interrupted_or_ended;

/// A job without a name or a schedule is deleted so long after its run.
pub const KEPT: Duration = Duration::from_hours(24);
/// The same for one whose outputs or logs are stored.
const KEPT_WITH_FILES: Duration = Duration::from_hours(7 * 24);
/// A script travels in a variable, which Linux limits to 128 KiB.
const SCRIPT_BYTES_MAX: u64 = 100_000;
/// Files travel in the job's definition, which is limited to 256 KiB.
const FILES_BYTES_MAX: u64 = 100_000;
const RUN_SCRIPT: &str = r#"s=$MESOS_SANDBOX/script; printf %s "$JOB_SCRIPT" >"$s" && chmod +x "$s" && unset JOB_SCRIPT && exec "$s""#;
const NOT_IN_SESSIONS: [&str; 12] = [
    "job",
    "no_wait",
    "json",
    "name",
    "cron",
    "array",
    "every_agent",
    "retries",
    "nodes",
    "upload",
    "input",
    "output",
];

#[derive(Debug, clap::Args)]
pub(super) struct Flags {
    /// A submitted job
    #[arg(value_parser = super::job_id, conflicts_with_all = ["Settings", "nodes"], required_unless_present_any = ["command", "image"])]
    pub(super) job: Option<String>,
    /// A program on the agents or a local script (./NAME), and its arguments. With JOB: more arguments for it
    #[arg(last = true)]
    command: Vec<String>,
    /// Return once the run is accepted
    #[arg(short = 'd', long, visible_alias = "detach")]
    no_wait: bool,
    /// Start JOB only if none of its runs has this token
    #[arg(long, requires = "job")]
    token: Option<String>,
    /// Print the run as JSON when it has ended, instead of its output. With --no-wait: at once
    #[arg(long)]
    json: bool,
    /// Send standard input to the command
    #[arg(short, long, requires = "command", conflicts_with_all = NOT_IN_SESSIONS)]
    interactive: bool,
    /// Give the command a terminal
    #[arg(short, long, requires = "command", conflicts_with_all = NOT_IN_SESSIONS)]
    tty: bool,
    #[command(flatten)]
    pub(super) confirmation: Confirmation,
    #[command(flatten)]
    settings: Settings,
}

#[derive(Debug, clap::Args)]
struct Settings {
    /// The command only holds the resources of a [`Session`].
    #[arg(skip)]
    is_session: bool,
    /// The new job's id. A named job is kept until it is removed
    #[arg(long, value_name = "ID", value_parser = super::job_id)]
    name: Option<String>,
    /// Run at these times instead of now, such as '30 2 * * MON-FRI' or @daily
    #[arg(long, value_name = "SCHEDULE")]
    cron: Option<String>,
    /// The time zone of --cron, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE", requires = "cron")]
    time_zone: Option<String>,
    /// CPUs of each task [default: 0.1]
    #[arg(long, value_parser = units::cpus)]
    cpus: Option<f64>,
    /// Memory of each task, such as 512m [default: 128m]
    #[arg(long, visible_alias = "mem", value_parser = units::mebibytes)]
    memory: Option<f64>,
    /// Disk space of each task, such as 10g
    #[arg(long, value_parser = units::mebibytes)]
    disk: Option<f64>,
    /// GPUs of each task
    #[arg(long, value_name = "N")]
    gpus: Option<u32>,
    /// Run as this user: one of the image, or else of the agent's host
    #[arg(short, long)]
    user: Option<String>,
    /// Start in this directory [default: the image's, or the sandbox]
    #[arg(long, value_name = "DIRECTORY")]
    workdir: Option<String>,
    /// The size of /dev/shm, such as 1g
    #[arg(long, requires = "image", value_name = "SIZE", value_parser = units::mebibytes)]
    shm_size: Option<f64>,
    /// Run in a container of this Docker image
    #[arg(long, value_parser = meros_draft::words::image)]
    image: Option<String>,
    /// Join networks; or bridge, host or none [default: the network `default` if the cluster has a pool, else host, or bridge where a namespace forbids that]
    #[arg(long, value_name = "NETWORK", requires = "image", value_delimiter = ',', value_parser = network)]
    network: Vec<String>,
    /// Mount a directory of the agent, or a volume by its name
    #[arg(short, long, requires = "image", value_name = "SOURCE:TARGET[:ro]", value_parser = mounts::volume)]
    volume: Vec<Mount>,
    /// Mount something, as `meros app run` does
    #[arg(long, requires = "image", value_name = "MOUNT", value_parser = mounts::mount)]
    mount: Vec<Mount>,
    /// Set a variable
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = variable)]
    env: Vec<(String, String)>,
    /// Give it a secret, as `meros app run` does. Without an image its file is in the sandbox
    #[arg(long, value_name = "NAME|source=NAME,env=VARIABLE", value_parser = secrets::secret)]
    secret: Vec<Attachment>,
    /// Give it a config, likewise
    #[arg(long, value_name = "NAME|source=NAME,target=PATH", value_parser = secrets::config)]
    config: Vec<Attachment>,
    /// Give its tasks the token of this identity
    #[arg(long, value_name = "NAME")]
    task_identity: Option<String>,
    /// Store your login to the image's registry as a secret, with which agents pull it
    #[arg(long, requires = "image", requires = "name")]
    with_registry_auth: bool,
    /// Send a local file into the sandbox of each task
    #[arg(long, value_name = "FILE")]
    file: Vec<PathBuf>,
    /// Send a folder, without what .gitignore and .dockerignore exclude. The command starts in its copy
    #[arg(long, value_name = "FOLDER", conflicts_with_all = ["file", "workdir"])]
    upload: Option<PathBuf>,
    /// Put the outputs of a job's last successful run there, or those of JOB/RUN
    #[arg(long, value_name = "JOB[/RUN]", value_parser = input, conflicts_with_all = ["file", "workdir"])]
    input: Vec<(String, Option<u64>)>,
    /// Store this file or folder when the task has ended, for `meros job fetch` and --input
    #[arg(long, value_name = "PATH", conflicts_with_all = ["file", "workdir"])]
    output: Vec<String>,
    /// Store its logs then, so that they outlast its host. --upload, --input and --output do so too
    #[arg(long)]
    keep_logs: bool,
    /// Where it may run: rack==r1, rack!=r1
    #[arg(long, value_parser = constraint)]
    constraint: Vec<Constraint>,
    /// Run N tasks, with JOB_COMPLETION_INDEX from 0
    #[arg(long, value_name = "N")]
    array: Option<u32>,
    /// Run one task on each agent that meets the constraints
    #[arg(long, conflicts_with = "array")]
    every_agent: bool,
    /// At most N tasks at once
    #[arg(long, value_name = "N")]
    parallelism: Option<u32>,
    /// Try a failed task up to N more times
    #[arg(long, value_name = "N")]
    retries: Option<u32>,
    /// Send a task SIGTERM after this time, such as 10m
    #[arg(long, value_parser = units::duration)]
    time_limit: Option<Duration>,
    /// The time from then until SIGKILL [default: 30s]
    #[arg(long, value_name = "TIME", requires = "time_limit", value_parser = units::duration)]
    time_limit_grace: Option<Duration>,
    /// Priority class, as `meros priority list` lists them
    #[arg(long, value_name = "NAME", value_parser = crate::priorities::name)]
    priority_class: Option<String>,
    #[command(flatten)]
    gang: parallel::Gang,
}

fn input(text: &str) -> Result<(String, Option<u64>), &'static str> {
    let (job, run) = text.split_once('/').map_or((text, None), |(job, run)| (job, Some(run)));
    Ok((super::job_id(job)?, run.map(str::parse).transpose().map_err(|_| "write JOB or JOB/RUN")?))
}

fn variable(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(name, value)| (name.into(), value.into())).ok_or("write NAME=VALUE")
}

pub(super) async fn run(batch: &Api, master_address: &str, flags: Flags) -> Result<(), Failure> {
    let master = &Api::master(master_address);
    let Flags { job, command, no_wait, token, json, interactive, tty, mut settings, .. } = flags;
    if interactive || tty {
        settings.is_session = true;
        let session =
            Session::new(settings.image.is_some(), command, Streams { interactive, tty })?;
        let workdir = settings.workdir.clone().filter(|_| settings.image.is_none());
        let (job, _) = create(batch, master_address, settings, &session.holder()).await?;
        let run = submit(batch, &job, json!({})).await?;
        stopping_at_interrupt(batch, &run, follow::until_running(batch, &run)).await?;
        return session.run(batch, master_address, &run, workdir).await;
    }
    let (job, args) = match job {
        Some(job) => (job, command),
        None => {
            let is_scheduled = settings.cron.is_some();
            let (job, stored) = create(batch, master_address, settings, &command).await?;
            if is_scheduled {
                match json {
                    true => outln!("{stored:#}"),
                    false => {
                        outln!(
                            "submitted {job}; next run: {}",
                            super::report::next_run(
                                &serde_json::from_value(stored).unwrap_or_default()
                            )
                        );
                    }
                }
                return Ok(());
            }
            (job, Vec::new())
        }
    };
    let parameters = json!({"args": args, "token": token});
    if !json {
        return start(batch, master, &job, &parameters, no_wait).await;
    }
    let mut run = submit(batch, &job, parameters).await?;
    if !no_wait {
        run = stopping_at_interrupt(batch, &run, follow::until_ended(batch, run.id)).await?;
    }
    outln!("{:#}", json!(run));
    if no_wait { Ok(()) } else { follow::result_of(&run) }
}

/// Asks again during a failover. The token makes sure that it gets only one run.
async fn submit(batch: &Api, job: &str, mut parameters: Value) -> Result<Run, Failure> {
    if parameters["token"].is_null() {
        parameters["token"] = new_suffix().into();
    }
    let path = job_path(job) + "/runs";
    outlast(async || batch.post(&path, Some(&parameters)).await).await
}

/// Starts a run. Unless it `is_detached`, prints its output and ends as it does.
pub async fn start(
    batch: &Api,
    master: &Api,
    job: &str,
    parameters: &Value,
    is_detached: bool,
) -> Result<(), Failure> {
    let run = submit(batch, job, parameters.clone()).await?;
    if is_detached {
        outln!("{job} {}", run.id);
        return Ok(());
    }
    stopping_at_interrupt(batch, &run, follow::wait(batch, master, &run)).await
}

/// Waits for a run without naming it, and ends as it does. Ctrl-C or SIGTERM stops one whose output is printed.
pub async fn attend(
    batch: &Api,
    master: &Api,
    run: &Run,
    prints_output: bool,
) -> Result<(), Failure> {
    if !prints_output {
        return follow::result_of(&follow::until_ended(batch, run.id).await?);
    }
    stopping_silently(batch, run, follow::wait(batch, master, run)).await
}

async fn stopping_at_interrupt<T>(
    batch: &Api,
    run: &Run,
    waiting: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    // Ctrl-C must stop the run as soon as its title is shown.
    let announced = async {
        errln!("{}", title(run));
        waiting.await
    };
    stopping_silently(batch, run, announced).await
}

async fn stopping_silently<T>(
    batch: &Api,
    run: &Run,
    waiting: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::select! {
        // The signals are caught before `waiting` prints anything.
        biased;
        code = interrupted_or_ended() => {
            batch.call(Method::POST, &(run_path(run.id) + "/stop"), None).await?;
            Err(Failure::new(format!("{} is being stopped", title(run))).exit_code(code))
        }
        result = waiting => result,
    }
}

/// Makes a job from a command, and returns its id and the server's view of it.
async fn create(
    batch: &Api,
    master_address: &str,
    mut settings: Settings,
    command: &[String],
) -> Result<(String, Value), Failure> {
    let job = match &settings.name.as_deref().map(namespace::job_id) {
        None => namespace::job_id(&new_id(command.first().or(settings.image.as_ref()))),
        Some(name) => match batch.get::<Value>(&job_path(name)).await {
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => name.clone(),
            Err(failure) => return Err(failure),
            Ok(_) => {
                return Err(Failure::new(format!("the job {name} exists")).hint(format!(
                    "`meros job run {name}` runs it, and `meros job remove {name}` frees its name"
                )));
            }
        },
    };
    let login = settings.with_registry_auth.then(|| Login::find(&job, settings.image.as_deref()));
    let login = login.transpose()?.flatten();
    settings.secret.extend(login.as_ref().map(Login::attachment).transpose()?);
    if settings.network.is_empty()
        && settings.image.is_some()
        && joining::is_default(master_address).await?
    {
        settings.network.push(meros_draft::networks::DEFAULT.to_owned());
    }
    let names = settings.network.iter().map(String::as_str);
    let names = Vec::from_iter(names.filter(|it| meros_namespaces::may_name_cluster_network(it)));
    joining::check(master_address, &job, &names).await?;
    let mut inputs = match &settings.upload {
        Some(folder) => files::upload(master_address, &job, folder).await?,
        None => Vec::new(),
    };
    for (name, run) in &settings.input {
        let job = super::whole_id(batch, &namespace::job_id(name)).await?;
        inputs.push(json!({"job": job, "run": run}));
    }
    let definition = definition(settings, command, inputs)?;
    if let Some(login) = login {
        login.store(master_address).await?;
    }
    crate::priorities::warn_of_unknown(&Api::master(master_address), &definition).await;
    let option = |path: &str| match path {
        "/id" => Some("--name".to_owned()),
        "/task/outputs" => Some("--output".to_owned()),
        _ if path.starts_with("/task/docker/network") => Some("--network".to_owned()),
        _ => path.starts_with("/schedules").then(|| "--cron".to_owned()),
    };
    let put = async || batch.call(Method::PUT, &job_path(&job), Some(&definition)).await;
    let stored = match put().await {
        Err(failure) if failure.is_answer() && is_outage(&failure) => outlast(put).await,
        stored => stored,
    };
    Ok((job, stored.map_err(|failure| failure.name_fields(option))?))
}

/// The program's name, and a suffix that differs each time.
fn new_id(program: Option<&String>) -> String {
    let file = program.and_then(|path| path.rsplit('/').next()).unwrap_or_default();
    let name: String = file.chars().take_while(char::is_ascii_alphanumeric).take(30).collect();
    format!("{}-{}", if name.is_empty() { "job" } else { &name }, new_suffix())
}

pub fn new_suffix() -> String {
    format!("{:012x}", RandomState::new().hash_one(SystemTime::now()) >> 16)
}

fn definition(
    settings: Settings,
    command: &[String],
    inputs: Vec<Value>,
) -> Result<Value, Failure> {
    for Constraint { text, warning, .. } in &settings.constraint {
        warning.iter().for_each(|warning| errln!("warning: --constraint {text}: {warning}"));
    }
    let constraints =
        settings.constraint.into_iter().map(|it| it.value).filter(|it| !it.is_empty());
    let is_temporary = settings.name.is_none() && settings.cron.is_none();
    let schedule = settings.cron.map(|cron| json!({"cron": cron, "timeZone": settings.time_zone}));
    let mut app = Draft::default();
    app.edit("--image").container.docker.image.set_if_some(settings.image.clone());
    for mount in settings.volume.iter().chain(&settings.mount) {
        mount.add_to(&mut app, !settings.every_agent)?;
    }
    let container = app.container.clone();
    settings.secret.iter().chain(&settings.config).for_each(|it| it.add_to(&mut app, ""));
    let task = json!({
        "args": command,
        "fetch": fetches(&settings.file)?,
        "cpus": settings.cpus,
        "mem": settings.memory,
        "disk": settings.disk,
        "env": Value::from_iter(settings.env),
        "constraints": Value::from_iter(constraints),
        "docker": settings.image.as_ref().map(|_| &container.docker),
        "timeLimitSeconds": settings.time_limit.map(|limit| limit.as_secs_f64()),
    });
    let mut task = JobTask::deserialize(task).map_err(|error| Failure::new(error.to_string()))?;
    if let Some(volumes) = container.volumes.given() {
        task.docker.volumes.set(named_volumes::for_job(volumes));
    }
    if !settings.network.is_empty() {
        meros_draft::networks::set_of_job(&mut task.docker, &settings.network);
    }
    secrets::move_to_task(&app, &mut task);
    if let [path, args @ ..] = command
        && settings.upload.is_none()
        && (path.starts_with("./") || path.starts_with("../"))
    {
        task.env.insert("JOB_SCRIPT".to_owned(), script(path)?);
        (task.cmd, task.args) = (RUN_SCRIPT.into(), args.to_vec().into());
    }
    task.gpus.set_if_some(settings.gpus);
    task.time_limit_grace_seconds.set_if_some(settings.time_limit_grace.map(|it| it.as_secs_f64()));
    let has_files = !inputs.is_empty() || !settings.output.is_empty() || settings.keep_logs;
    if has_files {
        let outputs = settings.output.iter().map(|it| it.strip_prefix("./").unwrap_or(it));
        task.inputs.set(inputs);
        task.outputs.extend(outputs.map(str::to_owned));
        task.keep_logs.set(settings.keep_logs);
    }
    if settings.is_session && settings.image.is_some() {
        replace_entrypoint(&mut task, command);
    }
    let shm_size = settings.shm_size.map(|mebibytes| format!("{}k", (mebibytes * 1024.0).ceil()));
    set_process(&mut task, settings.user, settings.workdir, shm_size);
    let mut job = json!({
        "description": command.join(" "),
        "task": task,
        "completions": settings.array,
        "everyAgent": settings.every_agent,
        "parallelism": settings.parallelism,
        "priorityClass": settings.priority_class,
        "retry": {"limit": settings.retries},
        "schedules": Vec::from_iter(schedule),
        "deleteAfterSeconds": is_temporary.then_some(if has_files { KEPT_WITH_FILES } else { KEPT }.as_secs()),
    });
    settings.gang.add_to(&mut job, command);
    if let Some(name) = settings.task_identity {
        job["labels"][meros_proto::labels::TASK_IDENTITY] = json!(name);
    }
    Ok(job)
}

/// In an image these are options of the container.
fn set_process(
    task: &mut JobTask,
    user: Option<String>,
    workdir: Option<String>,
    shm_size: Option<String>,
) {
    if task.docker.image.is_given() {
        for (key, value) in [("user", user), ("workdir", workdir), ("shm-size", shm_size)] {
            if let Some(value) = value {
                meros_draft::push(&mut task.docker.parameters, Parameter::new(key, &value));
            }
        }
        return;
    }
    task.user.set_if_some(user);
    let Some(directory) = workdir else { return };
    let shell = |script: &str| ["sh", "-c", script, "sh"].map(str::to_owned);
    let script = task.cmd.text().map(|line| shell(&format!(r#"{line} "$@""#)));
    task.cmd.unset();
    let enter = shell(ENTER).into_iter().chain([directory]);
    task.args.splice(..0, enter.chain(script.into_iter().flatten()));
}

/// Parses `NAME` or `name=NAME`.
fn network(text: &str) -> Result<String, String> {
    match text.split_once('=').unwrap_or(("name", text)) {
        ("name", "") => Err("a name is empty".to_owned()),
        ("name", name) => Ok(name.to_owned()),
        (key, _) => Err(format!("{key} isn't supported for a job: give only names of networks")),
    }
}

/// Entries of `fetch` that hold the files themselves.
fn fetches(files: &[PathBuf]) -> Result<Vec<Value>, Failure> {
    let (mut all, mut bytes_left) = (Vec::<Value>::new(), FILES_BYTES_MAX);
    for path in files {
        let failure = |why: &str| Failure::new(format!("--file {}: {why}", path.display()));
        let mut content = Vec::new();
        File::open(path)
            .and_then(|file| file.take(bytes_left + 1).read_to_end(&mut content))
            .map_err(|error| failure(&error.to_string()))?;
        bytes_left = bytes_left.checked_sub(content.len() as u64).ok_or_else(|| {
            failure(&format!("the files are larger than {FILES_BYTES_MAX} bytes"))
                .hint("put large input into the image, or name its URL in `fetch` of a job's file")
        })?;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if matches!(&*name, "stdout" | "stderr" | "script")
            || all.iter().any(|it| it["destPath"] == *name)
        {
            return Err(failure("the sandbox has another file of this name"));
        }
        let uri = format!("data:;base64,{}", STANDARD.encode(content));
        all.push(json!({"uri": uri, "destPath": name, "extract": false}));
    }
    Ok(all)
}

fn script(path: &str) -> Result<String, Failure> {
    let failure = |why: String| {
        Failure::new(format!("{path}: {why}")).hint(
            "a relative path is a script that is sent along; name other programs as the agents do",
        )
    };
    if std::fs::metadata(path).is_ok_and(|file| file.len() > SCRIPT_BYTES_MAX) {
        return Err(failure(format!("larger than {SCRIPT_BYTES_MAX} bytes")));
    }
    match meros_runtime::text_file::read(Path::new(path)) {
        Ok(text) if text.contains('\0') => Err(failure("not a text file".into())),
        Ok(text) => Ok(text.replace("\r\n", "\n")),
        Err(error) => Err(failure(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args, Command, FromArgMatches};

    use super::*;

    #[test]
    fn commas_separate_networks_and_an_alias_is_refused() {
        let networks = |value| {
            let line = ["run", "--image", "x", "--network", value];
            let matches = Settings::augment_args(Command::new("run")).try_get_matches_from(line)?;
            Settings::from_arg_matches(&matches).map(|it| it.network)
        };
        assert_eq!(networks("a,name=b").unwrap(), ["a", "b"]);
        for (value, says) in [("a,alias=b", "alias isn't supported"), ("a,", "is empty")] {
            assert!(networks(value).is_err_and(|it| it.to_string().contains(says)), "{value}");
        }
    }
}
