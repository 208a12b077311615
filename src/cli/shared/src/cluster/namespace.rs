//! The current namespace of a command, and what names mean in it.
//!
//! It is the one of `--namespace`, whose default is the variable's or the context's; or else that of a member's token.
//!
//! Invariant: a name that already begins with the namespace, or with `/`, means the same in every namespace.

use std::sync::OnceLock;

use meros_objects::kinds::namespace::Namespace;
use meros_objects::{DEFAULT_NAMESPACE, Spec, check_label_name};

use crate::client::credential::Credential;
use crate::cluster::app_ids::absolute_id;
use crate::cluster::tasks::{app_of, job_of};
use crate::failure::Failure;
use crate::objects::Objects;

/// The id of the option.
pub const OPTION: &str = "namespace";
pub const VARIABLE: &str = "MEROS_NAMESPACE";

static CHOSEN: OnceLock<String> = OnceLock::new();
/// The cluster's namespaces, once [`require`] has read them. All other names are in `default`.
static KNOWN: OnceLock<Vec<String>> = OnceLock::new();

/// Only the first choice counts.
pub fn choose(name: &str) -> Result<(), Failure> {
    check_label_name(name).map_err(|why| Failure::new(why).about("the namespace"))?;
    CHOSEN.get_or_init(|| name.to_owned());
    Ok(())
}

/// Fails unless the chosen one exists: the apps of a misspelt one would run in `default`, without any restriction.
pub async fn require(master: &str) -> Result<(), Failure> {
    let Some(name) = chosen().filter(|it| Some(*it) != Credential::namespace()) else {
        return Ok(());
    };
    let all = Objects::new(master, Namespace::KIND, None).all().await?;
    let known = KNOWN.get_or_init(|| all.into_iter().map(|it| it.key.name).collect());
    if name == DEFAULT_NAMESPACE || known.iter().any(|it| it == name) {
        return Ok(());
    }
    Err(Failure::new(format!("there is no namespace {name} that you may use"))
        .hint("`meros namespace list` lists them"))
}

/// The one to which lists are limited. For a member the servers do that.
pub fn chosen() -> Option<&'static str> {
    CHOSEN.get().map(String::as_str)
}

/// The one with which the ids of apps and jobs begin. `None` for `default`.
pub fn current() -> Option<&'static str> {
    chosen().or(Credential::namespace()).filter(|it| *it != DEFAULT_NAMESPACE)
}

pub fn name() -> &'static str {
    current().unwrap_or(DEFAULT_NAMESPACE)
}

/// The absolute id of the app, pod or group that a user has typed. The namespace's own name means its group.
pub fn app_id(typed: &str) -> String {
    app_id_in(name(), typed)
}

/// The same for an app or pod that is being defined, which may have the name of its namespace.
pub fn new_app_id(typed: &str) -> String {
    if current() == Some(typed) { format!("/{typed}/{typed}") } else { app_id(typed) }
}

pub fn job_id(typed: &str) -> String {
    job_id_in(name(), typed)
}

/// Whether a list shows the app, pod, group, job, task or `NAMESPACE/NAME` with this id.
pub fn lists(id: &str) -> bool {
    lists_objects_of(first_part(id))
}

/// The same for what belongs to `namespace`.
pub fn lists_objects_of(namespace: &str) -> bool {
    match chosen() {
        None => true,
        Some(DEFAULT_NAMESPACE) => {
            KNOWN.get().is_none_or(|all| all.iter().all(|it| it != namespace))
        }
        Some(chosen) => chosen == namespace,
    }
}

fn first_part(id: &str) -> &str {
    match (id.strip_prefix('/'), job_of(id)) {
        (Some(path), _) => path.split('/').next().unwrap_or_default(),
        _ if app_of(id).is_some() => id.split('_').next().unwrap_or_default(),
        (_, job) => meros_namespaces::of_name(job.map_or(id, |it| it.0)),
    }
}

pub fn app_id_in(namespace: &str, typed: &str) -> String {
    let is_whole = namespace == DEFAULT_NAMESPACE || typed.split('/').next() == Some(namespace);
    // An empty variable in a script must not mean all of the namespace.
    absolute_id(if is_whole || absolute_id("/", typed) == "/" { "/" } else { namespace }, typed)
}

pub fn job_id_in(namespace: &str, typed: &str) -> String {
    match [DEFAULT_NAMESPACE, meros_namespaces::of_name(typed)].contains(&namespace) {
        true => typed.to_owned(),
        false => format!("{namespace}.{typed}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_gets_the_namespace_unless_it_has_it_or_is_absolute() {
        for (typed, id) in [
            ("web", "/shop/web"),
            ("shop/web", "/shop/web"),
            ("shop", "/shop"),
            ("shopping/web", "/shop/shopping/web"),
            ("/blog/web", "/blog/web"),
            ("", "/"),
            (".", "/"),
        ] {
            assert_eq!(app_id_in("shop", typed), id);
        }
        for (typed, id) in [("a.b", "shop.a.b"), ("shop.b", "shop.b"), ("shops", "shop.shops")] {
            assert_eq!(job_id_in("shop", typed), id);
        }
        assert_eq!([app_id_in("default", "web"), job_id_in("default", "web")], ["/web", "web"]);
    }

    #[test]
    fn ids_of_all_kinds_name_their_namespace() {
        for id in [
            "/shop/web",
            "shop/db",
            "shop.report",
            "shop_web.instance-62f37f59-aa._app.1",
            "shop.report.1700000000000.7.0.1",
            "ct:1700000000000:1:shop.backup:9",
        ] {
            assert_eq!(first_part(id), "shop", "{id}");
        }
        assert_ne!(first_part("shop_report"), "shop");
    }
}
