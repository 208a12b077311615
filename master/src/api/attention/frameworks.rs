//! The rules for frameworks that are disconnected, or that the master can't ask about their apps and jobs.

use meros_master_core::{FrameworkView, Snapshot};
use meros_master_term::directory::{BATCH, MARATHON};
use meros_objects::problem::{Problem, ProblemKind};

use super::Gap;
use crate::api::remote::{Remote, Unread};

/// The frameworks that are read, each with the word for its workloads and the kinds of problems that come from it.
const READ: [(&str, &str, &[ProblemKind]); 2] = [
    (MARATHON, "apps", &[ProblemKind::App, ProblemKind::Pod, ProblemKind::Plugin]),
    (BATCH, "jobs", &[ProblemKind::Job]),
];

/// The gaps that frameworks leave, by their names. A cluster need not have these frameworks.
pub(super) fn unread(remote: &Remote) -> impl Iterator<Item = (&'static str, Gap)> {
    READ.into_iter().filter_map(|(name, what, kinds)| {
        let why = format!("the master can't ask {name}: {}", remote.why_unread(name)?);
        Some((name, Gap { what, kinds, why }))
    })
}

/// The ids of the frameworks that have answered.
pub(super) fn checked(snapshot: &Snapshot, remote: &Remote) -> Vec<String> {
    let answered = READ.iter().filter(|(name, ..)| remote.why_unread(name).is_none());
    let all = answered.flat_map(|(name, ..)| named(snapshot, name));
    all.map(|framework| framework.id.to_string()).collect()
}

pub(super) fn named<'a>(
    snapshot: &'a Snapshot,
    name: &'a str,
) -> impl Iterator<Item = &'a FrameworkView> {
    snapshot.frameworks.iter().filter(move |framework| &*framework.spec.name == name)
}

/// Without these problems, the silence of a connected framework would raise no alert.
pub(super) fn of_unread(snapshot: &Snapshot, remote: &Remote) -> Vec<Problem> {
    let of_framework = |(name, ..): (&str, _, _)| {
        let why = remote.why_unread(name).filter(|why| !matches!(why, Unread::ViewerRefused(_)))?;
        let framework = named(snapshot, name).find(|framework| framework.connected)?;
        let detail = format!(
            "the leading master can't ask it, so no alert tells of its apps or jobs: {why}"
        );
        let problem = Problem::new(ProblemKind::Framework, name, "unchecked", detail);
        Some(problem.about(framework.id.as_str()))
    };
    READ.into_iter().filter_map(of_framework).collect()
}

pub(super) fn of_disconnected(framework: &FrameworkView) -> Problem {
    let (id, name) = (framework.id.as_str(), &*framework.spec.name);
    let name = if name.is_empty() { id } else { name };
    let detail = "nothing replaces its tasks until it is back";
    Problem::new(ProblemKind::Framework, name, "disconnected", detail).about(id)
}

/// Applies to a framework that is disconnected. `system_tokens` are the names of the cluster's own tokens, which begin
/// with that of their holder. A cluster that `meros init` hasn't set up has none.
pub(super) fn of_missing_token(framework: &str, system_tokens: &[String]) -> Option<Problem> {
    let prefix = format!("{framework}-");
    let is_missing = [MARATHON, BATCH].contains(&framework)
        && !system_tokens.is_empty()
        && !system_tokens.iter().any(|name| name.starts_with(&prefix));
    let detail = "the framework has none: `sudo meros init` on its server creates another";
    is_missing.then(|| Problem::new(ProblemKind::Token, framework, "missing", detail))
}
