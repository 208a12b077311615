//! Gives a service a path as the plan has decided.

mod dependencies;

use std::collections::BTreeSet;
use std::path::Path;

use meros_draft::named_volumes;
use meros_proto::labels::{COMPOSE_FOLDERS, FILES};
use meros_volumes::SentFiles;
use serde_json::{Value, json};

use crate::folder_choice::Choice;
use crate::folders::{Decision, volume_name};
use crate::node::Node;
use crate::report::Checked;
use crate::service::Service;
use crate::sources::Upload;

/// A service's mount of a path.
#[derive(Clone, Copy)]
pub(crate) struct Folder<'a> {
    pub(crate) node: &'a Node,
    pub(crate) path: &'a Path,
    pub(crate) target: &'a str,
    pub(crate) is_read_only: bool,
}

impl Folder<'_> {
    /// Returns false, and adds no mount, for a plain path of the host. `targets` are those of all its mounts.
    pub(crate) fn mount(
        &self,
        service: &mut Service<'_>,
        targets: &BTreeSet<&str>,
    ) -> Checked<bool> {
        let plan = service.folders;
        let Some(decision) = plan.0.get(self.path) else { return Ok(false) };
        let decision = decision.as_ref().map_err(Clone::clone)?;
        self.add(service, decision)?;
        let is_free = |target: &str| {
            let mut between =
                Path::new(target).ancestors().take_while(|it| *it != Path::new(self.target));
            !between.any(|it| it.to_str().is_some_and(|it| targets.contains(it)))
        };
        if decision.choice.is_volume() {
            if !crate::service_keys::is_ordered(service.node) {
                service.warn_of_replicas(self.node);
            }
            let parts = plan
                .parts(self.path)
                .filter(|it| (it.1.choice == Choice::Tied) == (decision.choice == Choice::Tied));
            for (relative, part) in parts {
                let target = &format!("{}/{}", self.target, relative.display());
                if is_free(target) {
                    Folder { path: &self.path.join(relative), target, ..*self }
                        .add(service, part)?;
                }
            }
        }
        if decision.selection.is_some() && !self.is_read_only {
            for name in dependencies::only_in_image(service, self.path) {
                let target = format!("{}/{name}", self.target);
                if is_free(&target) {
                    service.parameter("volume", &target);
                }
            }
        }
        Ok(decision.choice != Choice::Host)
    }

    fn add(&self, service: &mut Service<'_>, decision: &Decision) -> Checked {
        let Decision { name, choice, notice, .. } = decision;
        service.sources.choices.extend(notice.clone().map(|it| (name.clone(), it)));
        // Such a path needs no record: it is recognized by its mount.
        if *choice != Choice::Host || !name.starts_with('/') {
            let mut all = label(service, COMPOSE_FOLDERS);
            all[name] = choice.name().into();
            service.label(COMPOSE_FOLDERS, &all.to_string());
        }
        if choice.is_volume() {
            let device = self.path.to_string_lossy();
            let bound = [("type", "none"), ("o", "bind,mkdir"), ("device", &device)];
            let options = bound.into_iter().filter(|_| *choice == Choice::Tied);
            let volume = volume_name(service.project, name);
            let reference = named_volumes::reference(&volume, None, options, false);
            let reference = reference.map_err(|why| self.node.message(why))?;
            let (modes, place) = ((self.is_read_only, false), self.node.place());
            named_volumes::add(&mut service.draft, &reference, self.target, modes, &place);
        }
        // Running services would see what `compose run` merges.
        let is_in_use = service.project.one_off.is_some()
            && service.deployed.folders.get(name).is_some_and(|stored| stored.is_volume());
        match choice {
            Choice::Merge if is_in_use => {
                let notice =
                    format!("{name} has the files that were deployed, since services share it");
                service.sources.choices.insert(name.clone(), notice);
            }
            Choice::Send | Choice::Merge => self.send(service, decision),
            _ => {}
        }
        Ok(())
    }

    fn send(&self, service: &mut Service<'_>, decision: &Decision) {
        let merge = decision.choice == Choice::Merge;
        let (path, is_writable) = (self.path, merge || !self.is_read_only);
        let uploads = &mut service.sources.uploads;
        let known = uploads.iter().position(|it| it.path == path && it.is_writable == is_writable);
        let placeholder = format!("sha256:{:064}", known.unwrap_or(uploads.len()));
        if known.is_none() {
            uploads.push(Upload {
                path: path.to_owned(),
                selection: decision.selection.clone(),
                is_writable,
                placeholder: placeholder.clone(),
            });
        }
        let mut sent = SentFiles {
            namespace: service.deployed.namespace_of(service.project).to_owned(),
            digest: placeholder,
            target: self.target.to_owned(),
            read_only: self.is_read_only,
            merge,
        };
        // A write would reach neither the user's file nor the deployed service's copy, and only seem to succeed.
        let is_one_off = service.project.one_off.as_deref() == Some(service.name);
        if is_one_off && sent.may_hold_data() && path.is_file() {
            sent.read_only = true;
            let notice = format!(
                "{} is your own version, and read-only: `meros exec` reaches that of the deployed service",
                decision.name
            );
            service.sources.choices.insert(decision.name.clone(), notice);
        }
        let mut all: Vec<SentFiles> =
            serde_json::from_value(label(service, FILES)).unwrap_or_default();
        all.push(sent);
        service.label(FILES, &json!(all).to_string());
    }
}

fn label(service: &Service<'_>, name: &str) -> Value {
    serde_json::from_str(service.draft.labels.of(name).unwrap_or_default()).unwrap_or_default()
}
