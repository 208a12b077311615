//! Command lines and environments that were written for Mesos's master and agent, Marathon or Chronos.
//!
//! Start at [`translate`]: it turns them into what clap parses. A flag of Mesos is one of ours of the
//! same name, does nothing here and is noted in the log, or is refused, since leaving it out would
//! change what the operator meant, such as who may do what. The tables of [`master`] and [`agent`]
//! say which of the last two; whether a flag is ours, clap knows. `docs/reference/flags.md` shows it all.
//!
//! Names may have `-` or `_`; switches may be `--x`, `--no-x`, `--x=false` and `--x=0`; a value `file://PATH`
//! is what the file holds; `MESOS_X` is a variable for `--x`, behind the flag itself and `MEROS_X`.
//! The frameworks' variables are `MARATHON_X` and `CHRONOS_X`, and an empty one turns a switch on.

mod agent;
mod chronos;
mod marathon;
mod master;
mod secrets;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ffi::OsString;

use clap::{Arg, ArgAction, Command};

const LOG: &str = "the log goes to standard error, and MEROS_LOG says how much of it";

/// Flags that also have a variable with another name.
const OTHER_VARIABLES: [(&str, &str); 5] = [
    ("ip", "LIBPROCESS_IP"),
    ("port", "LIBPROCESS_PORT"),
    ("advertise_ip", "LIBPROCESS_ADVERTISE_IP"),
    ("advertise_port", "LIBPROCESS_ADVERTISE_PORT"),
    ("http_credentials", "MESOSPHERE_HTTP_CREDENTIALS"),
];

/// A flag of Mesos 1.11 or Marathon 1.11.
#[derive(Debug)]
struct Flag {
    name: &'static str,
    /// What it was called before, if it was renamed.
    older: Option<&'static str>,
    takes: Takes,
    /// What becomes of it as long as we have no such flag.
    fate: Fate,
}

/// What stands behind a flag's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Takes {
    /// Nothing, or `=true` and `=false`.
    Switch,
    /// A value, or `file://` with the path of a file that holds it.
    Value,
    /// The path of a file, which may begin with `file://`.
    File,
    /// A value or `file://PATH`, which is passed on as it is: the role reads the file, also when it changes.
    Setting,
}

/// What becomes of a flag that isn't ours. The texts complete "it ...".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// It is ours.
    Built,
    /// Taken, with a line in the log.
    Idle(&'static str),
    /// Refused, unless it is a switch that is off.
    Refused(&'static str),
}

/// A command line that clap can parse, and what the log is to show.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Translated {
    pub(crate) arguments: Vec<OsString>,
    pub(crate) notes: Vec<String>,
}

/// Translates the arguments after the program's name. `command` is the whole of ours, `variable`
/// looks into the environment. Verbs that run no role are left alone.
///
/// # Errors
/// Why a flag is refused, in a line for the operator.
pub(crate) fn translate(
    command: &Command,
    arguments: Vec<OsString>,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Translated, String> {
    let verb = arguments.first().and_then(|verb| verb.to_str()).unwrap_or_default();
    let (table, command) = (table_of(verb), command.find_subcommand(verb));
    // `meros master remove` and the like run no role.
    let is_role = command.filter(|command| {
        let second = arguments.get(1).and_then(|word| word.to_str());
        second.is_none_or(|word| command.find_subcommand(word).is_none())
    });
    let (Some(table), Some(command)) = (table, is_role) else {
        return Ok(Translated { arguments, notes: Vec::new() });
    };
    let mut reading =
        Reading { table, command, given: BTreeSet::new(), translated: Translated::default() };
    reading.take_line(arguments.into_iter())?;
    reading.take_variables(variable)?;
    secrets::check(command, &reading.translated.arguments)?;
    Ok(reading.translated)
}

fn table_of(verb: &str) -> Option<&'static [Flag]> {
    match verb {
        "master" => Some(master::FLAGS),
        "agent" => Some(agent::FLAGS),
        "batch" => Some(chronos::FLAGS),
        "marathon" => Some(marathon::FLAGS),
        _ => None,
    }
}

/// The flag of a name with underscores, and whether the name switches it on: `no_x` doesn't.
fn find<'a>(table: &'a [Flag], name: &str) -> Option<(&'a Flag, bool)> {
    let called = |name: &str| {
        table.iter().find(|flag| flag.name == name || flag.older.is_some_and(|older| older == name))
    };
    let switched_off = || called(name.strip_prefix("no_")?).filter(|it| it.takes == Takes::Switch);
    called(name).map(|flag| (flag, true)).or_else(|| Some((switched_off()?, false)))
}

struct Reading<'a> {
    table: &'static [Flag],
    command: &'a Command,
    /// The flags of the command line, by [`Reading::key`].
    given: BTreeSet<String>,
    translated: Translated,
}

impl Reading<'_> {
    fn take_line(&mut self, mut words: impl Iterator<Item = OsString>) -> Result<(), String> {
        while let Some(word) = words.next() {
            let long = word.to_str().and_then(|word| word.strip_prefix("--"));
            let Some(long) = long.filter(|long| !long.is_empty()) else {
                self.translated.arguments.push(word);
                continue;
            };
            let (name, value) = match long.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (long, None),
            };
            let name = name.replace('-', "_");
            self.given.insert(self.key(&name));
            let Some((flag, is_on)) = find(self.table, &name) else {
                let value = value.map(|value| format!("={value}")).unwrap_or_default();
                self.translated
                    .arguments
                    .push(format!("--{}{value}", name.replace('_', "-")).into());
                continue;
            };
            let value = match (flag.takes, value) {
                (_, Some(value)) => value,
                (Takes::Switch, None) => is_on.to_string(),
                (Takes::Value | Takes::File | Takes::Setting, None) => {
                    let next = words.next().ok_or_else(|| format!("--{name} needs a value"))?;
                    next.into_string().map_err(|next| format!("--{name}: {next:?} is no text"))?
                }
            };
            self.take(flag, value)?;
        }
        Ok(())
    }

    /// Looks for the flags that the line didn't have.
    fn take_variables(&mut self, variable: impl Fn(&str) -> Option<String>) -> Result<(), String> {
        let prefix = match self.command.get_name() {
            "marathon" => "MARATHON",
            "batch" => "CHRONOS",
            _ => "MESOS",
        };
        let is_framework = prefix != "MESOS";
        let named = |name: &str| variable(&format!("{prefix}_{}", name.to_uppercase()));
        for flag in self.table {
            let other = OTHER_VARIABLES.iter().find(|(name, other)| {
                *name == flag.name && other.starts_with("MESOSPHERE") == is_framework
            });
            // Every task has LIBPROCESS_PORT=0.
            let other = || variable(other?.1).filter(|value| value != "0");
            let value = match named(flag.name).or_else(|| flag.older.and_then(named)).or_else(other)
            {
                Some(value) if value.is_empty() => {
                    (is_framework && flag.takes == Takes::Switch).then(|| "true".to_owned())
                }
                value => value,
            };
            let key = self.key(flag.name);
            let ours = own_flag(self.command, flag.name).and_then(|own| own.get_env()?.to_str());
            let is_ours = ours.and_then(&variable).is_some();
            if let Some(value) = value
                && !is_ours
                && !self.given.contains(&key)
            {
                self.take(flag, value)?;
            }
        }
        Ok(())
    }

    /// One name for a flag and its aliases, with underscores.
    fn key(&self, name: &str) -> String {
        own_flag(self.command, name).and_then(Arg::get_long).unwrap_or(name).replace('-', "_")
    }

    fn take(&mut self, flag: &Flag, value: String) -> Result<(), String> {
        let name = flag.name;
        self.given.insert(self.key(name));
        let value = match (flag.takes, value.as_str()) {
            (Takes::Switch, "1") => "true".to_owned(),
            (Takes::Switch, "0") => "false".to_owned(),
            _ => value,
        };
        let Some(action) = own_flag(self.command, name).map(Arg::get_action) else {
            return match flag.fate {
                Fate::Refused(why) if value != "false" => Err(format!("--{name}: {why}")),
                Fate::Refused(_) | Fate::Built => Ok(()),
                Fate::Idle(why) => {
                    self.translated.notes.push(format!("--{name} does nothing: {why}"));
                    Ok(())
                }
            };
        };
        let value = match (flag.takes, value.strip_prefix("file://")) {
            (Takes::File, Some(path)) => path.to_owned(),
            (Takes::File, None) | (Takes::Setting, _) => value,
            _ => held(name, value)?,
        };
        let name = name.replace('_', "-");
        match (action, value.as_str()) {
            (ArgAction::SetTrue, "false") => {}
            (ArgAction::SetTrue, "true") => {
                self.translated.arguments.push(format!("--{name}").into());
            }
            (_, value) => self.translated.arguments.push(format!("--{name}={value}").into()),
        }
        Ok(())
    }
}

/// Our flag with that name or alias.
fn own_flag<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    let name = name.replace('_', "-");
    command.get_arguments().find(|own| {
        own.get_long() == Some(&name)
            || own.get_all_aliases().is_some_and(|all| all.contains(&&*name))
    })
}

/// A value, or what is in the file that it names.
fn held(name: &str, value: String) -> Result<String, String> {
    match value.strip_prefix("file://") {
        None => Ok(value),
        Some(path) => meros_runtime::text_file::read(path)
            .map(|held| held.trim().to_owned())
            .map_err(|error| format!("--{name}: read {path}: {error}")),
    }
}

const fn flag(name: &'static str, takes: Takes, fate: Fate) -> Flag {
    Flag { name, older: None, takes, fate }
}

const fn renamed(name: &'static str, older: &'static str, takes: Takes, fate: Fate) -> Flag {
    Flag { name, older: Some(older), takes, fate }
}
