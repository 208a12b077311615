//! What a change of the root means for the secrets of its apps.

use std::sync::Arc;

use meros_proto::time::Now;
use meros_service_core::AwaitedClaims;

use super::Draft;
use crate::apps::RunSpec;
use crate::deployment::{Affected, DeploymentId};
use crate::output::{ChangeError, Violation};
use crate::path_id::PathId;
use crate::secrets::versions;
use crate::state::{Marathon, Out};

impl Marathon {
    /// Deploys `next`, which has new values, in the place of any deployment of its app. Returns whether that began.
    pub(crate) fn renew_values(&mut self, now: Now, next: RunSpec, out: &mut Out) -> bool {
        let group = next.id.parent().unwrap_or_else(PathId::root);
        let mut draft = Draft::new(&self.root);
        draft.put_app(Arc::new(next));
        self.adopt(now, draft, &group, true, out).is_ok()
    }

    /// Whether a deployment only exchanges values. No user has asked for it, so it locks nobody out.
    pub(super) fn only_renews_values(&self, id: &DeploymentId) -> bool {
        let renews = |it: &Affected| {
            it.before.as_ref().zip(it.after.as_ref()).is_some_and(|(before, after)| {
                before.secrets.versions != after.secrets.versions
                    && !before.differs_beyond_values(after)
            })
        };
        self.deployments.plan(id).is_some_and(|plan| plan.affected.values().all(renews))
    }

    /// Sets the versions of secrets in the definitions that were sent or restored. Comes before the stamps.
    pub(super) fn choose_versions(&self, draft: &mut Draft) -> Result<(), ChangeError> {
        let table = self.objects.table();
        for (id, _) in &draft.put {
            let is_given = draft.is_restore || draft.sent.contains(id);
            let spec = draft.root.apps.get_mut(id).filter(|it| is_given && !it.secrets.is_empty());
            let (Some(spec), before) = (spec, self.root.apps.get(id).map(Arc::as_ref)) else {
                continue;
            };
            // Others were made from the current definition, or come without versions.
            let is_stored = !spec.secrets.versions.is_empty()
                && before.is_none_or(|it| it.version != spec.version);
            if draft.undoes.is_none() {
                let invalid = |why| ChangeError::Invalid(vec![Violation::new("/secrets", why)]);
                self.check_secrets(spec, is_stored).map_err(invalid)?;
            }
            let secrets = match self.objects.has_objects() {
                _ if is_stored => versions::restored(table, spec, before),
                true if !draft.is_restore => versions::advanced(table, spec, before),
                _ => versions::inherited(spec, before),
            };
            if secrets != spec.secrets {
                Arc::make_mut(spec).secrets = secrets;
            }
        }
        Ok(())
    }

    /// Refuses a draft for now, unless all that its new revisions need is claimed. What an undo needs always is.
    pub(super) fn require_claims(&mut self, now: Now, draft: &Draft) -> Result<(), ChangeError> {
        let put = draft.put.iter().filter_map(|(id, _)| draft.root.apps.get(id));
        let new = put.filter(|it| it.revision() == draft.root.version && draft.undoes.is_none());
        let open = AwaitedClaims::from_iter(new.clone().flat_map(|it| self.claim_ahead(now, it)));
        if !open.is_empty() {
            return Err(ChangeError::Unclaimed(open));
        }
        new.for_each(|it| self.end_intent(it));
        Ok(())
    }

    /// The rules that depend on the masters.
    fn check_secrets(&self, spec: &RunSpec, is_stored: bool) -> Result<(), String> {
        if !self.objects.has_objects() {
            let is_refused =
                self.objects.is_known() && spec.docker().is_some() && spec.secrets.pull.is_some();
            let why = "pullConfig is not supported with Docker containerizer";
            return if is_refused { Err(why.to_owned()) } else { Ok(()) };
        }
        spec.used_secrets().iter().try_for_each(meros_task::Secret::check_source)?;
        let lost = is_stored.then(|| self.absent_secret(spec)).flatten();
        lost.map_or(Ok(()), |why| Err(format!("this version of {} can't return: {why}", spec.id)))
    }
}
