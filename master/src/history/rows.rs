//! The history in the masters' part of the store.
//!
//! ```text
//! history/1/SERIES/MILLISECONDS-RANDOM    a JSON list of the events that a master has written at that time
//! ```

use std::time::Duration;

use meros_api::history::Event;
use meros_master_term::objects::put_row;
use meros_master_term::store::ReservedRows;
use meros_proto::state::{Change, Delete, Row, change};
use meros_proto::time::Timestamp;
use tonic::Status;

/// For each series.
pub(super) const BYTES_MAX: usize = 4_194_304;
const DAYS_MAX: u64 = 90;
const READ_AT_ONCE: u32 = 1_000;
/// Fewer than a transaction may have.
const DELETED_AT_ONCE: usize = 100;

/// Each has its own room, so that routine displaces neither changes nor failures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Series {
    Changes,
    Failures,
    /// Tasks that have finished or were killed on request.
    Routine,
}

impl Series {
    pub(super) const ALL: [Self; 3] = [Self::Changes, Self::Failures, Self::Routine];

    fn prefix(self) -> &'static str {
        match self {
            Self::Changes => "history/1/changes/",
            Self::Failures => "history/1/failures/",
            Self::Routine => "history/1/routine/",
        }
    }

    /// Sorts before all keys of that time.
    fn key_at(self, time: Timestamp) -> String {
        format!("{}{:014}", self.prefix(), time.as_millis())
    }

    /// Returns the bytes that were added.
    pub(super) async fn append(
        self,
        store: &ReservedRows,
        now: Timestamp,
        events: &[Event],
    ) -> Result<usize, Status> {
        let key = format!("{}-{}", self.key_at(now), hex::encode(meros_access::random::<4>()));
        let value = serde_json::to_vec(events).expect("texts are JSON");
        let bytes = key.len() + value.len();
        store.commit(vec![put_row(key, value)]).await.map(|_| bytes)
    }

    /// This master's rows that were written since that time, the oldest first.
    pub(super) async fn read(
        self,
        store: &ReservedRows,
        since: Timestamp,
    ) -> Result<Vec<Row>, Status> {
        let mut rows: Vec<Row> = Vec::new();
        loop {
            let after = rows.last().map_or_else(|| self.key_at(since), |it| it.key.clone());
            match store.page(self.prefix(), after, READ_AT_ONCE).await? {
                page if page.is_empty() => return Ok(rows),
                page => rows.extend(page),
            }
        }
    }

    /// Deletes the oldest rows beyond the limits.
    pub(super) async fn trim(self, store: &ReservedRows, now: Timestamp) -> Result<(), Status> {
        let rows = self.read(store, Timestamp::default()).await?;
        for chunk in self.excess(&rows, now).chunks(DELETED_AT_ONCE) {
            let delete = |row: &Row| Change {
                key: row.key.clone(),
                expect: None,
                action: Some(change::Action::Delete(Delete {})),
            };
            store.commit(chunk.iter().map(delete).collect()).await?;
        }
        Ok(())
    }

    fn excess(self, rows: &[Row], now: Timestamp) -> &[Row] {
        let oldest = self.key_at(before(now, Duration::from_secs(DAYS_MAX * 24 * 3_600)));
        let mut bytes = 0;
        let last = rows.iter().rposition(|row| {
            bytes += row.key.len() + row.value.len();
            bytes > BYTES_MAX || row.key < oldest
        });
        &rows[..last.map_or(0, |it| it + 1)]
    }
}

/// Nothing for a row that can't be read.
pub(super) fn events_in(row: &Row) -> Vec<Event> {
    serde_json::from_slice(&row.value).unwrap_or_default()
}

pub(super) fn before(time: Timestamp, span: Duration) -> Timestamp {
    Timestamp::default() + Duration::from_nanos(time.as_nanos()).saturating_sub(span)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: u64) -> Timestamp {
        Timestamp::from_millis(number * 24 * 3_600_000)
    }

    #[test]
    fn the_oldest_rows_go_when_they_are_too_old_or_too_large_together() {
        let half = BYTES_MAX / 2 - 100;
        for (rows, excess) in [
            (&[(20, 10), (99, 10)][..], 0),
            (&[(1, 10), (9, 10), (11, 10)], 2),
            (&[(50, 10), (51, 500), (52, half), (53, half)], 2),
        ] {
            let row = |(number, bytes): &(u64, usize)| Row {
                key: Series::Changes.key_at(day(*number)),
                value: vec![0; *bytes].into(),
                ..Row::default()
            };
            let rows = Vec::from_iter(rows.iter().map(row));
            assert_eq!(Series::Changes.excess(&rows, day(100)).len(), excess);
        }
    }

    #[test]
    fn a_stored_row_can_be_read() {
        let value = include_bytes!("../../../tests/formats/0.4.0/history-row.json").to_vec().into();
        let events = events_in(&Row { value, ..Row::default() });
        let found = Vec::from_iter(events.iter().map(|it| (&*it.subject, it.principal.as_deref())));
        assert_eq!(found, [("/v2/apps/shop/web", Some("shop/ci"))]);
    }
}
