//! A service that may get volumes which its file doesn't name, also once it has been mapped.

use std::path::Path;

use meros_api::workload::Strategy;
use meros_draft::builds::image_name;
use meros_draft::{Draft, named_volumes};

use crate::project::Project;

/// The names of a service's volumes begin so, and end with their paths.
pub(crate) fn prefix(project: &Project, service: &str) -> String {
    format!("{:.40}_service_{:.30}_", project.name, image_name(service))
}

/// A service that can have such volumes.
#[derive(Debug)]
pub(crate) struct Candidate {
    pub(crate) service: String,
    pub(crate) prefix: String,
    /// Where its file mounts something.
    pub(crate) targets: Vec<String>,
    /// Whether its file says if updates start or stop first.
    pub(crate) names_order: bool,
}

impl Candidate {
    /// Returns a notice, unless the path has a mount already.
    pub(crate) fn add(&mut self, app: &mut Draft, path: &str) -> Option<String> {
        let path = path.trim_end_matches('/');
        if !path.starts_with('/') || self.targets.iter().any(|it| Path::new(path).starts_with(it)) {
            return None;
        }
        let volume = format!("{}{:.48}", self.prefix, image_name(path));
        let reference = named_volumes::reference(&volume, None, [], false).ok()?;
        let place = app.option("/container").unwrap_or_default();
        named_volumes::add(app, &reference, path, (false, false), &place);
        if !self.names_order {
            app.edit(&place).upgrade_strategy.set(Strategy::new(0, 0));
        }
        self.targets.push(path.to_owned());
        Some(format!("{} names no volume for {path}, and gets the volume {volume}", self.service))
    }
}
