//! Checks that the commands and options of earlier releases are still understood.

use std::ffi::OsString;

use clap::{Arg, Command};
use meros_cli::grammar;

/// The command that `words` lead to.
fn command_of(root: &Command, words: &str) -> Command {
    let (mut root, words) =
        grammar::spell_out(root.clone(), words.split(' ').map(OsString::from).collect());
    root.build();
    let found = words.iter().try_fold(&root, |command, word| command.find_subcommand(word));
    found.unwrap_or_else(|| panic!("there is no command {words:?}")).clone()
}

fn has_name(option: &Arg, name: &str) -> bool {
    let longs = option.get_long().into_iter().chain(option.get_all_aliases().unwrap_or_default());
    let shorts =
        option.get_short().into_iter().chain(option.get_all_short_aliases().unwrap_or_default());
    longs.map(|it| format!("--{it}")).chain(shorts.map(|it| format!("-{it}"))).any(|it| it == name)
}

#[test]
fn every_command_and_option_of_a_release_is_still_there() {
    let root = crate::command();
    for line in include_str!("released_commands.txt").lines().filter(|line| !line.starts_with('#'))
    {
        let (words, options) = line.split_once(':').expect("a command and its options");
        let command = command_of(&root, words);
        assert!(!command.is_subcommand_required_set(), "{words} needs a verb");
        for option in options.split_whitespace() {
            let name = option.trim_end_matches(['=', '?']);
            let found = command.get_arguments().find(|it| has_name(it, name));
            let values = found.unwrap_or_else(|| panic!("{words} has no {name}")).get_num_args();
            let (least, most) = values.map_or((0, 0), |it| (it.min_values(), it.max_values()));
            let fits = if option.ends_with('=') { most > 0 } else { least == 0 };
            assert!(
                fits || option.ends_with('?'),
                "{words} {option} takes {least} to {most} values"
            );
        }
    }
}

#[test]
fn the_help_has_groups_and_no_old_spellings() {
    let help = crate::command().render_help().to_string();
    for (part, is_there) in [
        ("\nMost used:\n  dev ", true),
        ("\n  agent ", true),
        ("\n  completions ", true),
        ("\n  agents ", false),
        ("\n  drain ", false),
        ("\n  restore ", false),
    ] {
        assert_eq!(help.contains(part), is_there, "{part:?} in {help}");
    }
}
