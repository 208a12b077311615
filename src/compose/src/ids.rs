//! Names of Compose as ids of Marathon.

use crate::report::Checked;

/// A project's name from that of its folder, as Docker Compose makes it.
pub(crate) fn of_folder(folder: &str) -> String {
    let name = folder.to_ascii_lowercase().replace(|one| !is_name_character(one), "");
    name.trim_start_matches(['_', '-']).to_owned()
}

/// The group of the project `NAME` or `NAMESPACE/NAME`. `namespace` is that of a project that names none.
pub fn group_id(project: &str, namespace: Option<&str>) -> Checked<String> {
    let (namespace, name) = match project.split_once('/') {
        Some((namespace, name)) => (Some(namespace), name),
        None => (namespace, project),
    };
    let part = |name: &str| {
        let segment = segment(name).filter(|_| name.chars().all(is_name_character))?;
        Some(format!("/{segment}"))
    };
    namespace.into_iter().chain([name]).map(part).collect::<Option<String>>().ok_or_else(|| {
        format!(
            "{project:?} can't name a project: give --project-name with letters, digits, - and _"
        )
    })
}

pub(crate) fn segment(name: &str) -> Option<String> {
    let segment = name.to_ascii_lowercase().replace(['_', '.'], "-").trim_matches('-').to_owned();
    is_dns_name(&segment).then_some(segment)
}

fn is_name_character(one: char) -> bool {
    one.is_ascii_alphanumeric() || one == '-' || one == '_'
}

pub(crate) fn is_dns_name(name: &str) -> bool {
    (1..=63).contains(&name.len()) && name.chars().all(is_name_character)
}
