//! `sbatch`, and `srun` outside a job.

use std::io::Read;
use std::path::Path;

use meros_api::jobs::Run;
use meros_cli_shared::client::outage::outlast;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_tasks::job::run::{attend, new_suffix};
use meros_cli_tasks::job::{input, job_path};
use meros_jobs::slurm::{SlurmJob, run_of};
use meros_sdk::http::{Method, StatusCode};
use rustix::fs::FileType;
use serde_json::{Value, json};

use crate::options::{Options, Table};
use crate::{Cluster, login_name, records, request, step};

/// The job of each user has this before the user's name.
pub(crate) const JOB_PREFIX: &str = "slurm-";
/// It travels in a variable, which Linux limits to 128 KiB.
const SCRIPT_BYTES_MAX: u64 = 120_000;
const HISTORY: u32 = 10_000;

const SBATCH: Table = "account/A= array/a= chdir/D= comment= constraint/C= cpus-per-gpu= cpus-per-task/c= dependency/d= \
    distribution/m= error/e= exclude/x= export= get-user-env? gpus/G= gpus-per-node= gpus-per-task= gpu-bind= gres= hint= input/i= \
    job-name/J= kill-on-invalid-dep= mail-type= mail-user= mem= mem-per-cpu= mem-per-gpu= mincpus= nice? no-requeue nodelist/w= \
    nodes/N= ntasks/n= ntasks-per-core= ntasks-per-node= open-mode= output/o= oversubscribe/s parsable partition/p= qos/q= quiet/Q requeue \
    signal= threads-per-core= time/t= time-min= tmp= wait/W wckey= wrap=";
/// The variables that stand for options.
const VARIABLES: [(&str, &str); 5] = [
    ("SBATCH_ACCOUNT", "account"),
    ("SBATCH_PARTITION", "partition"),
    ("SBATCH_TIMELIMIT", "time"),
    ("SBATCH_MEM_PER_CPU", "mem-per-cpu"),
    ("SBATCH_JOB_NAME", "job-name"),
];

pub(crate) async fn sbatch(cluster: &Cluster, words: &[String]) -> Result<(), Failure> {
    let typed = Options::parse(SBATCH, words, true)?;
    let (name, script) = match (typed.text("wrap"), typed.operands.first()) {
        (Some(_), Some(_)) => {
            return Err(Failure::new("Script arguments not permitted with --wrap option"));
        }
        (Some(line), None) => ("wrap", format!("#!/bin/sh\n{line}\n")),
        (None, file) => {
            (file.map_or("sbatch", |it| file_name(it)), read_script(file.map(String::as_str))?)
        }
    };
    let mut options = directives(&script, name)?;
    options.given.extend(
        VARIABLES
            .iter()
            .filter_map(|(variable, option)| Some((*option, std::env::var(variable).ok()?))),
    );
    if request::MEMORY.iter().any(|it| typed.has(it)) {
        options.given.retain(|name, _| !request::MEMORY.contains(name));
    }
    options.given.extend(typed.given.clone());
    let usual = if options.has("array") { "slurm-%A_%a.out" } else { "slurm-%j.out" };
    let job = SlurmJob {
        name: options.text("job-name").unwrap_or(name).to_owned(),
        output: Some(options.text("output").unwrap_or(usual).to_owned()),
        error: options.text("error").map(str::to_owned),
        input: options.text("input").map(str::to_owned),
        appends: step::appends(&options)?,
        arguments: typed.operands.iter().skip(1).cloned().collect(),
        ..SlurmJob::default()
    };
    if options.has("mail-type") {
        errln!("sbatch: warning: --mail-type has no effect");
    }
    let run = submit(cluster, &options, job, &script).await?;
    match options.has("parsable") {
        true => outln!("{}", run.id),
        false if options.has("quiet") => {}
        false => outln!("Submitted batch job {}", run.id),
    }
    if options.has("wait") {
        attend(&cluster.batch, &cluster.master, &run, false).await
    } else {
        Ok(())
    }
}

/// Makes a job whose only step is this one.
pub(crate) async fn srun(cluster: &Cluster, words: &[String]) -> Result<(), Failure> {
    let mut options = Options::parse(step::SRUN, words, true)?;
    let program =
        options.operands.first().ok_or_else(|| Failure::new("No command given to execute."))?;
    let name = options.text("job-name").unwrap_or(file_name(program)).to_owned();
    let of_step = step::OF_STEP.iter().filter_map(|name| Some((name, options.text(name)?)));
    let of_step = of_step.map(|(name, value)| {
        if value.is_empty() { format!("--{name}") } else { format!("--{name}={value}") }
    });
    let arguments =
        of_step.chain(["--".to_owned()]).chain(options.operands.iter().cloned()).collect();

    let job = SlurmJob { name, arguments, ..SlurmJob::default() };
    let has_input = !options.has("input") && has_redirected_input();
    if has_input {
        // The input can't be sent twice.
        options.given.insert("no-requeue", String::new());
    }
    let taking = if has_input { input::TAKE } else { "" };
    let script = format!("#!/bin/sh\n{taking}\nexec srun \"$@\"\n");
    let run = submit(cluster, &options, job, &script).await?;
    tokio::select! {
        ended = attend(&cluster.batch, &cluster.master, &run, true) => ended,
        failure = input::send(&cluster.batch, &cluster.master_address, &run), if has_input => Err(failure),
    }
}

/// A terminal and `/dev/null` are devices.
fn has_redirected_input() -> bool {
    rustix::fs::fstat(std::io::stdin())
        .is_ok_and(|found| FileType::from_raw_mode(found.st_mode) != FileType::CharacterDevice)
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn read_script(file: Option<&str>) -> Result<String, Failure> {
    let failed = |why: String| Failure::new(format!("{}: {why}", file.unwrap_or("the script")));
    let too_large = || failed(format!("it is larger than {SCRIPT_BYTES_MAX} bytes"));
    let text = match file {
        Some(file) if std::fs::metadata(file).is_ok_and(|it| it.len() > 2 * SCRIPT_BYTES_MAX) => {
            return Err(too_large());
        }
        Some(file) => meros_runtime::text_file::read(Path::new(file)),
        None => std::io::read_to_string(std::io::stdin().take(SCRIPT_BYTES_MAX + 1)),
    };
    match text.map_err(|error| failed(error.to_string()))?.replace("\r\n", "\n").replace('\r', "\n") {
        text if text.len() as u64 > SCRIPT_BYTES_MAX => Err(too_large()),
        text if !text.starts_with("#!") || text.contains('\0') => Err(failed(
            "This does not look like a batch script. The first line must start with #! followed by the path to an interpreter.".into(),
        )),
        text => Ok(text),
    }
}

/// The options of the `#SBATCH` lines before the first command.
fn directives(script: &str, name: &str) -> Result<Options, Failure> {
    let head = script
        .lines()
        .map(str::trim_end)
        .enumerate()
        .take_while(|(_, it)| it.trim().is_empty() || it.trim().starts_with('#'));
    let mut all = Options::default();
    for (number, line) in head {
        // Lines that were copied from web pages often have no-break spaces.
        let line = line.replace(char::is_whitespace, " ");
        let Some(rest) =
            line.strip_prefix("#SBATCH").filter(|it| it.is_empty() || it.starts_with(' '))
        else {
            continue;
        };
        let place = format!("{name}:{}", number + 1);
        let words =
            shlex::split(rest).ok_or_else(|| Failure::new("a quote isn't closed").about(&place))?;
        let options = Options::parse(SBATCH, &words, false).map_err(|it| it.about(&place))?;
        if let Some(word) = options.operands.first() {
            return Err(Failure::new(format!(
                "Invalid directive found in batch script: {word:.80}"
            ))
            .about(&place));
        }
        all.given.extend(options.given);
    }
    Ok(all)
}

async fn submit(
    cluster: &Cluster,
    options: &Options,
    job: SlurmJob,
    script: &str,
) -> Result<Run, Failure> {
    let after =
        prerequisites(cluster, options.text("dependency").unwrap_or_default(), &job.name).await?;
    let definition = request::definition(cluster, options, job, script).await?;
    let (user, batch) = (login_name(), &cluster.batch);
    let name = user.replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', "_");
    let path = job_path(&namespace::job_id(&format!("{JOB_PREFIX}{name}")));
    let body = json!({"token": new_suffix(), "after": after, "definition": definition});
    let post = async || batch.post(&format!("{path}/runs"), Some(&body)).await;
    match outlast(post).await {
        // It is the user's first, or they may have got a Unix user since.
        Err(failure)
            if failure.has_status(StatusCode::NOT_FOUND)
                || failure.has_status(StatusCode::UNPROCESSABLE_ENTITY) => {}
        submitted => return submitted,
    }
    let own = json!({
        "description": format!("What {user} submits with Slurm's commands"),
        "task": {"args": ["true"], "user": user},
        "historyLimit": HISTORY,
    });
    match outlast(async || batch.call(Method::PUT, &path, Some(&own)).await).await {
        Ok(_) => outlast(post).await,
        Err(failure) if failure.has_status(StatusCode::UNPROCESSABLE_ENTITY) => Err(failure.hint(format!(
            "the cluster's admin lets your jobs run as {user}: `meros namespace update {} --unix-user PRINCIPAL={user}`",
            namespace::name()
        ))),
        Err(failure) => Err(failure),
    }
}

/// Reads `afterok:1:2,afterany:3` and `singleton`.
async fn prerequisites(cluster: &Cluster, text: &str, name: &str) -> Result<Vec<Value>, Failure> {
    let invalid = || {
        Failure::new(format!("--dependency={text:.80} isn't supported"))
            .hint("write singleton, or after, afterok, afternotok or afterany with the ids of whole jobs, as in afterok:12:13")
    };
    let mut all = Vec::new();
    for term in text.split(',').filter(|it| !it.is_empty()) {
        let (kind, ids) = term.split_once(':').unwrap_or(("afterany", term));
        if term == "singleton" {
            let mut others = records::all(cluster, true).await?;
            others.retain(|it| it.job.name == name && it.job.user == login_name());
            all.extend(others.iter().map(|it| json!({"run": it.run.id, "on": "end"})));
            continue;
        }
        let on = [
            ("after", "start"),
            ("afterok", "success"),
            ("afternotok", "failure"),
            ("afterany", "end"),
        ];
        let on = on.iter().find(|it| it.0 == kind).ok_or_else(invalid)?.1;
        for id in ids.split(':') {
            let run =
                id.parse().ok().map(run_of).filter(|it| it.1.is_none()).ok_or_else(invalid)?.0;
            all.push(json!({"run": run, "on": on}));
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_kind_of_space_separates_the_words_of_a_directive() {
        let read = |space: char| {
            let script = format!("#!/bin/sh\n#SBATCH{space}--time=5{space}-J{space}night\ntrue\n");
            directives(&script, "script").expect("it is valid").given
        };
        assert_eq!(read(' ').len(), 2);
        for space in ['\t', '\u{a0}', '\u{202f}', '\u{3000}'] {
            assert_eq!(read(space), read(' '), "{space:?}");
        }
    }
}
