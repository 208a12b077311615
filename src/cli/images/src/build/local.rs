//! `--local`: builds with the user's Docker or Buildah, and pushes the result.

use std::fs;
use std::io::{self, ErrorKind};
use std::process::{Command, Stdio};

use meros_cli_shared::failure::Failure;

use super::{Build, secrets};
use crate::push;

/// Returns the image's digest.
pub(super) async fn build(build: &Build<'_>) -> Result<String, Failure> {
    let failed = |error: io::Error| Failure::new(format!("build on this machine: {error}"));
    let folder = tempfile::tempdir().map_err(failed)?;
    let (id_file, own) = (folder.path().join("id"), folder.path().join("Dockerfile"));
    fs::write(&own, &build.context.dockerfile).map_err(failed)?;
    let has_docker =
        Command::new("docker").arg("version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    let has_docker = has_docker.is_ok_and(|it| it.success());
    let mut command = Command::new(if has_docker { "docker" } else { "buildah" });
    command.arg("build").args(build.builder_options()).arg("--iidfile").arg(&id_file);
    command.arg("--file").arg(build.context.file.as_ref().unwrap_or(&own));
    if !has_docker {
        command.args(["--layers", "--format=docker"]);
        command.args(build.context.has_bind_mount().then_some("--no-cache"));
    }
    for (id, source) in &build.recipe.secrets {
        let file = folder.path().join(format!("secret-{id}"));
        meros_runtime::private::write(&file, secrets::value_of(id, source)?).map_err(failed)?;
        command.arg(format!("--secret=id={id},src={}", file.display()));
    }
    match command.arg(&build.recipe.context).stdout(io::stderr()).status() {
        Ok(status) if status.success() => {}
        Ok(_) => return Err(Failure::new(format!("the build of {} has failed", build.tag))),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let what = "this machine has neither a running Docker nor Buildah";
            return Err(Failure::new(what).hint("without --local, the cluster builds it"));
        }
        Err(error) => return Err(failed(error)),
    }
    let id = fs::read_to_string(id_file).map_err(failed)?;
    let image = match has_docker {
        true => push::saved_by(&["docker", "save", "--output", "{}", id.trim()], None)?,
        false => {
            push::saved_by(&["buildah", "push", "--quiet", id.trim(), "docker-archive:{}"], None)?
        }
    };
    push::send(&build.registry, &build.written, &image, Some(&build.source)).await
}
