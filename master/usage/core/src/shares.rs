//! Decides which apps have a history when there are too many.
//!
//! Namespaces get equal shares of the histories, and so do the frameworks in a namespace. A share
//! that isn't needed goes to the others, and a framework's oldest apps keep theirs.

use std::cmp::Reverse;

use crate::App;

/// Returns those that get none of the `places`. Each app comes with its worth.
///
/// Namespaces take turns, within each its frameworks do, and each framework picks the app with the
/// highest worth. So none loses a place to another one that has more.
pub(crate) fn excess(mut apps: Vec<(&App, i64)>, places: usize) -> Vec<App> {
    apps.sort_by_key(|&(app, worth)| (&app.namespace, &app.framework, Reverse(worth)));
    let mut turns = Vec::with_capacity(apps.len());
    for namespace in apps.chunk_by(|a, b| a.0.namespace == b.0.namespace) {
        let frameworks = namespace.chunk_by(|a, b| a.0.framework == b.0.framework);
        let mut own = Vec::from_iter(frameworks.flat_map(|it| it.iter().enumerate()));
        own.sort_by_key(|(turn, (_, worth))| (*turn, Reverse(*worth)));
        turns.extend(own.into_iter().map(|(_, app)| app).enumerate());
    }
    turns.sort_by_key(|(turn, (_, worth))| (*turn, Reverse(*worth)));
    turns.into_iter().skip(places).map(|(_, (app, _))| (*app).clone()).collect()
}
