//! Docker's restart policy.

use std::time::Duration;

use crate::Draft;
use crate::units::seconds;

/// Makes the pause before each restart `delay`. Marathon's default grows with each failure.
pub fn set_delay(draft: &mut Draft, delay: Duration, option: &str) {
    draft.set("backoffSeconds", seconds(delay), option);
    draft.set("backoffFactor", 1, option);
}
