//! `meros build`, with the options of `docker build`.

use std::path::{Path, PathBuf};

use meros_cli_shared::client::addresses::{BatchAddress, Cluster};
use meros_cli_shared::failure::Failure;
use meros_draft::builds::{BuildSecret, Dockerfile, Recipe, check_secret_id, image_name};

use super::{Build, Options};
use crate::Tag;

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// The folder that the Dockerfile copies from
    #[arg(default_value = ".")]
    folder: PathBuf,
    /// The image's name in the cluster, such as web:1 [default: the folder's]
    #[arg(short, long, value_name = "NAME")]
    tag: Option<String>,
    /// The Dockerfile [default: Dockerfile or Containerfile in the folder]
    #[arg(short, long)]
    file: Option<PathBuf>,
    #[command(flatten)]
    cluster: Cluster,
    #[command(flatten)]
    batch: BatchAddress,
    #[command(flatten)]
    inputs: Inputs,
    #[command(flatten)]
    options: Options,
}

/// What a Dockerfile gets beside its folder.
#[derive(Debug, Default, PartialEq, clap::Args)]
#[command(next_help_heading = "Builds")]
pub struct Inputs {
    /// Set an ARG; without a value it gets that of your variable
    #[arg(long, value_name = "NAME[=VALUE]")]
    build_arg: Vec<String>,
    /// Stop at this stage
    #[arg(long, value_name = "STAGE")]
    target: Option<String>,
    /// Offer a secret to `RUN --mount=type=secret`: a file, a variable, or a secret of the cluster
    #[arg(long, value_name = "id=ID,src=FILE|env=NAME|secret=NAME", value_parser = secret)]
    secret: Vec<(String, BuildSecret)>,
    /// Add a label to the image
    #[arg(long, value_name = "NAME=VALUE")]
    label: Vec<String>,
    /// Such as linux/arm64 [default: that of the host that builds]
    #[arg(long)]
    platform: Option<String>,
}

pub async fn run(
    Flags { folder, tag, file, cluster, batch, inputs, options }: Flags,
) -> Result<(), Failure> {
    let recipe = inputs.into_recipe(&folder, file)?;
    let tag = Tag::parse(&tag.unwrap_or_else(|| name_of(&recipe)))?;
    let build = Build::prepare(&cluster, tag, &recipe, &options).await?;
    if build.unchanged().is_some() {
        errln!("nothing has changed since the last build; --pull and --no-cache build it anyway");
    }
    let digest = build.finish(&cluster, &batch.api()).await?;
    outln!("{}@{digest}", build.tag);
    Ok(())
}

impl Inputs {
    pub fn into_recipe(self, folder: &Path, file: Option<PathBuf>) -> Result<Recipe, Failure> {
        let context = folder
            .canonicalize()
            .map_err(|error| Failure::new(format!("{}: {error}", folder.display())))?;
        let pair = |text: &str| {
            text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()))
        };
        let argument =
            |text: String| pair(&text).or_else(|| Some((text.clone(), std::env::var(text).ok()?)));
        Ok(Recipe {
            context,
            dockerfile: file.map_or(Dockerfile::Usual, Dockerfile::File),
            args: self.build_arg.into_iter().filter_map(argument).collect(),
            labels: self
                .label
                .into_iter()
                .map(|text| pair(&text).unwrap_or((text, String::new())))
                .collect(),
            target: self.target,
            platform: self.platform,
            secrets: self.secret.into_iter().collect(),
            ..Recipe::default()
        })
    }
}

fn name_of(recipe: &Recipe) -> String {
    image_name(&recipe.context.file_name().unwrap_or_default().to_string_lossy())
}

/// As in Docker, one with only an id is the variable of that name, or else the file.
fn secret(text: &str) -> Result<(String, BuildSecret), String> {
    let variable = |name: &str| {
        std::env::var(name)
            .map(BuildSecret::Value)
            .map_err(|_| format!("the variable {name} isn't set"))
    };
    let (mut id, mut source) = (None, None);
    for field in text.split(',') {
        match field.split_once('=').unwrap_or((field, "")) {
            ("id", value) => id = Some(value),
            ("src" | "source", file) if !text.contains("type=env") => {
                source = Some(BuildSecret::File(file.into()));
            }
            ("src" | "source" | "env", name) => source = Some(variable(name)?),
            ("secret", name) => source = Some(BuildSecret::Stored(name.to_owned())),
            ("type", "file" | "env") => {}
            _ => {
                return Err(format!(
                    "{field:?} is unknown: write id=ID with src=FILE, env=NAME or secret=NAME"
                ));
            }
        }
    }
    let id = id.ok_or("it needs id=ID")?;
    check_secret_id(id)?;
    Ok((
        id.to_owned(),
        source.or_else(|| variable(id).ok()).unwrap_or_else(|| BuildSecret::File(id.into())),
    ))
}
