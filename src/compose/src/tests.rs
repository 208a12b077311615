//! From the text of files to apps and findings.

mod defaults;
mod files;
mod folders;
mod jobs;
mod mapping;
mod networks;
mod plans;
mod search;
mod volumes;

use std::fs;

use meros_api::workload::{App, Job, Workload};
use meros_draft::json::items;
use serde_json::{Value, from_value};

use crate::project::{ProjectFlags, Sources};
use crate::{Deployed, Selection, Stack};

struct Mapped {
    apps: Vec<App>,
    jobs: Vec<Job>,
    /// All of it.
    group: Value,
    /// Errors and warnings, one on each line.
    findings: String,
}

/// Maps the files whose names end in `.yaml`, in the folder `My_Shop`. `A=a` is set in the shell.
fn map(files: &[(&str, &[u8])]) -> Mapped {
    map_for(files, &Selection::default(), &Deployed::default())
}

fn map_for(files: &[(&str, &[u8])], selection: &Selection, deployed: &Deployed) -> Mapped {
    let temporary = tempfile::tempdir().expect("a temporary folder");
    let folder = temporary.path().join("My_Shop");
    fs::create_dir_all(folder.join("sub")).expect("it is ours");
    files.iter().for_each(|(name, text)| fs::write(folder.join(name), text).expect("it is ours"));
    let named = files.iter().filter(|(name, _)| name.ends_with(".yaml"));
    let paths = Vec::from_iter(named.map(|(name, _)| folder.join(name)));
    let sources =
        Sources::read(&paths, &ProjectFlags::default(), [("A".into(), "a".into())].into());
    let (group, findings) = match sources.and_then(Sources::into_project) {
        Err(error) => (Value::Null, vec![format!("error: {error}")]),
        Ok((project, mut report)) => {
            let group = Stack::of(&project, selection, deployed, &mut report).group();
            let errors = report.errors.iter().map(|line| format!("error: {line}"));
            (
                group,
                errors.chain(report.warnings.iter().map(|it| format!("warning: {it}"))).collect(),
            )
        }
    };
    let relative = |text: String| text.replace(&format!("{}/", folder.display()), "");
    let group: Value = serde_json::from_str(&relative(group.to_string())).expect("JSON");
    let apps = items(&group["apps"]).map(|app| from_value(app.clone()).expect("an app")).collect();
    let jobs = items(&group["jobs"]).map(|job| from_value(job.clone()).expect("a job")).collect();
    Mapped { apps, jobs, group, findings: relative(findings.join("\n")) }
}

/// A cluster that has these apps and jobs.
fn deployed_as<'a>(members: impl Iterator<Item = &'a Value>) -> Deployed {
    let read = |member: &Value| serde_json::from_value(member.clone()).expect("an app or a job");
    Deployed::of(Vec::from_iter(members.map(read)).iter())
}

/// The stack of one valid file.
fn stack_for(file: &str, selection: &Selection, deployed: &Deployed) -> Stack {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path().join("compose.yaml");
    fs::write(&path, file).expect("it is ours");
    let sources = Sources::read(&[path], &ProjectFlags::default(), [].into());
    let (project, mut report) = sources.and_then(Sources::into_project).expect(file);
    let stack = Stack::of(&project, selection, deployed, &mut report);
    assert!(report.errors.is_empty(), "{file}: {:?}", report.errors);
    stack
}

impl Mapped {
    fn members(&self) -> Vec<Workload> {
        let apps = self.apps.iter().cloned().map(Workload::from);
        apps.chain(self.jobs.iter().cloned().map(Workload::from)).collect()
    }

    /// Checks a part of the first app.
    #[track_caller]
    fn assert_has(&self, pointer: &str, wanted: &Value) {
        assert!(!self.findings.contains("error: "), "{}", self.findings);
        let app = &self.group["apps"][0];
        assert_eq!(app.pointer(pointer).unwrap_or(&Value::Null), wanted, "{pointer} of {app}");
    }

    #[track_caller]
    fn assert_says(&self, kind: &str, part: &str) {
        let is_it = |line: &str| line.starts_with(kind) && line.contains(part);
        assert!(self.findings.lines().any(is_it), "no {kind} with {part:?} in:\n{}", self.findings);
    }
}
