//! Decodes the rows that either database returns.

use std::error::Error;

use prost::Message;
use quorate_protocol::wire::{BallotState, BanProof, SignedStatement};
use quorate_protocol::words::{accusation_of, violation_of};
use quorate_protocol::{Choice, NodeId, PeerId, TxId, Value};
use rusqlite::Error::{FromSqlConversionFailure, InvalidColumnName};
use rusqlite::types::{FromSql, Type};
use serde::de::DeserializeOwned;
use tokio_postgres::types::FromSqlOwned;

use super::{Utc, Wide};
use crate::error::{AuditError, causes, of_sqlite};
use crate::fork::{LostFork, LostRow};
use crate::page::KeyRow;
use crate::projected::{Content, ProjectedRow};
use crate::rows::{
    AccusationRow, BanRow, DecisionRow, ProofKind, ReputationRow, SubmissionRow, SubmissionState,
    ViolationRow, VoteRow,
};

type Result<T> = std::result::Result<T, AuditError>;

/// A function that decodes a row.
pub(crate) type Read<T> = fn(&Row<'_>) -> Result<T>;

/// A row of a query's result.
pub(crate) enum Row<'a> {
    Sqlite(SqliteRow<'a>),
    Postgres(&'a tokio_postgres::Row),
}

/// A row with the names of its columns. Without them, rusqlite would ask SQLite for each name again
/// whenever a column is read.
pub(crate) struct SqliteRow<'a> {
    row: &'a rusqlite::Row<'a>,
    names: Vec<&'a str>,
}

impl SqliteRow<'_> {
    fn index(&self, column: &str) -> rusqlite::Result<usize> {
        let index = self
            .names
            .iter()
            .position(|name| name.eq_ignore_ascii_case(column));
        index.ok_or_else(|| InvalidColumnName(column.to_owned()))
    }

    fn get<T: FromSql>(&self, column: &str) -> rusqlite::Result<T> {
        self.row.get(self.index(column)?)
    }
}

fn from_postgres<T: FromSqlOwned>(row: &tokio_postgres::Row, column: &str) -> Result<T> {
    row.try_get(column)
        .map_err(|error| AuditError::Corrupt(format!("column {column}: {}", causes(&error))))
}

impl<'a> Row<'a> {
    pub(crate) fn of_sqlite(row: &'a rusqlite::Row<'a>) -> Self {
        let names = row.as_ref().column_names().collect();
        Self::Sqlite(SqliteRow { row, names })
    }

    pub(crate) fn get<T: FromSql + FromSqlOwned>(&self, column: &str) -> Result<T> {
        match self {
            Self::Sqlite(row) => row.get(column).map_err(of_sqlite),
            Self::Postgres(row) => from_postgres(row, column),
        }
    }

    /// Returns the error for a value that has the right type but is not valid.
    fn invalid(&self, column: &str, why: impl Into<Box<dyn Error + Send + Sync>>) -> AuditError {
        match self {
            Self::Sqlite(row) => {
                let index = row.index(column).unwrap_or_default();
                of_sqlite(FromSqlConversionFailure(index, Type::Text, why.into()))
            }
            Self::Postgres(_) => AuditError::Corrupt(format!("column {column}: {}", why.into())),
        }
    }

    pub(crate) fn count(&self, column: &str) -> Result<u64> {
        let number: i64 = self.get(column)?;
        match self {
            Self::Sqlite(_) => Ok(number.cast_unsigned()),
            Self::Postgres(_) => u64::try_from(number).map_err(|why| self.invalid(column, why)),
        }
    }

    fn small(&self, column: &str) -> Result<u32> {
        if let Self::Sqlite(_) = self {
            return self.get(column);
        }
        u32::try_from(self.get::<i64>(column)?).map_err(|why| self.invalid(column, why))
    }

    pub(crate) fn fixed(&self, column: &str) -> Result<[u8; 32]> {
        if let Self::Sqlite(row) = self {
            return row.get(column).map_err(of_sqlite);
        }
        let bytes: Vec<u8> = self.get(column)?;
        <[u8; 32]>::try_from(&bytes[..]).map_err(|why| self.invalid(column, why))
    }

    pub(crate) fn maybe_fixed(&self, column: &str) -> Result<Option<[u8; 32]>> {
        let bytes: Option<Vec<u8>> = self.get(column)?;
        bytes.map(|_| self.fixed(column)).transpose()
    }

    fn json<T: DeserializeOwned>(&self, column: &str) -> Result<T> {
        let parsed = match self {
            Self::Sqlite(_) => serde_json::from_str(&self.get::<String>(column)?),
            Self::Postgres(row) => serde_json::from_value(from_postgres(row, column)?),
        };
        parsed.map_err(|why| self.invalid(column, why))
    }

    fn maybe_json(&self, column: &str) -> Result<Option<serde_json::Value>> {
        if let Self::Postgres(row) = self {
            return from_postgres(row, column);
        }
        let text: Option<String> = self.get(column)?;
        text.map(|_| self.json(column)).transpose()
    }

    fn named<T>(&self, column: &str, what: &str, parse: fn(&str) -> Option<T>) -> Result<T> {
        let text: String = self.get(column)?;
        parse(&text).ok_or_else(|| match self {
            Self::Sqlite(_) => self.invalid(column, format!("not a valid {what}: {text:?}")),
            Self::Postgres(_) => self.invalid(column, format!("{text:?} is not a valid value")),
        })
    }

    fn state(&self, column: &str) -> Result<SubmissionState> {
        self.named(column, "state", SubmissionState::parse)
    }

    fn node(&self, column: &str) -> Result<NodeId> {
        self.named(column, "node_id", |text| NodeId::new(text).ok())
    }

    fn tx(&self) -> Result<TxId> {
        self.named("tx_id", "tx_id", |text| TxId::new(text).ok())
    }

    fn maybe_tx(&self) -> Result<Option<TxId>> {
        let text: Option<String> = self.get("tx_id")?;
        text.map(|_| self.tx()).transpose()
    }

    pub(crate) fn wide(&self, column: &str) -> Result<u64> {
        Ok(self.get::<Wide>(column)?.0)
    }

    pub(crate) fn maybe_wide(&self, column: &str) -> Result<Option<u64>> {
        Ok(self.get::<Option<Wide>>(column)?.map(|wide| wide.0))
    }

    fn utc(&self, column: &str) -> Result<u64> {
        Ok(self.get::<Utc>(column)?.0)
    }

    fn maybe_utc(&self, column: &str) -> Result<Option<u64>> {
        Ok(self.get::<Option<Utc>>(column)?.map(|utc| utc.0))
    }

    /// The value in the columns `value` and `data`.
    pub(crate) fn value(&self) -> Result<Option<Value>> {
        let number = self.maybe_wide("value")?.map(Value::Number);
        let data: Option<Vec<u8>> = self.get("data")?;
        Ok(number.or(data.map(|data| Value::Data(data.into()))))
    }

    fn signed(&self) -> Result<SignedStatement> {
        Ok(SignedStatement {
            statement: self.get("statement")?,
            signature: self.get("signature")?,
            approval: Vec::new(),
        })
    }
}

pub(crate) fn submission(row: &Row<'_>) -> Result<SubmissionRow> {
    Ok(SubmissionRow {
        tx_id: row.tx()?,
        state: row.state("state")?,
        value: row.value()?,
        account: row.get("account")?,
        nonce: row.maybe_wide("nonce")?,
        payload: row.get("payload")?,
        tx_hash: row.get("tx_hash")?,
        block_number: row.maybe_wide("block_number")?,
        attempts: row.small("attempts")?,
        submitted_at_ms: row.utc("submitted_at")?,
        confirmed_at_ms: row.maybe_utc("confirmed_at")?,
    })
}

pub(crate) fn violation(row: &Row<'_>) -> Result<ViolationRow> {
    Ok(ViolationRow {
        id: row.count("id")?,
        peer_id: row.maybe_fixed("peer_id")?.map(PeerId),
        node_id: row.node("node_id")?,
        tx_id: row.maybe_tx()?,
        violation_type: row.named("violation_type", "violation type", violation_of)?,
        proof_kind: row.named("proof_kind", "proof kind", ProofKind::parse)?,
        evidence: row.json("evidence_json")?,
        detected_at_ms: row.utc("detected_at")?,
        // The hash is NULL until the SQLite migration to version 2 has sealed the row.
        hash: row.maybe_fixed("hash")?.unwrap_or_default(),
    })
}

pub(crate) fn vote(row: &Row<'_>) -> Result<VoteRow> {
    let value = row.value()?;
    Ok(VoteRow {
        tx_id: row.tx()?,
        node_id: row.node("node_id")?,
        peer_id: row.maybe_fixed("peer_id")?.map(PeerId),
        public_key: row.get("public_key")?,
        choice: value.map_or(Choice::Abstention, Choice::Value),
        late: row.get("late")?,
        expired: row.get("expired")?,
        vote: row.signed()?,
        received_at_ms: row.utc("received_at")?,
    })
}

pub(crate) fn decision(row: &Row<'_>) -> Result<DecisionRow> {
    let nodes: Vec<String> = row.json("participating_nodes")?;
    let nodes = nodes.iter().map(|node| {
        let node = node.parse::<NodeId>();
        node.map_err(|error| row.invalid("participating_nodes", error))
    });
    Ok(DecisionRow {
        tx_id: row.tx()?,
        value: row.value()?,
        participating_nodes: nodes.collect::<Result<_>>()?,
        total_votes: row.small("total_votes")?,
        threshold_reached: row.get("threshold_reached")?,
        certificate: row.get("certificate")?,
    })
}

pub(crate) fn accusation(row: &Row<'_>) -> Result<AccusationRow> {
    Ok(AccusationRow {
        accused: row.node("accused")?,
        by: row.node("by")?,
        kind: row.named("kind", "accusation kind", accusation_of)?,
        tx_id: row.maybe_tx()?,
        accusation: row.signed()?,
        at_ms: row.utc("at")?,
    })
}

pub(crate) fn ban(row: &Row<'_>) -> Result<BanRow> {
    let proof: Vec<u8> = row.get("proof")?;
    Ok(BanRow {
        peer_id: row.maybe_fixed("peer_id")?.map(PeerId),
        node_id: row.node("node_id")?,
        violation_type: row.named("violation_type", "violation type", violation_of)?,
        proof_kind: row.named("proof_kind", "proof kind", ProofKind::parse)?,
        proof: BanProof::decode(&*proof).map_err(|error| row.invalid("proof", error))?,
        banned_at_ms: row.utc("banned_at")?,
        lifted_at_ms: row.maybe_utc("lifted_at")?,
    })
}

pub(crate) fn key(row: &Row<'_>) -> Result<KeyRow> {
    Ok(KeyRow {
        tx_id: row.tx()?,
        final_state: row.state("final_state")?,
        at_ms: row.utc("at")?,
    })
}

pub(crate) fn reputation(row: &Row<'_>) -> Result<ReputationRow> {
    let score: f64 = row.get("reputation_score")?;
    Ok(ReputationRow {
        peer_id: PeerId(row.fixed("peer_id")?),
        node_id: row.node("node_id")?,
        // Between 0 and 1, says the table's check.
        thousandths: (score * 1000.0).round() as u32,
        total_votes: row.count("total_votes")?,
        violations_count: row.count("violations_count")?,
        banned: row.get("banned")?,
        last_seen_ms: row.maybe_utc("last_seen")?,
    })
}

pub(crate) fn final_state(row: &Row<'_>) -> Result<(TxId, BallotState)> {
    Ok((row.tx()?, row.state("final_state")?.ballot_state()))
}

pub(crate) fn lost_fork(row: &Row<'_>) -> Result<LostFork> {
    Ok(LostFork {
        id: row.count("id")?,
        found_at_ms: row.utc("found_at")?,
        parted_at: row.wide("parted_at")?,
        reached: row.wide("reached")?,
    })
}

pub(crate) fn lost_row(row: &Row<'_>) -> Result<LostRow> {
    let state: Option<String> = row.get("state")?;
    let account: Option<String> = row.get("account")?;
    Ok(LostRow {
        fork: row.count("past")?,
        table: row.get("of_table")?,
        key: row.get("row_key")?,
        tx_id: row.maybe_tx()?,
        state: state.map(|_| row.state("state")).transpose()?,
        place: account.zip(row.maybe_wide("nonce")?),
        row: row.maybe_json("row_json")?,
    })
}

pub(crate) fn projected(row: &Row<'_>) -> Result<ProjectedRow> {
    let operation: Option<Vec<u8>> = row.get("operation")?;
    let content = match (row.maybe_wide("time_ms")?, operation) {
        (Some(time_ms), Some(operation)) => Content::Copy { time_ms, operation },
        (_, digests) => {
            let digests = digests.unwrap_or_default();
            Content::EarlierDigests(digests.as_chunks().0.to_vec())
        }
    };
    Ok(ProjectedRow {
        revision: row.wide("revision")?,
        digest: row.fixed("digest")?,
        tx_ids: row.get("tx_ids")?,
        content,
    })
}
