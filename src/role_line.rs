//! Parses the command line of a role with that role's flags alone.
//!
//! The grammar of all commands takes megabytes, which the allocator of an idle role would keep.

use std::ffi::OsString;

use clap::{ArgMatches, Args as _, Command};

use crate::access::FrameworkLine;
use crate::{AgentLine, Globals, MasterLine, mesos_flags, serve, setup};

/// A line that starts a role or another verb of this binary.
pub(crate) struct OwnLine {
    /// It has at least the line's verb.
    pub(crate) grammar: Command,
    pub(crate) matches: ArgMatches,
    /// For the log.
    pub(crate) notes: Vec<String>,
}

/// `None`: the words start no role, have a mistake or ask for help. The whole grammar answers those.
pub(crate) fn parse(words: &[OsString]) -> Option<OwnLine> {
    let verb = words.first()?.to_str()?;
    let has_noun = words.get(1).is_some_and(|word| !word.as_encoded_bytes().starts_with(b"-"));
    if has_noun && verb != "join" {
        return None;
    }
    let role = command(verb)?;
    let grammar = Globals::augment_args(Command::new("meros")).subcommand(role);
    let variable = |name: &str| std::env::var(name).ok();
    let line = mesos_flags::translate(&grammar, words.to_vec(), variable).ok()?;
    let parser = grammar.clone().no_binary_name(true);
    let matches = parser.try_get_matches_from(line.arguments).ok()?;
    Some(OwnLine { grammar, matches, notes: line.notes })
}

/// The flags of a role. With `--foreground`, `init` and `join` live as long as one.
pub(crate) fn command(verb: &str) -> Option<Command> {
    Some(match verb {
        "master" => MasterLine::augment_args(Command::new("master")),
        "agent" => AgentLine::augment_args(Command::new("agent")),
        "marathon" => {
            FrameworkLine::<meros_marathon::Flags>::augment_args(Command::new("marathon"))
        }
        "batch" => FrameworkLine::<meros_batch::Flags>::augment_args(Command::new("batch")),
        "gateway" => meros_gateway::Flags::augment_args(Command::new("gateway")),
        "init" => setup::Init::augment_args(Command::new("init")),
        "join" => setup::Join::augment_args(Command::new("join")),
        "serve" => serve::Flags::augment_args(Command::new("serve")),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use clap::{FromArgMatches as _, Parser as _};

    use super::*;
    use crate::Cli;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn a_role_gets_the_same_flags_as_from_the_whole_grammar() {
        for line in [
            "master",
            "master --work-dir /a --port 1",
            "agent --master a --context b",
            "marathon --master a",
            "batch --master a",
            "gateway --master a",
            "serve",
            "init --foreground --agent-flag port=1",
        ] {
            let alone = Cli::from_arg_matches(&parse(&words(line)).expect(line).matches);
            let whole = Cli::parse_from(words(&format!("meros {line}")));
            assert_eq!(format!("{:?}", alone.expect(line)), format!("{whole:?}"));
        }
    }

    #[test]
    fn verbs_help_and_mistakes_are_left_to_the_whole_grammar() {
        for line in [
            "master list",
            "masters",
            "master --context a list",
            "agent --help",
            "master --version",
            "master --prot 1",
            "app list",
        ] {
            assert!(parse(&words(line)).is_none(), "{line}");
        }
    }
}
