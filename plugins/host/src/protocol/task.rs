//! The steps before and after a task.

use std::path::Path;

use super::call::{CallError, Plugin};
use super::v1::{PrepareRequest, PrepareResponse, ReleaseRequest, ReleaseResponse, Task};
use crate::supervision::printable;

/// All names and values of one answer. The kernel allows as much for one variable.
const VARIABLES_BYTES_MAX: usize = 128 << 10;
const MOUNTS_MAX: usize = 64;

impl Plugin {
    /// The step before a task.
    ///
    /// # Errors
    /// Also for an answer that no task can be given.
    pub async fn prepare(&self, task: Task) -> Result<PrepareResponse, CallError> {
        let request = PrepareRequest { task: Some(task) };
        let answer = self.call("/meros.plugin.v1.TaskSteps/Prepare", request).await?;
        check(&answer).map_err(|why| self.error(format!("has returned {}", printable(&why))))?;
        Ok(answer)
    }

    /// The step after a task.
    ///
    /// # Errors
    /// It has to be repeated.
    pub async fn release(&self, task: Task) -> Result<(), CallError> {
        let request = ReleaseRequest { task: Some(task) };
        self.call("/meros.plugin.v1.TaskSteps/Release", request).await.map(|_: ReleaseResponse| ())
    }
}

fn check(PrepareResponse { variables, mounts }: &PrepareResponse) -> Result<(), String> {
    let bytes: usize = variables.iter().map(|(name, value)| name.len() + value.len() + 2).sum();
    if bytes > VARIABLES_BYTES_MAX {
        return Err(format!("more than {} KiB of variables", VARIABLES_BYTES_MAX >> 10));
    }
    for (name, value) in variables {
        if name.is_empty() || name.contains(['=', '\0']) || value.contains('\0') {
            return Err(format!("an invalid variable {name:?}"));
        }
    }
    if mounts.len() > MOUNTS_MAX {
        return Err(format!("more than {MOUNTS_MAX} mounts"));
    }
    for mount in mounts {
        if !Path::new(&mount.host_path).is_absolute() || mount.host_path.contains('\0') {
            return Err(format!("a host path that is not absolute: {:?}", mount.host_path));
        }
        let path = &mount.container_path;
        if path.is_empty() || path.contains('\0') || path.split('/').any(|it| it == "..") {
            return Err(format!("an invalid container path {path:?}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Mount;

    #[test]
    fn answers_that_no_task_can_be_given_are_refused() {
        let large = "x".repeat(VARIABLES_BYTES_MAX);
        for (name, value, host, container, is_valid) in [
            ("A", "b", "/a", "b/c", true),
            ("A=B", "b", "/a", "b", false),
            ("", "b", "/a", "b", false),
            ("A", "\0", "/a", "b", false),
            ("A", &*large, "/a", "b", false),
            ("A", "b", "a", "b", false),
            ("A", "b", "/a", "", false),
            ("A", "b", "/a", "b/../../c", false),
        ] {
            let answer = PrepareResponse {
                variables: [(name.to_owned(), value.to_owned())].into(),
                mounts: vec![Mount { host_path: host.into(), container_path: container.into() }],
            };
            assert_eq!(check(&answer).is_ok(), is_valid, "{name:?} {host:?} {container:?}");
        }
    }
}
