//! The option `--namespace` of all commands for what a namespace has.

use std::ffi::OsString;

use clap::{Arg, Command};
use meros_cli_shared::cluster::namespace::OPTION;

use super::{skip_options, word};

/// For these the namespace is the beginning of ids, which no server compares with the namespaces.
pub(crate) const FOR_WORKLOADS: &[&str] = &[
    "deploy",
    "build",
    "image",
    "app",
    "pod",
    "group",
    "job",
    "compose",
    "deployment",
    "task",
    "service",
    "logs",
    "exec",
    "attach",
    "cp",
    "port-forward",
    "top",
    "why",
    "status",
    "events",
    "export",
    "slurm",
    "usage",
];
pub(crate) const FOR_OBJECTS: &[&str] = &[
    "secret",
    "config",
    "volume",
    "backup",
    "network",
    "route",
    "certificate",
    "alert",
    "token",
    "identity",
    "apply",
    "diff",
];

/// The other verbs of these nouns concern the whole cluster.
const FOR_SINGLE_VERBS: &[(&str, &str)] = &[
    ("auth", "whoami"),
    ("auth", "can-i"),
    ("container", "list"),
    ("domain", "grant"),
    ("framework", "list"),
];

pub(crate) fn is_taken_by(noun: &str, verb: &str) -> bool {
    FOR_WORKLOADS.contains(&noun)
        || FOR_OBJECTS.contains(&noun)
        || FOR_SINGLE_VERBS.contains(&(noun, verb))
}

/// Adds it to the verbs of `noun` that take it.
pub(super) fn add_to_noun(noun: Command) -> Command {
    let name = noun.get_name().to_owned();
    if is_taken_by(&name, "") {
        return add_option(noun);
    }
    noun.mut_subcommands(
        |verb| if is_taken_by(&name, verb.get_name()) { add_option(verb) } else { verb },
    )
}

/// Adds it to each verb that doesn't describe it itself.
fn add_option(command: Command) -> Command {
    if command.get_arguments().any(|it| it.get_id() == OPTION) {
        return command;
    }
    let option = Arg::new(OPTION)
        .long(OPTION)
        .short((!counts_lines(&command)).then_some('n'))
        .global(true)
        .value_name("NAME")
        .display_order(899)
        .help("The namespace that names and lists refer to [default: MEROS_NAMESPACE, or that of your context or token]");
    command.arg(option).mut_subcommands(add_option)
}

/// Moves it behind the noun, since users of kubectl put it first.
pub(super) fn move_behind_noun(root: &Command, words: &mut [OsString]) {
    let at = skip_options(words, 0, &[root]);
    let length = match word(words, at) {
        "-n" | "--namespace" => 2,
        option if option.starts_with("--namespace=") => 1,
        _ => return,
    };
    let noun = skip_options(words, at + length, &[root]);
    if let Some(words) = words.get_mut(at..=noun) {
        words.rotate_left(length);
    }
}

/// Spells out `-n` where its value is no number of lines, for the commands that print output. The noun is `at`.
pub(super) fn tell_from_tail(words: &mut [OsString], at: usize, verb_at: usize) {
    let is_of_project =
        word(words, at) == "compose" && words.iter().all(|it| it != "exec" && it != "run");
    if !is_of_project && [at, verb_at].iter().all(|at| word(words, *at) != "logs") {
        return;
    }
    for at in at..words.len() {
        let value = word(words, at + 1);
        if words[at] == "-n" && value != "all" && value.starts_with(char::is_alphabetic) {
            words[at] = "--namespace".into();
        }
    }
}

fn counts_lines(command: &Command) -> bool {
    command.get_arguments().any(|it| it.get_short() == Some('n'))
}
