//! The grammar of the command line: `meros NOUN VERB`.
//!
//! [`assemble`] builds the tree of commands, with the usual aliases of nouns and verbs. [`spell_out`] turns what is not
//! in the tree into what is: shortcuts and nouns without a verb.

mod guesses;
mod help;
pub(crate) mod namespace;
#[cfg(test)]
mod tests;

use std::ffi::OsString;

use clap::{ArgMatches, Command, Subcommand};
use meros_cli_shared::failure::Failure;

use crate::verb::{Verb, add_noun};

/// The nouns with their other names. Without a verb they list.
const NOUNS: &[(&str, &[&str])] = &[
    ("app", &["apps"]),
    ("image", &["images"]),
    ("pod", &["pods"]),
    ("group", &["groups"]),
    ("deployment", &["deployments"]),
    ("job", &["jobs"]),
    ("task", &["tasks"]),
    ("container", &["containers"]),
    ("service", &["services"]),
    ("network", &["networks"]),
    ("route", &["routes"]),
    ("domain", &["domains"]),
    ("certificate", &["certificates", "cert", "certs"]),
    ("gateway", &["gateways"]),
    ("agent", &["agents", "node", "nodes"]),
    ("master", &["masters"]),
    ("host", &["hosts"]),
    ("namespace", &["namespaces", "ns"]),
    ("secret", &["secrets"]),
    ("config", &["configs"]),
    ("volume", &["volumes"]),
    ("backup", &["backups"]),
    ("alert", &["alerts"]),
    ("framework", &["frameworks"]),
    ("role", &["roles"]),
    ("quota", &["quotas"]),
    ("weight", &["weights"]),
    ("priority", &["priorities"]),
    ("token", &["tokens"]),
    ("identity", &["identities"]),
    ("plugin", &["plugins"]),
    ("maintenance", &[]),
    ("context", &["contexts"]),
];

/// Without a verb these start the role, unless they are in the plural.
const ROLES: [&str; 4] = ["master", "agent", "marathon", "gateway"];

/// A verb, the alias that the help shows, and the others.
const VERB_ALIASES: &[(&str, &str, &[&str])] = &[
    ("list", "ls", &[]),
    ("remove", "rm", &["delete"]),
    ("show", "inspect", &["describe"]),
    ("tasks", "ps", &[]),
];

/// Words that stand for a noun and a verb: Docker's habits.
const SHORTCUTS: &[(&str, [&str; 2])] = &[
    ("ls", ["app", "list"]),
    ("rm", ["app", "remove"]),
    ("inspect", ["app", "show"]),
    ("ps", ["task", "list"]),
];

/// Adds the commands of this crate to `root`, which has the roles. Verbs of a role's noun go below the role.
pub fn assemble(root: Command) -> Command {
    help::in_groups(add_nouns(root, &Verb::augment_subcommands(Command::new("meros"))))
}

/// Adds only the noun of that name, if this crate has it. Building all takes longer than most commands run.
pub fn assemble_one(root: Command, noun: &str) -> Command {
    add_nouns(root, &add_noun(Command::new("meros"), noun))
}

/// The name of the command that the words begin with, whichever way they spell it. `root` has the global options.
pub fn first_command(root: &Command, words: &[OsString]) -> String {
    let mut words = words.to_vec();
    namespace::move_behind_noun(root, &mut words);
    let typed = word(&words, skip_options(&words, 0, &[root]));
    let of_shortcut = SHORTCUTS.iter().find(|(short, _)| *short == typed).map(|it| it.1[0]);
    let of_alias = NOUNS.iter().find(|(_, others)| others.contains(&typed)).map(|it| it.0);
    of_shortcut.or(of_alias).unwrap_or(typed).to_owned()
}

/// Whether this crate has the whole command of that name, which it doesn't of a role.
pub fn has_all_of(noun: &str) -> bool {
    Verb::has_subcommand(noun) && !ROLES.contains(&noun)
}

fn add_nouns(mut root: Command, nouns: &Command) -> Command {
    for noun in nouns.get_subcommands() {
        root = match root.find_subcommand(noun.get_name()) {
            Some(_) => root.mut_subcommand(noun.get_name(), |role| {
                role.subcommands(noun.get_subcommands().cloned())
                    .args_conflicts_with_subcommands(true)
                    .subcommand_negates_reqs(true)
            }),
            None => root.subcommand(noun.clone()),
        };
    }
    root.mut_subcommands(|noun| {
        let others = other_names(noun.get_name()).unwrap_or_default();
        namespace::add_to_noun(with_verb_aliases(noun.aliases(others)))
    })
}

/// Returns the words after the program's name as `root` can parse them, and `root` without the flags of a role that
/// isn't started: their variables, such as `MEROS_PORT`, don't concern a verb.
pub fn spell_out(mut root: Command, mut words: Vec<OsString>) -> (Command, Vec<OsString>) {
    namespace::move_behind_noun(&root, &mut words);
    let mut at = skip_options(&words, 0, &[&root]);
    let is_help = word(&words, at) == "help";
    at += usize::from(is_help);
    if let Some((_, whole)) = SHORTCUTS.iter().find(|(short, _)| *short == word(&words, at)) {
        words.splice(at..=at, whole.map(OsString::from));
    }
    let typed = word(&words, at).to_owned();
    let Some(noun) = root.find_subcommand(&typed) else { return (root, words) };
    let name = noun.get_name().to_owned();
    let verb_at = skip_options(&words, at + 1, &[&root, noun]);
    namespace::tell_from_tail(&mut words, at, verb_at);
    let verb = word(&words, verb_at);
    let has_verb = noun.find_subcommand(verb).is_some();
    if ROLES.contains(&&*typed) && !has_verb {
        return (root, words);
    }
    let asks_for_help = is_help || ["help", "-h", "--help", "-V", "--version"].contains(&verb);
    // `tasks TEXT` filters. After another noun, clap suggests the verb that was meant.
    let is_argument = verb.is_empty() || verb.starts_with('-') || name == "task";
    if has_verb && other_names(&name).is_some() {
        words[at + 1..=verb_at].rotate_right(1);
    } else if other_names(&name).is_some() && is_argument && !asks_for_help {
        words.insert(at + 1, "list".into());
    }
    if let Some(role) = ROLES.into_iter().find(|role| *role == name) {
        root = root.mut_subcommand(role, |it| only_verbs(role, &it));
    }
    (root, words)
}

/// Fails if the line begins with a verb or with another tool's command, and names what is meant. clap would suggest
/// what only looks alike.
pub fn require_noun(root: &Command, words: &[OsString]) -> Result<(), Failure> {
    let at = skip_options(words, 0, &[root]);
    let verb = word(words, at);
    if let Some((command, hint)) = guesses::find(verb, word(words, at + 1)) {
        return Err(Failure::new(format!("there is no command `meros {command}`")).hint(hint));
    }
    let nouns = root.get_subcommands().filter(|noun| noun.find_subcommand(verb).is_some());
    let commands = Vec::from_iter(nouns.map(|noun| format!("`meros {noun} {verb}`")));
    if commands.is_empty() || root.find_subcommand(verb).is_some() {
        return Ok(());
    }
    Err(Failure::new(format!("{verb} needs a noun before it")).hint(commands.join(", ")))
}

/// Whether the line has a command for a running cluster.
pub fn is_for_cluster(line: &ArgMatches) -> bool {
    line.subcommand().is_some_and(|(noun, inner)| match ROLES.contains(&noun) {
        true => inner.subcommand().is_some(),
        false => Verb::has_subcommand(noun),
    })
}

/// Adds the shortcuts as hidden commands, for a shell that completes their arguments.
pub(crate) fn with_shortcuts(root: Command) -> Command {
    let copies = SHORTCUTS.iter().filter_map(|(short, [noun, verb])| {
        let command = root.find_subcommand(noun)?.find_subcommand(verb)?;
        Some(command.clone().name(short).alias(None).hide(true))
    });
    let copies = Vec::from_iter(copies);
    root.subcommands(copies)
}

fn other_names(noun: &str) -> Option<&'static [&'static str]> {
    NOUNS.iter().find(|(name, _)| *name == noun).map(|(_, others)| *others)
}

fn with_verb_aliases(mut noun: Command) -> Command {
    if ["network", "backup"].contains(&noun.get_name()) {
        noun = noun.mut_subcommands(with_verb_aliases);
    }
    for (verb, shown, hidden) in VERB_ALIASES {
        let is_free = |name: &&str| noun.find_subcommand(name).is_none();
        let shown = Some(*shown).filter(is_free);
        let hidden = Vec::from_iter(hidden.iter().copied().filter(is_free));
        noun = noun.mut_subcommands(|it| match it.get_name() == *verb {
            true => it.visible_aliases(shown).aliases(&hidden),
            false => it,
        });
    }
    noun
}

fn only_verbs(name: &'static str, role: &Command) -> Command {
    Command::new(name)
        .about(role.get_about().cloned().unwrap_or_default())
        .aliases(other_names(name).unwrap_or_default())
        .subcommands(role.get_subcommands().cloned())
        .subcommand_required(true)
}

/// The place of the first word from `at` on that isn't a global option of `commands`, or its value.
fn skip_options(words: &[OsString], mut at: usize, commands: &[&Command]) -> usize {
    let long = |at| match word(words, at) {
        "-n" => Some("namespace"),
        other => other.strip_prefix("--"),
    };
    while let Some(option) = long(at) {
        let (name, has_value) = option.split_once('=').map_or((option, false), |it| (it.0, true));
        let mut all = commands.iter().flat_map(|it| it.get_arguments());
        match all.find(|it| it.is_global_set() && it.get_long() == Some(name)) {
            Some(found) => {
                at += if has_value || !found.get_action().takes_values() { 1 } else { 2 }
            }
            None => break,
        }
    }
    at
}

/// Empty after the end.
fn word(words: &[OsString], at: usize) -> &str {
    words.get(at).and_then(|word| word.to_str()).unwrap_or_default()
}
