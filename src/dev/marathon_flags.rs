//! Marathon's options on the command line of `meros dev`: those of `meros marathon`, also with underscores.
//!
//! They are copied from the role's own, so that new ones are known here without a change.

use std::sync::LazyLock;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

/// Options that the cluster sets itself, by their ids.
const SET_BY_CLUSTER: [&str; 13] = [
    "allow_anonymous",
    "master",
    "ip",
    "port",
    "hostname",
    "state",
    "work_dir",
    "join",
    "tls",
    "tls_names",
    "tls_certificate",
    "tls_key",
    "plain_address",
];

/// What was given, as words of Marathon's own command line.
#[derive(Debug, Clone, Default)]
pub(super) struct MarathonFlags {
    pub(super) words: Vec<String>,
}

/// Marathon's options, but for those that the cluster sets.
static OPTIONS: LazyLock<Vec<Arg>> = LazyLock::new(|| {
    let command = meros_marathon::Flags::augment_args(Command::new("marathon"));
    let is_free = |option: &&Arg| !SET_BY_CLUSTER.contains(&option.get_id().as_str());
    command.get_arguments().filter(is_free).cloned().collect()
});

/// The names of each option with underscores, as Marathon's own command line has them.
static UNDERSCORED: LazyLock<Vec<Vec<String>>> = LazyLock::new(|| {
    let underscored = |option: &Arg| {
        let names =
            option.get_long().into_iter().chain(option.get_all_aliases().into_iter().flatten());
        names.filter(|name| name.contains('-')).map(|name| name.replace('-', "_")).collect()
    };
    OPTIONS.iter().map(underscored).collect()
});

impl Args for MarathonFlags {
    fn augment_args(command: Command) -> Command {
        OPTIONS.iter().zip(UNDERSCORED.iter()).fold(command, |command, (option, names)| {
            let option = option.clone().aliases(names.iter().map(String::as_str));
            command.arg(option.help_heading("Marathon").hide_short_help(true))
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for MarathonFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut words = Vec::new();
        for option in OPTIONS.iter() {
            let id = option.get_id().as_str();
            // Marathon itself reads the environment, and has the defaults.
            if matches.value_source(id) != Some(ValueSource::CommandLine) {
                continue;
            }
            let name = format!("--{}", option.get_long().unwrap_or_default());
            if matches!(option.get_action(), ArgAction::SetTrue) {
                words.push(name);
                continue;
            }
            for value in matches.get_raw(id).into_iter().flatten() {
                let value = value.to_str().ok_or_else(|| {
                    clap::Error::raw(ErrorKind::InvalidUtf8, format!("{name}: not UTF-8\n"))
                })?;
                words.push(format!("{name}={value}"));
            }
        }
        Ok(Self { words })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        marathon: MarathonFlags,
    }

    fn words(line: &str) -> Result<Vec<String>, String> {
        let line = Line::try_parse_from(["dev"].into_iter().chain(line.split_whitespace()));
        line.map(|line| line.marathon.words).map_err(|error| error.to_string())
    }

    #[test]
    fn options_of_marathon_are_passed_on_under_both_spellings() {
        for (line, wanted) in [
            ("", &[][..]),
            ("--mesos_role web", &["--mesos-role=web"]),
            ("--mesos-role=web", &["--mesos-role=web"]),
            (
                "--disable_maintenance_mode --max_versions 3",
                &["--disable-maintenance-mode", "--max-versions=3"],
            ),
        ] {
            let mut found = words(line).expect(line);
            found.sort();
            assert_eq!(found, wanted, "{line}");
        }
    }

    #[test]
    fn what_marathon_would_refuse_is_refused_at_once() {
        assert!(words("--local_port_min 0").is_err());
        assert!(words("--master a:5050").expect_err("the cluster's own").contains("--master"));
    }
}
