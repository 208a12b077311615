//! `meros app run` and `update`, for a command that puts their options together itself.

use clap::{Args, Command, FromArgMatches};
use meros_cli_shared::cluster::found::Scope;
use meros_cli_shared::failure::Failure;

use super::change::Change;
use super::{run, update};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Create,
    Update,
}

/// Fails for options that [`deploy`] wouldn't take.
pub fn check(action: Action, options: &[String]) -> Result<(), Failure> {
    let words = words(action, ("any", "any"), options.to_vec());
    match action {
        Action::Create => parse::<run::Flags>(words).map(drop),
        Action::Update => parse::<update::Flags>(words).map(drop),
    }
}

/// Creates an app with an id and an image, or gives it that image.
pub async fn deploy(
    action: Action,
    app: (&str, &str),
    options: Vec<String>,
    change: Change,
) -> Result<(), Failure> {
    let words = words(action, app, options);
    match action {
        Action::Create => {
            let mut flags: run::Flags = parse(words)?;
            flags.change = change;
            Box::pin(run::run(flags)).await
        }
        Action::Update => {
            let mut flags: update::Flags = parse(words)?;
            flags.change = change;
            Box::pin(update::run(Scope::Any, flags)).await
        }
    }
}

/// Fails if the cluster would refuse such a new app.
pub async fn preview(
    app: (&str, &str),
    options: Vec<String>,
    change: Change,
) -> Result<(), Failure> {
    let mut flags: run::Flags = parse(words(Action::Create, app, options))?;
    flags.change = change;
    Box::pin(run::preview(flags)).await
}

fn words(action: Action, (id, image): (&str, &str), options: Vec<String>) -> Vec<String> {
    let own = match action {
        Action::Create => [format!("--name={id}"), image.to_owned()],
        Action::Update => [format!("--image={image}"), id.to_owned()],
    };
    options.into_iter().chain(own).collect()
}

fn parse<F: Args + FromArgMatches>(words: Vec<String>) -> Result<F, Failure> {
    let matches =
        F::augment_args(Command::new("app").no_binary_name(true)).try_get_matches_from(words);
    matches.and_then(|it| F::from_arg_matches(&it)).map_err(|error| {
        let text = error.to_string();
        Failure::new(text.lines().next().unwrap_or_default().trim_start_matches("error: "))
            .hint("`meros app run --help` lists the options for a new app, and `meros app update --help` those for one that exists")
    })
}
