//! Packs what a build reads: its folder without what `.dockerignore` excludes, and its Dockerfile.

use std::path::{Path, PathBuf};

use meros_archive::Selection;
use meros_cli_shared::failure::Failure;
use meros_draft::builds::{Dockerfile, Recipe};
use meros_proto::image_name::CLUSTER_REGISTRY;
use meros_runtime::text_file;
use meros_volumes::SentFiles;

use crate::Part;

pub(super) struct Context {
    /// It has the folder `context`, the `Dockerfile` and an empty file `ignore`.
    pub(super) part: Part,
    pub(super) dockerfile: String,
    /// Unless it is written in a Compose file.
    pub(super) file: Option<PathBuf>,
}

/// The one that is taken if none is named.
pub fn dockerfile_in(folder: &Path) -> Option<PathBuf> {
    ["Dockerfile", "dockerfile", "Containerfile"]
        .map(|name| folder.join(name))
        .into_iter()
        .find(|it| it.is_file())
}

impl Context {
    pub(super) fn pack(recipe: &Recipe) -> Result<Self, Failure> {
        let folder = &recipe.context;
        if !folder.is_dir() {
            return Err(Failure::new(format!("{} is no folder", folder.display())));
        }
        let missing = || Failure::new(format!("there is no Dockerfile in {}", folder.display()));
        let (dockerfile, file) = match &recipe.dockerfile {
            Dockerfile::Text(text) => (text.clone(), None),
            Dockerfile::File(file) => (read(file)?, Some(file.clone())),
            Dockerfile::Usual => dockerfile_in(folder)
                .ok_or_else(missing)
                .and_then(|it| Ok((read(&it)?, Some(it))))?,
        };
        let mut selection = Selection::all(folder);
        let own = file.as_ref().map(|it| PathBuf::from(format!("{}.dockerignore", it.display())));
        let usual = [".containerignore", ".dockerignore"].map(|name| folder.join(name));
        if let Some(ignore) = own.into_iter().chain(usual).find(|it| it.is_file()) {
            let added = selection.add_dockerignore(&read(&ignore)?);
            added.map_err(|why| Failure::new(format!("{}:{why}", ignore.display())))?;
        }
        let top = Path::new(SentFiles::TOP);
        let packed = selection.list(folder).and_then(|files| {
            Part::pack(0o755, |archive| {
                archive.add_folder(top)?;
                archive.add_bytes(&top.join("Dockerfile"), dockerfile.as_bytes())?;
                archive.add_bytes(&top.join("ignore"), b"")?;
                archive.add(&top.join("context"), folder, &files)
            })
        });
        let unpacked = |error: std::io::Error| {
            Failure::new(error.to_string())
                .hint("list what the build doesn't need in .dockerignore")
        };
        Ok(Self { part: packed.map_err(unpacked)?, dockerfile, file })
    }

    /// Whether a `RUN` has a bind mount. Buildah before 1.45 takes such a step from its cache although the
    /// mounted files have changed.
    pub(super) fn has_bind_mount(&self) -> bool {
        has_bind_mount(&self.dockerfile)
    }

    /// A job has no credential with which it could pull one of the cluster's own images. For the name of
    /// another service's image it would ask a public registry, where a stranger may have that name.
    pub(super) fn check_base_images(&self, recipe: &Recipe) -> Result<(), Failure> {
        for image in base_images(&self.dockerfile) {
            let what = if image.starts_with(&format!("{CLUSTER_REGISTRY}/")) {
                "a build can't pull from the cluster's own registry"
            } else if recipe.sibling_images.contains(image.trim_end_matches(":latest")) {
                "a build can't use the image of another service"
            } else {
                continue;
            };
            return Err(Failure::new(format!("{what}: {image}")).hint(
                "make that image a stage of this Dockerfile, or name it as SERVER:5050/images/NAMESPACE/NAME and build with --local",
            ));
        }
        Ok(())
    }
}

/// The images that `FROM` and `COPY --from` name, without the Dockerfile's own stages.
fn base_images(dockerfile: &str) -> Vec<&str> {
    let (mut images, mut stages) = (Vec::new(), Vec::<&str>::new());
    for line in dockerfile.lines() {
        let mut words = line.split_whitespace();
        let (image, stage) = match words.next().map(str::to_ascii_lowercase).as_deref() {
            Some("from") => (words.find(|word| !word.starts_with("--")), words.nth(1)),
            Some("copy") => (words.find_map(|word| word.strip_prefix("--from=")), None),
            _ => continue,
        };
        images.extend(
            image.filter(|image| !stages.iter().any(|stage| stage.eq_ignore_ascii_case(image))),
        );
        stages.extend(stage);
    }
    images
}

fn has_bind_mount(dockerfile: &str) -> bool {
    let is_other_type = |option: &str| {
        option.trim_matches(['"', '\'']).strip_prefix("type=").is_some_and(|kind| kind != "bind")
    };
    let mut mounts = dockerfile.split_whitespace().filter_map(|word| word.strip_prefix("--mount="));
    mounts.any(|options| !options.split(',').any(is_other_type))
}

fn read(file: &Path) -> Result<String, Failure> {
    let text = text_file::read(file)
        .map_err(|error| Failure::new(format!("{}: {error}", file.display())))?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stages_are_no_base_images() {
        let dockerfile = "FROM --platform=linux/amd64 base AS base\nRUN echo from x\n from Base\n\
                          COPY --from=base /a /a\nCOPY --chown=1 --from=tools:1 /b /b\n";
        assert_eq!(base_images(dockerfile), ["base", "tools:1"]);
    }

    #[test]
    fn a_mount_without_another_type_is_a_bind_mount() {
        for (step, is_bound) in [
            ("RUN make", false),
            ("RUN --mount=type=cache,target=/go make", false),
            ("RUN --mount=id=key,type=secret make", false),
            ("RUN --mount=target=. make", true),
            ("RUN --mount=type=bind,from=sources,target=/src make", true),
            ("RUN --mount=type=cache,target=/go \\\n  --mount=target=. make", true),
        ] {
            assert_eq!(has_bind_mount(&format!("FROM base\n{step}\n")), is_bound, "{step}");
        }
    }
}
