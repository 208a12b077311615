//! Which sandbox a path of the `/files` endpoints leads into.
//!
//! A sandbox is named by its directory, as `/state` shows it, or by `/framework/F/executor/E/latest`: the
//! newest run of an executor. The sandbox that a caller is authorized for must be the one that is
//! opened. So a path is parsed here, once, and the rest of it is opened within that sandbox and nowhere else.

use std::path::{Path, PathBuf};

use meros_proto::ids::AgentId;
use meros_runtime::files::normal;

/// A parsed path into a sandbox.
#[derive(Debug, PartialEq, Eq)]
pub struct Place {
    /// The framework's id.
    pub framework: String,
    /// The executor's id; that of a command is its task's.
    pub executor: String,
    /// The sandbox, as the path names it.
    pub name: String,
    /// `None`: the agent's own.
    agent: Option<String>,
    run: String,
}

impl Place {
    /// `None`: the path leads into no sandbox below `sandboxes`.
    pub fn find(path: &str, sandboxes: &Path) -> Option<Self> {
        let path = normal(path);
        let below = path.strip_prefix(&normal(&sandboxes.to_string_lossy()));
        let (parts, named) = match below {
            Some(below) => (below, 7),
            None => (path.as_str(), 5),
        };
        let parts: Vec<&str> = parts.strip_prefix('/')?.split('/').take(named).collect();
        let (agent, framework, executor, run) = match (below, parts.as_slice()) {
            (Some(_), [agent, "frameworks", framework, "executors", executor, "runs", run]) => {
                (Some((*agent).to_owned()), framework, executor, *run)
            }
            (None, ["framework", framework, "executor", executor, "latest"]) => {
                (None, framework, executor, "latest")
            }
            _ => return None,
        };
        let length = path.len() - below.unwrap_or(&path).len() + 1 + parts.join("/").len();
        Some(Self {
            framework: (*framework).to_owned(),
            executor: (*executor).to_owned(),
            name: path[..length].to_owned(),
            agent,
            run: run.to_owned(),
        })
    }

    /// Where the sandbox is, on the agent of this id.
    pub fn directory(&self, sandboxes: &Path, own: Option<&AgentId>) -> Option<PathBuf> {
        let agent = self.agent.as_deref().or(own.map(AgentId::as_str))?;
        let of_framework = sandboxes.join(agent).join("frameworks").join(&self.framework);
        Some(of_framework.join("executors").join(&self.executor).join("runs").join(&self.run))
    }

    /// Whether the agent's id has to be known to find it.
    pub fn is_of_this_agent(&self) -> bool {
        self.agent.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(path: &str) -> Option<(String, String, String)> {
        let sandboxes = Path::new("/w/slaves");
        let agent = AgentId::parse("S").expect("an id");
        let place = Place::find(path, sandboxes)?;
        let directory = place.directory(sandboxes, Some(&agent))?;
        Some((place.framework, place.name, directory.to_string_lossy().into_owned()))
    }

    #[test]
    fn a_path_is_of_the_sandbox_that_it_leads_into_however_it_is_written() {
        let run = "/w/slaves/A/frameworks/f/executors/e/runs/c";
        let newest = "/framework/f/executor/e/latest";
        let other = "/w/slaves/A/frameworks/g/executors/e/runs/c";
        let latest = "/w/slaves/S/frameworks/f/executors/e/runs/latest";
        for (path, framework, name, directory) in [
            (run.to_owned(), "f", run, run),
            (format!("{run}/a/b"), "f", run, run),
            ("//w//slaves/./A/frameworks//f/executors/e/runs/c/a".to_owned(), "f", run, run),
            (format!("{run}/../../../../../g/executors/e/runs/c/a"), "g", other, other),
            (newest.to_owned(), "f", newest, latest),
            (format!("{newest}/stdout"), "f", newest, latest),
            ("/framework//f/executor/e/latest/".to_owned(), "f", newest, latest),
        ] {
            let expected = [framework, name, directory].map(str::to_owned).into();
            assert_eq!(found(&path), Some(expected), "{path}");
        }
    }

    #[test]
    fn what_is_in_no_sandbox_is_nowhere() {
        for path in [
            "",
            "/",
            "/etc/passwd",
            "/w/slaves",
            "/w/slaves/A/frameworks/f/executors/e/runs",
            "/w/slavesA/frameworks/f/executors/e/runs/c",
            "/w/slaves/A/frameworks/f/executors/e/runs/c/..",
            "/w/meta/A/frameworks/f/executors/e/runs/c",
            "/framework/f/executor/e",
            "/framework/f/executor/e/runs",
            "/framework/f/executor/e/latest/../../../../../etc",
            "framework/f/executor/e/latest",
        ] {
            assert_eq!(found(path), None, "{path}");
        }
    }
}
