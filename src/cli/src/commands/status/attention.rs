//! Reads and prints the master's list of what needs attention. The command has no rules of its own.

use std::collections::BTreeMap;

use meros_api::problems::{Problem, Problems};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use meros_objects::problem::ProblemKind;
use meros_sdk::http::StatusCode;

/// Of each kind, unless the table is wide.
const SHOWN_MAX: usize = 10;
/// `meros why` has nothing to add to problems of these kinds.
const UNEXPLAINED: [ProblemKind; 6] = [
    ProblemKind::Alert,
    ProblemKind::Backup,
    ProblemKind::Cluster,
    ProblemKind::Host,
    ProblemKind::Token,
    ProblemKind::Usage,
];

/// A list that can't be read is itself a problem, so that a script doesn't take an empty one for good news.
///
/// `marathon_id` is set if the command has reached a Marathon, and is empty if that has yet to register.
pub(super) async fn read(master: &Api, marathon_id: Option<&str>) -> Problems {
    let path = meros_web::url("/problems", &[("namespace", namespace::chosen().unwrap_or(""))]);
    let why = match master.get::<Problems>(&path).await {
        Ok(mut list) => {
            if marathon_id.is_some_and(|id| list.checked_frameworks.iter().all(|it| it != id)) {
                let why = "this Marathon isn't subscribed to the master under the name marathon";
                list.unchecked.entry("apps".to_owned()).or_insert(why.to_owned());
            }
            return list;
        }
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => {
            "the leading master can't list problems: that takes Meros 0.5.0 or later".to_owned()
        }
        Err(failure) => failure.what().to_owned(),
    };
    let unknown = Problem {
        kind: ProblemKind::Cluster.name().to_owned(),
        name: "problems".to_owned(),
        state: "unchecked".to_owned(),
        detail: "the cluster may have any; `meros hosts` and `meros ls` show some".to_owned(),
    };
    let unchecked = [("problems".to_owned(), why)].into();
    Problems { problems: vec![unknown], unchecked, ..Problems::default() }
}

pub(super) fn print(Problems { problems, unchecked, .. }: &Problems, format: Format) {
    let (mut table, mut left_out) =
        (Table::new(&["NEEDS ATTENTION", "KIND", "STATE", "DETAIL"]), 0);
    let mut counts = BTreeMap::<&str, usize>::new();
    for Problem { kind, name, state, detail } in problems {
        let count = counts.entry(kind).or_default();
        *count += 1;
        match *count <= SHOWN_MAX || format.is_wide() {
            true => table.row([name, kind, state, detail].map(String::clone).into()),
            false => left_out += 1,
        }
    }
    outln!();
    for (what, why) in unchecked {
        outln!("{} weren't checked: {}", escape(what), escape(why));
    }
    if unchecked.is_empty() || !problems.is_empty() {
        table.print("nothing needs attention");
    }
    if left_out > 0 {
        outln!("and {left_out} more, which `-o wide` lists");
    }
    if counts.keys().any(|name| UNEXPLAINED.iter().all(|kind| kind.name() != *name)) {
        outln!("`meros why NAME` explains");
    }
}

/// Prints a line for each job of a Compose project that has failed or waits.
pub(crate) async fn print_jobs_of(master: &Api, project: &str) {
    let prefix = format!("{}.", project.trim_start_matches('/'));
    for Problem { kind, name, state, detail } in read(master, None).await.problems {
        if kind == ProblemKind::Job.name() && name.starts_with(&prefix) {
            let line = format!("job {name}: {state}, {detail} (see `meros why {name}`)");
            outln!("\n{}", escape(&line));
        }
    }
}
