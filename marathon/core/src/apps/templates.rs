//! The parts of a definition in which Swarm's templates are expanded.

use meros_proto::labels::{self, TEMPLATES};
use meros_proto::placeholders::{self, Field};

use super::{Engine, RunSpec, VolumeSource};

impl RunSpec {
    /// Whether its label asks for templates to be expanded.
    pub fn has_templates(&self) -> bool {
        self.pod.is_none() && self.labels.get(TEMPLATES).is_some_and(|it| it == "true")
    }

    /// Whether its instances get slots for templates. A global app has its agents instead, and an ordered one its numbers.
    pub(crate) fn has_slots(&self) -> bool {
        self.has_templates() && !self.global && self.ordered.is_none()
    }

    /// The same definition, with the `value` of each placeholder in its place.
    #[must_use]
    pub fn expanded(&self, mut value: impl FnMut(Field<'_>) -> String) -> Self {
        let mut spec = self.clone();
        let mut expand = |text: &mut String| *text = placeholders::expand(text, &mut value);
        spec.env.values_mut().for_each(&mut expand);
        for (key, text) in &mut spec.labels {
            if labels::container_option(key)
                .is_some_and(|it| placeholders::OPTIONS.contains(&it.as_str()))
            {
                expand(text);
            }
        }
        let Some(container) = &mut spec.container else { return spec };
        for volume in &mut container.volumes {
            if let VolumeSource::Host(path) = &mut volume.source {
                expand(path);
                expand(&mut volume.container_path);
            }
        }
        if let Engine::Docker(docker) = &mut container.engine {
            let options =
                docker.parameters.iter_mut().filter(|it| placeholders::OPTIONS.contains(&&*it.key));
            options.for_each(|it| expand(&mut it.value));
        }
        spec
    }
}
