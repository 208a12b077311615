//! Runs a credential helper: a program `docker-credential-NAME` in the agent's `PATH`.

use std::ffi::OsStr;
use std::io;
use std::process::Stdio;
use std::time::Duration;

use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tracing::warn;

use super::file::RegistryAuth;
use crate::manifest;
use meros_proto::image_name::{DEFAULT_REGISTRY, same_registry};

const HELPER_TIME_MAX: Duration = Duration::from_secs(30);
const OUTPUT_BYTES_MAX: u64 = 1 << 20;
/// The name under which `docker login` stores Docker Hub's credentials.
const HUB: &str = "https://index.docker.io/v1/";
/// As a user's name, it marks the secret as a refresh token.
const TOKEN: &str = "<token>";

#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    username: String,
    secret: String,
}

/// `None`: the helper has nothing for this registry. The error is for the task, so it has none of the output.
pub(super) async fn ask(
    name: &str,
    path: Option<&OsStr>,
    registry: &str,
) -> Result<Option<RegistryAuth>, String> {
    let program = format!("docker-credential-{name}");
    let failed = |why: &str| format!("the credential helper {program:?} {why}");
    if name.contains('/') {
        return Err(failed("is not the name of a program"));
    }
    let mut command = Command::new(&program);
    command.arg("get").envs(path.map(|path| ("PATH", path)));
    let asked =
        run(command, if same_registry(registry, DEFAULT_REGISTRY) { HUB } else { registry });
    let (has_succeeded, output, errors) = match tokio::time::timeout(HELPER_TIME_MAX, asked).await {
        Ok(Ok(ended)) => ended,
        Ok(Err(error)) if error.kind() == io::ErrorKind::NotFound => {
            return Err(failed("is not in the agent's PATH"));
        }
        Ok(Err(error)) => return Err(failed(&format!("can't run: {error}"))),
        Err(_) => return Err(failed(&format!("took more than {} s", HELPER_TIME_MAX.as_secs()))),
    };
    if !has_succeeded {
        if output.starts_with(b"credentials not found") {
            return Ok(None);
        }
        let said = format!("{:.500}", String::from_utf8_lossy(&[output, errors].concat()).trim());
        warn!(program, registry, said, "a credential helper failed");
        return Err(failed("failed: the agent's log has its output"));
    }
    let Answer { username, secret } =
        manifest::parse("it", &output).map_err(|_| failed("printed no credentials"))?;
    let mut auth = RegistryAuth::empty(registry);
    match &*username {
        TOKEN => auth.identity_token = secret,
        _ => (auth.user, auth.password) = (username, secret),
    }
    Ok(auth.unless_empty())
}

/// Returns whether it has succeeded, and both of its outputs.
async fn run(mut command: Command, server: &str) -> io::Result<(bool, Vec<u8>, Vec<u8>)> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn()?;
    if let Some(mut input) = child.stdin.take() {
        // A helper that needs no input may have ended.
        let _ = input.write_all(server.as_bytes()).await;
    }
    let (output, errors) = tokio::try_join!(read(child.stdout.take()), read(child.stderr.take()))?;
    Ok((child.wait().await?.success(), output, errors))
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await?;
    }
    Ok(bytes)
}
