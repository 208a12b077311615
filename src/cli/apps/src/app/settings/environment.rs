//! Variables and labels.

use std::path::{Path, PathBuf};

use meros_api::workload::Variable;
use meros_cli_shared::failure::Failure;
use meros_draft::Draft;
use meros_draft::variable_files::{self, Assignment, Dollars};
use meros_proto::labels::TASK_IDENTITY;

#[derive(Debug, clap::Args)]
pub(super) struct EnvironmentFlags {
    /// Set an environment variable; NAME alone takes its value from this shell
    #[arg(short, long, visible_alias = "env-add", value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Set the environment variables of a file with a NAME=VALUE on each line
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Set a label
    #[arg(short, long, visible_alias = "label-add", value_name = "NAME=VALUE", value_parser = label)]
    pub(super) label: Vec<(String, String)>,
    /// Give its tasks the token of this identity; '' takes that back
    #[arg(long, value_name = "NAME")]
    task_identity: Option<String>,
}

fn label(text: &str) -> Result<(String, String), std::convert::Infallible> {
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    Ok((name.to_owned(), value.to_owned()))
}

impl EnvironmentFlags {
    pub(super) fn apply(&self, draft: &mut Draft) -> Result<(), Failure> {
        let mut variables = Vec::new();
        for file in &self.env_file {
            variables.extend(read_variables(file)?);
        }
        variables.extend(self.env.iter().map(|text| {
            // Values may be secret, and an error may end up in a log.
            let name = text.split('=').next().unwrap_or_default();
            (format!("--env {name}"), text.clone())
        }));
        for (option, text) in variables {
            let (name, value) = match text.split_once('=') {
                Some((name, value)) => (name, value.to_owned()),
                None => match std::env::var(&text) {
                    Ok(value) => (text.as_str(), value),
                    // As with Docker, a variable that isn't set here is left out.
                    Err(_) => continue,
                },
            };
            set_entry(draft, "env", name, value, &option)?;
        }
        for (name, value) in &self.label {
            set_entry(draft, "labels", name, value.to_owned(), &format!("--label {name}={value}"))?;
        }
        if let Some(name) = self.task_identity.as_deref() {
            draft.set_label(
                TASK_IDENTITY,
                Some(name).filter(|it| !it.is_empty()),
                "--task-identity",
            );
        }
        Ok(())
    }
}

fn set_entry(
    draft: &mut Draft,
    field: &'static str,
    name: &str,
    value: String,
    option: &str,
) -> Result<(), Failure> {
    if name.is_empty() {
        return Err(Failure::new(format!("{option}: the name is missing")));
    }
    match field {
        "env" => _ = draft.edit(option).env.insert(name.to_owned(), Variable::Text(value)),
        _ => draft.set_label(name, Some(&value), option),
    }
    draft.name(format!("/{field}/{name}"), option);
    Ok(())
}

/// The `NAME=VALUE` or `NAME` lines of a file, each with its place; comments and empty lines are left out.
fn read_variables(file: &Path) -> Result<Vec<(String, String)>, Failure> {
    let text = meros_runtime::text_file::read(file)
        .map_err(|error| Failure::new(format!("--env-file {}: {error}", file.display())))?;
    let place = |line| format!("--env-file {}, line {line}", file.display());
    let all = variable_files::read(&text, Dollars::Plain);
    let all = all.map_err(|error| Failure::new(format!("{}: {}", place(error.line), error.why)))?;
    let named = all.into_iter().map(|Assignment { line, name, value, .. }| {
        (place(line), value.map_or_else(|| name.to_owned(), |value| format!("{name}={value}")))
    });
    Ok(named.collect())
}
