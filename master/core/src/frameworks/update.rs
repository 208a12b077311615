//! UPDATE_FRAMEWORK: changes the FrameworkInfo of a subscribed framework without a new stream.
//!
//! It changes everything or nothing, and is answered once it took effect. Principal, user and
//! checkpointing can't change.

use std::sync::Arc;

use meros_proto::time::Now;

use crate::arena::FrameworkIx;
use crate::model::FrameworkSpec;
use crate::output::Refusal;
use crate::{Master, Out};

impl Master {
    pub(super) fn update_framework(
        &mut self,
        now: Now,
        index: FrameworkIx,
        framework: Result<Box<FrameworkSpec>, Refusal>,
        out: &mut Out,
    ) -> Result<(), Refusal> {
        let mut spec = *framework?;
        let invalid = |what, why| Refusal::Invalid(format!("{what} is not valid: {why}"));
        self.check_user(&spec).map_err(|why| invalid("Supplied FrameworkInfo", why))?;
        let Some(known) = self.frameworks.all.get_mut(index) else {
            return Err(Refusal::FrameworkNotFound);
        };
        // A scheduler doesn't learn what its SUBSCRIBE couldn't change, and could otherwise never change its roles.
        if known.ignored.as_ref().is_some_and(|sent| fixed_field_changed(sent, &spec).is_none()) {
            spec.keep_fixed_fields(&known.spec);
        }
        if let Some(field) = fixed_field_changed(&known.spec, &spec) {
            let why = format!("Updating 'FrameworkInfo.{field}' is unsupported");
            return Err(invalid("FrameworkInfo update", why));
        }
        spec.set_id(&known.id);
        let changed = known.spec.raw != spec.raw;
        known.spec = Arc::new(spec);
        if changed {
            self.send_framework_info(index, out);
        }
        self.describe_framework(now, index);
        self.rescind_offers_for_left_roles(now, index, out);
        self.publish_framework(index, false, out);
        Ok(())
    }

    /// Rescinds offers under roles that the framework has left.
    fn rescind_offers_for_left_roles(&mut self, now: Now, index: FrameworkIx, out: &mut Out) {
        let Some(framework) = self.frameworks.all.get(index) else { return };
        let is_left = |number: &u64| {
            let offer = self.offers.get(*number);
            offer.is_some_and(|live| !framework.spec.roles.contains(&live.offer.role))
        };
        let left: Vec<u64> = framework.offers.iter().copied().filter(is_left).collect();
        for number in left {
            self.rescind(now, number, out);
        }
    }
}

/// The first changed field that can't be updated.
pub(super) fn fixed_field_changed(
    before: &FrameworkSpec,
    after: &FrameworkSpec,
) -> Option<&'static str> {
    [
        ("principal", before.principal != after.principal),
        ("user", before.user != after.user),
        ("checkpoint", before.checkpoint != after.checkpoint),
    ]
    .into_iter()
    .find_map(|(field, changed)| changed.then_some(field))
}
