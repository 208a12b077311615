//! Which processes of the cluster's own frameworks use the store.
//!
//! Only a framework's leader subscribes. But each standby asks the store who leads, and each has a token of its own.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// Three times a standby's longest wait, and shorter than the time after which a new leader ends alerts.
pub const ABSENCE: Duration = Duration::from_secs(45);

#[derive(Default)]
pub(super) struct Attendance {
    /// The term in which this master leads the store, and the time of its first use here.
    began: Option<(u64, Instant)>,
    /// The latest call with each token, by its hash. Only the cluster's admin creates such tokens.
    calls: BTreeMap<String, Instant>,
}

impl Attendance {
    pub(super) fn note(&mut self, term: u64, token: String) {
        self.enter(term);
        self.calls.insert(token, Instant::now());
    }

    pub(super) fn is_absent(&mut self, term: u64, token: &str) -> bool {
        let began = self.enter(term);
        self.calls.get(token).unwrap_or(&began).elapsed() > ABSENCE
    }

    fn enter(&mut self, term: u64) -> Instant {
        if self.began.is_some_and(|(known, _)| known != term) {
            *self = Self::default();
        }
        self.began.get_or_insert((term, Instant::now())).1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn absence_counts_from_the_latest_call_or_from_the_beginning_of_a_term() {
        let mut attendance = Attendance::default();
        assert!(!attendance.is_absent(1, "silent"));
        tokio::time::advance(ABSENCE).await;
        attendance.note(1, "calling".to_owned());
        tokio::time::advance(ABSENCE).await;
        assert!(attendance.is_absent(1, "silent") && !attendance.is_absent(1, "calling"));
        assert!(!attendance.is_absent(3, "silent"));
    }
}
