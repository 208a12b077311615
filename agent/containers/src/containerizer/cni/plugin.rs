//! Runs one CNI plugin with a deadline.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};

use meros_proto::spans;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;

use super::flags::CniFlags;

const OUTPUT_BYTES_MAX: u64 = 1 << 20;

/// Kills a plugin and its children, unless it has ended.
struct Group(Option<Pid>);

impl Drop for Group {
    fn drop(&mut self) {
        let _ = self.0.map(|it| kill_process_group(it, Signal::KILL));
    }
}

pub(super) fn find(flags: &CniFlags, program: &str) -> Result<PathBuf, String> {
    let is_program = |file: &PathBuf| {
        file.metadata().is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
    };
    let directories = flags.plugins_dirs();
    let searched = directories.split(':').filter(|it| !it.is_empty() && !program.contains('/'));
    let found = searched.map(|it| Path::new(it).join(program)).find(is_program);
    found.ok_or_else(|| format!("there is no plugin {program:?} in {directories}"))
}

/// Returns what the plugin has printed, or `Null` if that isn't JSON. The error is for the user.
pub(super) async fn call(
    flags: &CniFlags,
    (program, verb): (&str, &str),
    variables: &[(&str, &str)],
    input: &Value,
) -> Result<Value, String> {
    let mut command = Command::new(find(flags, program)?);
    command.env("CNI_COMMAND", verb).env("CNI_PATH", flags.plugins_dirs());
    command.envs(variables.iter().copied());
    let fail = |why: String| format!("{verb} of the CNI plugin {program} {why}");
    let ended = tokio::time::timeout(flags.timeout(), run(command, input.to_string())).await;
    let (status, output, errors) = ended
        .map_err(|_| fail(format!("took more than {}", spans::text(flags.timeout()))))?
        .map_err(|error| fail(format!("can't run: {error}")))?;
    let answer: Value = serde_json::from_slice(&output).unwrap_or_default();
    if status.success() {
        return Ok(answer);
    }
    let why = match (answer["msg"].as_str(), answer["details"].as_str()) {
        (Some(message), Some(details)) if !details.is_empty() => format!("{message}: {details}"),
        (Some(message), _) => message.to_owned(),
        _ => format!("{status}: {}", String::from_utf8_lossy(&[output, errors].concat())),
    };
    Err(fail(format!("failed: {:.500}", Vec::from_iter(why.split_whitespace()).join(" "))))
}

/// Kills the plugins that an earlier agent left running for these attachments. Blocks.
pub(super) fn kill_leftovers(is_ours: impl Fn(&[u8]) -> bool) {
    let marked = meros_launcher::tree::marked(b"CNI_CONTAINERID=", |_| None);
    for pid in marked.iter().filter(|it| is_ours(&it.1)).filter_map(|it| Pid::from_raw(it.0)) {
        // It may have ended meanwhile.
        let _ = kill_process(pid, Signal::KILL);
    }
}

async fn run(mut command: Command, input: String) -> io::Result<(ExitStatus, Vec<u8>, Vec<u8>)> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.process_group(0).spawn()?;
    let mut group = Group(child.id().and_then(|it| Pid::from_raw(it.cast_signed())));
    let stdin = child.stdin.take();
    let write = async move {
        if let Some(mut stdin) = stdin {
            // A plugin that fails may not read it.
            let _ = stdin.write_all(input.as_bytes()).await;
        }
    };
    let ((), output, errors) =
        tokio::join!(write, read(child.stdout.take()), read(child.stderr.take()));
    let status = child.wait().await?;
    group.0.take();
    Ok((status, output?, errors?))
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(mut pipe) = pipe {
        (&mut pipe).take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await?;
        tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await?;
    }
    Ok(bytes)
}
