//! Completes a project's definitions with the digests of its images and files, and with what its images declare.

use meros_draft::Draft;
use meros_proto::labels::{COMPOSE_SERVICE, FILES, IMAGE};

use crate::stack::Stack;

impl Stack {
    /// Has all services with `image` run the build `digest`.
    pub fn pin(&mut self, image: &str, digest: &str) {
        let pinned = format!("{image}@{digest}");
        let has_it = |app: &&mut Draft| {
            *app.container.docker.image == image && !*app.container.docker.force_pull_image
        };
        for app in self.apps.iter_mut().filter(has_it) {
            let place = app.option("/labels").unwrap_or_default();
            app.set_label(IMAGE, Some(&pinned), &place);
        }
        for job in &mut self.jobs {
            let own = &mut job.definition.task.docker.image;
            if own.split('@').next() == Some(image) {
                own.set(&pinned);
            }
        }
    }

    /// Gives the new services with `image` a volume at each of its `paths`. Returns a notice for each.
    pub fn keep_image_volumes(&mut self, image: &str, paths: &[String]) -> Vec<String> {
        let mut notices = Vec::new();
        for app in self.apps.iter_mut().filter(|it| *it.container.docker.image == image) {
            let mut all = self.candidates.iter_mut();
            if let Some(candidate) =
                all.find(|it| app.labels.of(COMPOSE_SERVICE) == Some(&it.service))
            {
                notices.extend(paths.iter().filter_map(|path| candidate.add(app, path)));
            }
        }
        notices
    }

    /// Puts the digest of an [`Upload`](crate::Upload) in the place of its placeholder.
    pub fn fill_in(&mut self, placeholder: &str, digest: &str) {
        for app in &mut self.apps {
            if let Some(label) = app.labels.of(FILES).map(|old| old.replace(placeholder, digest)) {
                let place = app.option("/labels").unwrap_or_default();
                app.set_label(FILES, Some(&label), &place);
            }
        }
        for label in self.jobs.iter_mut().filter_map(|it| it.definition.labels.get_mut(FILES)) {
            *label = label.replace(placeholder, digest);
        }
    }
}
