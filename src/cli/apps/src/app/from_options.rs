//! `meros app run` and `update` for `meros deploy`, with what that has worked out and the user's own options.

use clap::{Args, Command, FromArgMatches};
use meros_cli_shared::cluster::found::Scope;
use meros_cli_shared::failure::Failure;
use meros_draft::domains::Domain;
use meros_draft::mounts::Mount;
use meros_draft::ports::Published;

use super::change::Change;
use super::{run, update};

/// An app with one image. The user's options come after these settings, and so replace them.
#[derive(Debug, Default)]
pub struct Preset {
    pub id: String,
    pub image: String,
    pub labels: Vec<(&'static str, String)>,
    pub published: Option<Published>,
    pub domains: Vec<Domain>,
    pub removed_domains: Vec<Domain>,
    pub volumes: Vec<Mount>,
}

/// The parsed options for a new app, or for one that exists.
pub struct Options(Verb);

enum Verb {
    Create(Box<run::Flags>),
    Update(Box<update::Flags>),
}

impl Options {
    pub fn parse(words: &[String], app_exists: bool) -> Result<Self, Failure> {
        let verb =
            if app_exists { Verb::Update(parse(words)?) } else { Verb::Create(parse(words)?) };
        let names_another = match &verb {
            Verb::Create(flags) => flags.name.is_some() || flags.image.len() > 1,
            Verb::Update(flags) => flags.image.is_some(),
        };
        if names_another {
            return Err(Failure::new("the app's options can't have a name, an image or a command")
                .hint("--project-name names the app, and its Dockerfile has the rest"));
        }
        Ok(Self(verb))
    }

    /// Creates the app, or gives it the image.
    pub async fn deploy(self, preset: Preset, change: Change) -> Result<(), Failure> {
        match self.0 {
            Verb::Create(flags) => Box::pin(run::run(flags.with(preset, change))).await,
            Verb::Update(flags) => {
                Box::pin(update::run(Scope::Any, flags.with(preset, change))).await
            }
        }
    }

    /// Fails if the cluster would refuse such a new app.
    pub async fn preview(self, preset: Preset, change: Change) -> Result<(), Failure> {
        let Verb::Create(flags) = self.0 else { return Ok(()) };
        Box::pin(run::preview(flags.with(preset, change))).await
    }
}

/// The last word takes the place of the image or id, which the [`Preset`] has.
fn parse<F: Args + FromArgMatches>(words: &[String]) -> Result<F, Failure> {
    let words = words.iter().map(String::as_str).chain(["any"]);
    let matches =
        F::augment_args(Command::new("app").no_binary_name(true)).try_get_matches_from(words);
    matches.and_then(|it| F::from_arg_matches(&it)).map_err(|error| {
        let text = error.to_string();
        Failure::new(text.lines().next().unwrap_or_default().trim_start_matches("error: "))
            .hint("`meros app run --help` lists the options for a new app, and `meros app update --help` those for one that exists")
    })
}
