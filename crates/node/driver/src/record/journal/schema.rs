//! The tables of the journal, and what each version has added to them.

pub(super) const TABLES: &str = "
CREATE TABLE owner (id INTEGER PRIMARY KEY CHECK (id = 1), node_id TEXT NOT NULL, cluster_id BLOB NOT NULL);
CREATE TABLE generation (id INTEGER PRIMARY KEY CHECK (id = 1), generation INTEGER NOT NULL, acknowledged INTEGER NOT NULL);
CREATE TABLE seen (id INTEGER PRIMARY KEY CHECK (id = 1), revision INTEGER NOT NULL);
CREATE TABLE guard (tx_id TEXT PRIMARY KEY, choice BLOB NOT NULL, statement BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE verdict (tx_id TEXT PRIMARY KEY, domain TEXT NOT NULL CHECK (domain IN ('decision', 'abort')), statement BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE final (tx_id TEXT PRIMARY KEY, state INTEGER NOT NULL) WITHOUT ROWID;
CREATE TRIGGER guard_keeps_its_choice BEFORE UPDATE ON guard WHEN NEW.choice <> OLD.choice
  BEGIN SELECT RAISE(ABORT, 'the sign guard holds another choice for this transaction'); END;
CREATE TRIGGER guard_stays BEFORE DELETE ON guard
  BEGIN SELECT RAISE(ABORT, 'the sign guard is never pruned'); END;
CREATE TRIGGER verdict_keeps_its_kind BEFORE UPDATE ON verdict WHEN NEW.domain <> OLD.domain
  BEGIN SELECT RAISE(ABORT, 'a decision and an abort exclude each other'); END;
CREATE TRIGGER verdict_stays BEFORE DELETE ON verdict
  BEGIN SELECT RAISE(ABORT, 'a verdict is never pruned'); END;
";

/// What version 2 adds.
pub(super) const V2: &str = "
CREATE TABLE audit_seen (id INTEGER PRIMARY KEY CHECK (id = 1), revision INTEGER NOT NULL);
";

/// What version 3 adds.
pub(super) const V3: &str = "
CREATE TABLE address (node_id TEXT PRIMARY KEY, statement BLOB NOT NULL, signature BLOB NOT NULL) WITHOUT ROWID;
";

/// What version 4 adds: how many forks the audit store had lost then.
pub(super) const V4: &str = "
ALTER TABLE audit_seen ADD COLUMN past INTEGER NOT NULL DEFAULT 0;
";

/// What version 5 adds: the log. `total` counts its bytes up to each segment, and `floor` is
/// the first segment that the store must have.
pub(super) const V5: &str = "
CREATE TABLE segment (number INTEGER PRIMARY KEY, previous BLOB NOT NULL, time_ms INTEGER NOT NULL, total INTEGER NOT NULL, segment BLOB NOT NULL);
CREATE TABLE floor (id INTEGER PRIMARY KEY CHECK (id = 1), number INTEGER NOT NULL);
INSERT INTO floor VALUES (1, 1);
DROP TABLE seen;
";

/// What version 6 adds: new segments are compressed. Those that are stored already stay as they are.
pub(super) const V6: &str = "
ALTER TABLE segment ADD COLUMN packed INTEGER NOT NULL DEFAULT 0;
";

/// What version 7 adds: the open requests that this trustee approves.
pub(super) const V7: &str = "
CREATE TABLE approval (tx_id TEXT PRIMARY KEY, digest BLOB NOT NULL, expires_ms INTEGER NOT NULL, counter INTEGER NOT NULL) WITHOUT ROWID;
";

/// What version 10 adds: the ballots for which this node signs no other nonce.
pub(super) const V10: &str = "
CREATE TABLE last_nonce (tx_id TEXT PRIMARY KEY, nonce INTEGER NOT NULL) WITHOUT ROWID;
";

/// What version 15 adds: what the node needs to obey its trustee's stops after a restart.
pub(super) const V15: &str = "
CREATE TABLE loss (key INTEGER PRIMARY KEY CHECK (key = 1), value BLOB NOT NULL);
CREATE TABLE quarantine (key INTEGER PRIMARY KEY CHECK (key = 1), value INTEGER NOT NULL);
CREATE TABLE ended (key BLOB PRIMARY KEY, value INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE give_up (key TEXT PRIMARY KEY, value INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE stopwatch (key INTEGER PRIMARY KEY CHECK (key = 1), value BLOB NOT NULL);
";

/// What version 16 adds: what replacements have added to the fees of the last day.
pub(super) const V16: &str = "
CREATE TABLE surcharge (key BLOB PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
";

/// What version 18 adds: what keeps a stopped id from being paid under other values or rules.
pub(super) const V18: &str = "
CREATE TABLE give_up_for_good (key TEXT PRIMARY KEY, value INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE promise (key TEXT PRIMARY KEY, value INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE declined (key BLOB PRIMARY KEY, value INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE id_decline (key TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
";
