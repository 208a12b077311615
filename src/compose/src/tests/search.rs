//! Which files a project has when none is named.

use std::fs;
use std::path::Path;

use crate::project::{ProjectFlags, Sources};
use crate::{Deployed, Selection, Stack};

/// Each Compose file of `names` sets a variable to its name. Returns the names of those that were merged.
fn merged(names: &str, dot_env: &str, start: &str, is_named: bool) -> Result<String, String> {
    let temporary = tempfile::tempdir().expect("a temporary folder");
    let folder = temporary.path().join("shop");
    fs::create_dir_all(folder.join("src/deep")).expect("it is ours");
    for (number, name) in names.split(' ').enumerate() {
        let text = format!("services: {{a: {{image: x, environment: {{F{number}: {name}}}}}}}");
        fs::write(folder.join(name), text).expect("it is ours");
    }
    let dot_env = dot_env.replace('@', &folder.to_string_lossy());
    fs::write(folder.join(".env"), dot_env).expect("it is ours");

    let (start, mut flags) = (folder.join(Path::new(start)), ProjectFlags::default());
    let named = Vec::from_iter(is_named.then(|| start.clone()));
    flags.project_directory = (!is_named).then_some(start);
    let (project, mut report) = Sources::read(&named, &flags, [].into())?.into_project()?;
    let group =
        Stack::of(&project, &Selection::default(), &Deployed::default(), &mut report).group();
    let names = group["apps"][0]["env"].as_object().expect("variables").values();
    Ok(Vec::from_iter(names.filter_map(|it| it.as_str())).join(" "))
}

#[test]
fn files_are_chosen_as_by_docker_compose() {
    let three = "compose.yaml prod.yaml compose.override.yml";
    for (names, dot_env, start, wanted) in [
        (three, "", "", "compose.yaml compose.override.yml"),
        (three, "", "src/deep", "compose.yaml compose.override.yml"),
        (three, "COMPOSE_FILE=@/compose.yaml:@/prod.yaml", "", "compose.yaml prod.yaml"),
        (
            three,
            "COMPOSE_PATH_SEPARATOR=,\nCOMPOSE_FILE=@/compose.yaml,@/prod.yaml",
            "",
            "compose.yaml prod.yaml",
        ),
        (
            "compose.yaml docker-compose.override.yml",
            "",
            "",
            "compose.yaml docker-compose.override.yml",
        ),
        ("docker-compose.yaml docker-compose.yml", "", "", "docker-compose.yml"),
        (
            "compose.yml compose.override.yaml compose.override.yml",
            "",
            "",
            "compose.yml compose.override.yml",
        ),
    ] {
        assert_eq!(
            merged(names, dot_env, start, false).as_deref(),
            Ok(wanted),
            "{names} {dot_env}"
        );
    }
}

#[test]
fn a_named_folder_has_its_own_list_and_a_mistyped_one_finds_no_project() {
    let (names, list) = ("compose.yaml prod.yaml", "COMPOSE_FILE=compose.yaml:prod.yaml");
    assert_eq!(merged(names, list, "", true).as_deref(), Ok(names));
    for (start, is_named) in [("src", true), ("typo", false)] {
        let error = merged(names, "", start, is_named).expect_err("it has no file");
        assert!(error.contains("there is no compose.yaml"), "{error}");
    }
}
