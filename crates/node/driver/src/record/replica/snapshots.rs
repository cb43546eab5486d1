//! Stores the latest snapshot of the state, and the archive of finished ballots, in
//! `log.db`. One transaction updates both, after all entries up to the snapshot have been
//! written.

use std::cmp::Reverse;
use std::sync::Arc;

use quorate_log::packed::{pack, unpack};
use quorate_protocol::segment::Head;
use quorate_protocol::state::{Alarm, Archive, Archived, ListCursor, LogState, Snapshot};
use quorate_protocol::wire::BallotState;
use quorate_protocol::{Rules, TxId};
use rusqlite::types::FromSqlError;
use rusqlite::{Row, params};

use super::Replica;
use crate::record::journal::{JournalError, column};

impl Replica {
    /// Returns the state of the latest snapshot, if it is readable and the journal `holds` its
    /// head. Otherwise returns `None`, and the state is derived from the beginning.
    pub fn restore(
        self: &Arc<Self>,
        rules: &Arc<Rules>,
        holds: impl FnOnce(Head) -> Result<bool, JournalError>,
    ) -> Result<Option<LogState>, JournalError> {
        let state: Option<Vec<u8>> = self
            .select("SELECT state FROM snapshot", [], |row| row.get(0))
            .pop();
        if let Some(state) = state {
            let state = unpack(&state).unwrap_or_default();
            if let Some(log_state) = LogState::restore(&state, rules, self.clone())
                && self.digest(log_state.revision()).is_some()
                && holds(log_state.head())?
            {
                // The later entries are derived again, and may now be those of another fork.
                let sql = "DELETE FROM closed WHERE revision > ?1";
                self.connection
                    .lock()
                    .execute(sql, [column(log_state.revision())])?;
                self.whole.send_replace(log_state.revision());
                return Ok(Some(log_state));
            }
            // Manual: The snapshot in `log.db` does not match this node's replicated log, or comes
            // from another version. The node reads all segments during this start.
            tracing::warn!(
                "snapshot.discarded: the snapshot belongs to another log or version, so the \
                 node replays all segments"
            );
        }
        self.failure().map_or(Ok(()), Err)?;
        self.connection.lock().execute_batch(
            "BEGIN; DELETE FROM snapshot; DELETE FROM ballots; DELETE FROM nonces;
             DELETE FROM mentions; DELETE FROM closed; DELETE FROM decided; COMMIT",
        )?;
        Ok(None)
    }

    /// Stores a snapshot.
    pub(crate) fn store(&self, snapshot: &Snapshot) -> Result<(), JournalError> {
        let mut connection = self.connection.lock();
        let all = connection.transaction()?;
        all.execute(
            "REPLACE INTO snapshot VALUES (1, ?1)",
            [pack(&snapshot.state)],
        )?;
        for (tx_id, row) in &snapshot.ballots {
            let Some(row) = row else {
                let mut delete = all.prepare_cached("DELETE FROM ballots WHERE tx_id = ?1")?;
                delete.execute([tx_id.as_str()])?;
                continue;
            };
            let mut put = all.prepare_cached("REPLACE INTO ballots VALUES (?1, ?2, ?3, ?4, ?5)")?;
            let (state, opened_ms) = (i32::from(row.state), column(row.opened_ms));
            put.execute(params![
                tx_id.as_str(),
                state,
                opened_ms,
                row.alarm_ms.map(column),
                pack(&row.bytes)
            ])?;
        }
        for (nonce, tx_id) in &snapshot.nonces {
            let mut put = all.prepare_cached("REPLACE INTO nonces VALUES (?1, ?2)")?;
            put.execute(params![nonce.cast_signed(), tx_id.as_str()])?;
        }
        Ok(all.commit()?)
    }
}

pub(super) fn tx_id(row: &Row<'_>) -> rusqlite::Result<TxId> {
    Ok(TxId::new(row.get_ref(0)?.as_str()?).map_err(FromSqlError::other)?)
}

fn time(row: &Row<'_>, at: usize) -> rusqlite::Result<u64> {
    row.get(at).map(i64::cast_unsigned)
}

impl Archive for Replica {
    fn ballot(&self, tx_id: &TxId) -> Option<Archived> {
        let sql = "SELECT state, opened_ms, alarm_ms, ballot FROM ballots WHERE tx_id = ?1";
        let read = |row: &Row<'_>| {
            let state =
                BallotState::try_from(row.get::<_, i32>(0)?).map_err(FromSqlError::other)?;
            // The state notices that empty bytes are damaged.
            let bytes = unpack(row.get_ref(3)?.as_blob()?).unwrap_or_default();
            Ok(Archived {
                state,
                opened_ms: time(row, 1)?,
                alarm_ms: row.get::<_, Option<i64>>(2)?.map(i64::cast_unsigned),
                bytes,
            })
        };
        self.select(sql, [tx_id.as_str()], read).pop()
    }

    fn reserved_for(&self, nonce: u64) -> Option<TxId> {
        let sql = "SELECT tx_id FROM nonces WHERE nonce = ?1";
        self.select(sql, [nonce.cast_signed()], tx_id).pop()
    }

    fn next_alarm_ms(&self, after_ms: u64) -> Option<u64> {
        let sql = "SELECT alarm_ms FROM ballots WHERE alarm_ms > ?1 ORDER BY alarm_ms LIMIT 1";
        self.select(sql, [column(after_ms)], |row| time(row, 0))
            .pop()
    }

    fn alarms(&self, after: Option<&Alarm>, until_ms: u64, limit: usize) -> Vec<Alarm> {
        let sql = "SELECT tx_id, alarm_ms FROM ballots
                   WHERE alarm_ms BETWEEN ?1 AND ?2 AND (alarm_ms > ?1 OR tx_id > ?3)
                   ORDER BY alarm_ms, tx_id LIMIT ?4";
        let (from_ms, after) = after.map_or((0, ""), |(at_ms, tx_id)| (*at_ms, tx_id.as_str()));
        let [from_ms, until_ms, limit] = [from_ms, until_ms, limit as u64].map(column);
        let params = params![from_ms, until_ms, after, limit];
        self.select(sql, params, |row| Ok((time(row, 1)?, tx_id(row)?)))
    }

    fn list(
        &self,
        state: BallotState,
        after: Option<&ListCursor>,
        limit: usize,
    ) -> Vec<ListCursor> {
        let sql = "SELECT tx_id, opened_ms FROM ballots
                   WHERE state = ?1 AND opened_ms <= ?2 AND (opened_ms < ?2 OR tx_id > ?3)
                   ORDER BY opened_ms DESC, tx_id LIMIT ?4";
        let (opened_ms, after) = after.map_or((u64::MAX, ""), |(at, tx_id)| (at.0, tx_id.as_str()));
        let params = params![
            i32::from(state),
            column(opened_ms),
            after,
            column(limit as u64)
        ];
        self.select(sql, params, |row| Ok((Reverse(time(row, 1)?), tx_id(row)?)))
    }

    fn is_damaged(&self, tx_id: &TxId) {
        self.failure
            .get_or_init(|| format!("the ballot of {tx_id} is damaged"));
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::state::RETENTION_MS;
    use quorate_protocol::wire::ChainOutcome;
    use quorate_protocol::wire::log_message::Said;
    use quorate_testkit::archive::snapshots_change_nothing;
    use quorate_testkit::{Cluster, FakeVerifier, NOW, Options, number, tx};

    use super::*;
    use crate::record::replica::pages::tests::chained;

    /// Six ballots, two at a time, up to CONFIRMED; then a late vote, roll calls, collection,
    /// and a vote on what was collected.
    fn a_day(cluster: &Cluster) -> Vec<Vec<u8>> {
        let (mut state, mut log) = (LogState::new(cluster.rules().clone()), Vec::new());
        let mut write = |said: &[Said], now| {
            let heads = (0..3).map(|i| Said::Head(cluster.head(i, &state.head(), now)));
            let segment = cluster.segment(0, &state.head(), heads.chain(said.to_vec()), now);
            state.apply_segment(&segment, &FakeVerifier);
            log.push(segment);
            state.clone()
        };
        let vote = |i, name, now| Said::Vote(cluster.vote(i, &tx(name), number(1), now));
        for (at, name) in (0..).zip(["b", "a", "c", "d", "f", "e"]) {
            let (now, id) = (NOW + at / 2, tx(name));
            let state = write(&[0, 1].map(|i| vote(i, name, now)), now);
            let reserved = state.ballot(&id).unwrap().reservation.clone().unwrap();
            let decide = |i| cluster.decision(i, &id, &number(1), Some(&reserved));
            write(&[0, 1].map(decide).map(Said::Decision), now);
            let see =
                |i| cluster.observation_in_round(i, &id, &reserved, ChainOutcome::Confirmed, 0);
            write(&[0, 1].map(see).map(Said::Observation), now);
        }
        write(&[vote(2, "a", NOW + 9)], NOW + 9);
        for later in [300_000, 300_002, RETENTION_MS, RETENTION_MS + 2] {
            write(&[], NOW + later);
        }
        let now = NOW + RETENTION_MS + 3;
        assert_eq!(write(&[vote(2, "b", now)], now).ballots().count(), 0);
        log
    }

    fn cluster() -> Cluster {
        Cluster::with(3, 2, Options::default().times(300_000, 0, 30_000))
    }

    /// A file that has got a snapshot after `every` segments, and the most ballots that were
    /// only there.
    fn stored(log: &[Vec<u8>], every: usize) -> (tempfile::TempDir, Arc<Replica>, usize) {
        let dir = tempfile::tempdir().unwrap();
        let kept = Arc::new(Replica::open(dir.path(), None).unwrap());
        let most = snapshots_change_nothing(cluster().rules(), log, every, |snapshot| {
            kept.store(snapshot).unwrap();
            kept.clone()
        });
        (dir, kept, most.unwrap())
    }

    #[test]
    fn a_log_is_the_same_whatever_lies_in_the_file() {
        for every in 1..=4 {
            let (_dir, kept, most) = stored(&a_day(&cluster()), every);
            assert_eq!(most, 6);
            assert!(kept.failure().is_none());
        }
    }

    #[test]
    fn alarms_are_read_in_pages_by_time_and_then_by_id() {
        let (_dir, kept, _) = stored(&a_day(&cluster())[..18], 3);
        let until_ms = NOW + 300_001;
        let first = kept.alarms(None, until_ms, 3);
        let rest = kept.alarms(first.last(), until_ms, usize::MAX);
        let ids = |page: Vec<Alarm>| page.into_iter().map(|it| it.1).collect::<Vec<_>>();
        assert_eq!(ids(first), ["a", "b", "c"].map(tx));
        assert_eq!(ids(rest), [tx("d")]);
    }

    #[test]
    fn damage_is_told_and_a_snapshot_of_another_log_is_discarded() {
        let cluster = cluster();
        let (_dir, kept, _) = stored(&a_day(&cluster)[..6], 6);
        let entries = chained(98);
        kept.keep(&entries).unwrap();
        let damage = "UPDATE ballots SET ballot = substr(ballot, 2) WHERE tx_id = 'a'";
        kept.connection.lock().execute(damage, []).unwrap();
        let state = kept
            .restore(cluster.rules(), |_| Ok(true))
            .unwrap()
            .unwrap();
        assert!(state.ballot(&tx("b")).is_some() && kept.failure().is_none());
        assert!(state.ballot(&tx("a")).is_none());
        assert!(
            kept.failure()
                .unwrap()
                .to_string()
                .contains("of a is damaged")
        );

        let (_dir, kept, _) = stored(&a_day(&cluster)[..6], 6);
        kept.keep(&entries).unwrap();
        assert_eq!(kept.restore(cluster.rules(), |_| Ok(false)).unwrap(), None);
        assert_eq!(kept.ballot(&tx("b")), None);
    }
}
