//! Why a run waits, for the API and the pages alike.

use meros_api::reason::Reason;
use meros_batch_core::Batch;
use meros_batch_core::run::Run;
use meros_service::OperatorClient;

/// The master is asked only about a run that has waited so many milliseconds.
const USUAL_WAIT: i64 = 500;

pub(crate) struct Waiting {
    pub(crate) reasons: Vec<Reason>,
    /// The id of its demand, if the master may know more than the core.
    demand: Option<String>,
}

impl Waiting {
    pub(crate) fn of(batch: &Batch, run: &Run) -> Self {
        let lacks_offers = run.wants_offer() && batch.now() - run.info.created_at > USUAL_WAIT;
        let demand = batch.demand_of(run.info.id).filter(|_| lacks_offers);
        Self { reasons: batch.why_waiting(run), demand }
    }

    /// Adds what only the master knows, such as a quota.
    pub(crate) async fn complete(&mut self, master: &OperatorClient) {
        if let Some(demand) = self.demand.take() {
            master.why().await.complete(&demand, &mut self.reasons);
        }
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.reasons.iter().map(Reason::to_string).collect()
    }
}
