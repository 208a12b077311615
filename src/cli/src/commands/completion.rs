//! Shell completion. The shell's script calls `meros` for each Tab, which asks the cluster for names.

use std::time::Duration;

use clap::{ArgMatches, Command};
use clap_complete::env::Shells;
use clap_complete::{ArgValueCandidates, CompleteEnv, CompletionCandidate};
use meros_cli_objects::context;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::raw;
use meros_draft::json::{items, text};
use serde_json::Value;

use crate::grammar;

const VARIABLE: &str = "MEROS_COMPLETE";
const TIMEOUT: Duration = Duration::from_millis(1_500);

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// For bash, add `source <(meros completions bash)` to ~/.bashrc
    #[arg(value_parser = ["bash", "zsh", "fish"])]
    shell: String,
}

/// A list in an API: the role, the path, the list's place in the response, and the key of the name.
type Names = (&'static str, &'static str, &'static str, &'static str);

const AGENTS: Names = ("master", "/slaves", "/slaves", "hostname");
const APPS: Names = ("marathon", "/v2/apps", "/apps", "id");
const PODS: Names = ("marathon", "/v2/pods", "", "id");
const JOBS: Names = ("batch", "/v1/batch/jobs?limit=5000", "/jobs", "id");
const FRAMEWORKS: Names = ("master", "/state-summary", "/frameworks", "name");
const TASKS: Names = ("master", "/tasks?limit=5000", "/tasks", "id");

pub fn print_script(flags: &Flags) -> Result<(), Failure> {
    let (shells, mut script) = (Shells::builtins(), Vec::new());
    let shell = shells.completer(&flags.shell).expect("clap has checked the name");
    shell
        .write_registration(VARIABLE, "meros", "meros", "meros", &mut script)
        .expect("writing to memory");
    raw::print(&script)
}

/// If a shell's script has started this process, prints the candidates and exits.
pub fn answer_shell(root: fn() -> Command) {
    let command = || {
        let verbs = root().mut_subcommands(|verb| {
            let name = verb.get_name().to_owned();
            with_names(verb, &name, root)
        });
        grammar::with_shortcuts(verbs).mut_arg("context", |arg| {
            arg.add(ArgValueCandidates::new(|| candidates(context::names())))
        })
    };
    CompleteEnv::with_factory(command).var(VARIABLE).complete();
}

fn with_names(command: Command, verb: &str, root: fn() -> Command) -> Command {
    let command = command.mut_subcommands(|inner| with_names(inner, verb, root));
    command.mut_args(|arg| {
        let lists: &[Names] = match (verb, arg.get_id().as_str()) {
            ("volume", "to" | "agent") => &[AGENTS],
            (_, "namespace") => &[("master", "/objects/namespaces", "", "name")],
            _ if !arg.is_positional() => return arg,
            ("volume", "name" | "names") => &[("master", "/objects/volumes", "", "name")],
            ("secret", "name" | "names") => &[("master", "/objects/secrets", "", "name")],
            ("config", "name" | "names") => &[("master", "/objects/configs", "", "name")],
            ("context", "name") => {
                return arg.add(ArgValueCandidates::new(|| candidates(context::names())));
            }
            ("app" | "deployment", "id" | "ids") | (_, "filter") => &[APPS, PODS],
            ("why", "name") => &[APPS, PODS, JOBS, FRAMEWORKS],
            (_, "task" | "tasks") => &[APPS, PODS, TASKS],
            ("pod", "id" | "ids") => &[PODS],
            ("group", "id" | "ids") => {
                &[("marathon", "/v2/groups?embed=group.groups", "/groups", "id")]
            }
            (_, "job") => &[JOBS],
            (_, "agent") => &[AGENTS],
            (_, "framework") => &[FRAMEWORKS],
            (_, "role") => &[("master", "/roles", "/roles", "name")],
            _ => return arg,
        };
        arg.add(ArgValueCandidates::new(move || candidates(fetch(root, lists).unwrap_or_default())))
    })
}

/// Asks the cluster that the unfinished command line names.
fn fetch(root: fn() -> Command, lists: &[Names]) -> Option<Vec<String>> {
    let words = || {
        std::env::args_os().skip_while(|word| word != "--").skip(1).filter(|word| !word.is_empty())
    };
    let (root, spelled) = grammar::spell_out(root(), words().skip(1).collect());
    let parse = |command: Command| {
        let command = command.no_binary_name(true).ignore_errors(true);
        command.try_get_matches_from(&spelled).unwrap_or_default()
    };
    let line: ArgMatches = context::apply(root.clone(), parse(root), parse).ok()?;
    let has_slash = words().last().is_some_and(|word| word.as_encoded_bytes().starts_with(b"/"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    let mut names = Vec::new();
    for (role, path, list, key) in lists {
        let read = async {
            let answer = meros_cli_shared::arguments::api_in(&line, role)?
                .stream(meros_sdk::http::Method::GET, path, &[], String::new())
                .await
                .ok()?;
            serde_json::from_slice::<Value>(&answer.whole(usize::MAX).await.ok()?.body).ok()
        };
        let answer = runtime
            .block_on(async { tokio::time::timeout(TIMEOUT, read).await.ok()? })
            .unwrap_or_default();
        let found = answer.pointer(list).into_iter().flat_map(items).map(|it| text(&it[key]));
        names
            .extend(found.map(|name| {
                if has_slash { name } else { name.trim_start_matches('/') }.to_owned()
            }));
    }
    runtime.shutdown_background();
    Some(names)
}

/// Other users choose the names, and the shell inserts them without quotes.
fn candidates(names: Vec<String>) -> Vec<CompletionCandidate> {
    let is_plain = |name: &String| {
        !name.starts_with('-') && name.chars().all(|c| c.is_alphanumeric() || "/._-:".contains(c))
    };
    names.into_iter().filter(is_plain).map(CompletionCandidate::new).collect()
}
