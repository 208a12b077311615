//! From the text of files to apps and findings.

mod defaults;
mod files;
mod folders;
mod jobs;
mod mapping;
mod networks;
mod search;
mod volumes;

use std::fs;

use serde_json::Value;

use crate::project::{ProjectFlags, Sources};
use crate::{Deployed, Selection, Stack};

struct Mapped {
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
    let group = serde_json::from_str(&relative(group.to_string())).expect("JSON");
    Mapped { group, findings: relative(findings.join("\n")) }
}

impl Mapped {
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
