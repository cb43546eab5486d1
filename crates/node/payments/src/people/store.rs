//! Stores a trustee's people and their sessions in one SQLite file, which the nodes of all its
//! accounts open. The file holds only hashes of invitations and sessions.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_node_common::shared::locks::{PATIENCE, SharedFile};
use quorate_node_common::shared::pages::PagesUrl;
use quorate_node_common::shared::status::{ApiError, unavailable};
use quorate_protocol::wire::{self, PersonState};
use quorate_sqlite::Durability;
use rusqlite::types::FromSqlError;
use rusqlite::{Connection, Row, ToSql, params};

use super::webauthn::Passkey;

/// How long an invitation can be used.
pub const INVITATION_MS: u64 = 72 * 3_600_000;

/// How long a session lasts.
pub const SESSION_MS: u64 = 12 * 3_600_000;

/// The most sessions of one person. A further one ends the oldest.
const MOST_SESSIONS: u32 = 16;

/// The most passkeys of one person.
pub const MOST_PASSKEYS: usize = 8;

/// An id is random, so that the approvals of a removed person never count for a later one.
///
/// A node of an earlier release may use the file at the same time, and knows only `person` and
/// `session`. Their columns therefore stay as they are. `person` has each person's oldest passkey,
/// and `spare` has the others.
const TABLES: &str = "
CREATE TABLE IF NOT EXISTS person (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE COLLATE NOCASE,
  role TEXT NOT NULL, url TEXT NOT NULL, since_ms INTEGER NOT NULL, invitation BLOB UNIQUE,
  credential BLOB UNIQUE, algorithm INTEGER, public_key BLOB, counter INTEGER, is_active INTEGER NOT NULL DEFAULT 0);
CREATE TABLE IF NOT EXISTS session (hash BLOB PRIMARY KEY,
  person INTEGER NOT NULL REFERENCES person ON DELETE CASCADE, expires_ms INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS spare (id INTEGER PRIMARY KEY,
  owner INTEGER NOT NULL REFERENCES person ON DELETE CASCADE ON UPDATE CASCADE,
  since_ms INTEGER NOT NULL, invitation BLOB UNIQUE,
  credential BLOB UNIQUE, algorithm INTEGER, public_key BLOB, counter INTEGER, is_active INTEGER NOT NULL DEFAULT 0);
CREATE TABLE IF NOT EXISTS device (credential BLOB PRIMARY KEY, transports TEXT NOT NULL, is_backed_up INTEGER NOT NULL);
CREATE VIEW IF NOT EXISTS passkey AS SELECT name, role, url, spare.* FROM spare JOIN person ON person.id = owner
  UNION ALL SELECT name, role, url, id, id, since_ms, invitation, credential, algorithm, public_key, counter, is_active FROM person;
";

type Sql<T> = rusqlite::Result<T>;

/// One of the trustee's people, with one of their passkeys or invitations.
#[derive(Clone, Debug)]
pub struct Person {
    /// The number of this passkey in the engine. It is never 0.
    pub id: u64,
    /// The name by which the policy knows the person.
    pub name: String,
    /// The person's role, as in a TLS certificate.
    pub role: String,
    /// The address of the pages that the passkey is bound to.
    pub url: PagesUrl,
    /// The passkey, once the person has registered one.
    pub passkey: Option<Passkey>,
    pub(crate) is_active: bool,
    since_ms: u64,
    sessions: u32,
}

impl Person {
    fn read(row: &Row<'_>) -> Sql<Self> {
        let passkey = |credential_id| -> Sql<_> {
            Ok(Passkey {
                credential_id,
                algorithm: row.get("algorithm")?,
                public_key: row.get("public_key")?,
                counter: row.get("counter")?,
                is_backed_up: row.get::<_, Option<_>>("is_backed_up")? == Some(true),
                transports: row.get::<_, Option<_>>("transports")?.unwrap_or_default(),
            })
        };
        let url = row.get::<_, String>("url")?.parse();
        Ok(Self {
            id: row.get("id").map(i64::cast_unsigned)?,
            name: row.get("name")?,
            role: row.get("role")?,
            url: url.map_err(|why: String| FromSqlError::Other(why.into()))?,
            passkey: row
                .get::<_, Option<_>>("credential")?
                .map(passkey)
                .transpose()?,
            is_active: row.get("is_active")?,
            since_ms: row.get("since_ms").map(i64::cast_unsigned)?,
            sessions: row.get("sessions")?,
        })
    }

    fn view(&self, now_ms: u64) -> wire::Passkey {
        let expires_ms = self.since_ms + INVITATION_MS;
        let (state, since_ms) = match &self.passkey {
            Some(_) if self.is_active => (PersonState::Active, self.since_ms),
            Some(_) => (PersonState::Registered, self.since_ms),
            None if expires_ms <= now_ms => (PersonState::Expired, expires_ms),
            None => (PersonState::Invited, self.since_ms),
        };
        let active = self.passkey.as_ref().filter(|_| self.is_active);
        wire::Passkey {
            code: active.map(Passkey::code).unwrap_or_default(),
            state: state.into(),
            since_ms,
            backed_up: self.passkey.as_ref().is_some_and(|it| it.is_backed_up),
        }
    }
}

/// The person who has these passkeys, as clients see them.
pub fn view(passkeys: &[Person], now_ms: u64) -> Option<wire::Person> {
    let first = passkeys.first()?;
    let oldest = first.view(now_ms);
    Some(wire::Person {
        name: first.name.clone(),
        role: first.role.clone(),
        state: oldest.state,
        since_ms: oldest.since_ms,
        url: first.url.to_string(),
        sessions: first.sessions,
        passkeys: passkeys.iter().map(|it| it.view(now_ms)).collect(),
    })
}

/// Changes a passkey in whichever table has it, and returns whether one has.
fn update(db: &Connection, how: &str, values: &[&dyn ToSql]) -> Sql<bool> {
    let of = |table| db.execute(&format!("UPDATE {table} SET {how}"), values);
    Ok(of("person")? + of("spare")? > 0)
}

fn note_device(db: &Connection, key: &Passkey) -> Sql<usize> {
    db.execute(
        "INSERT INTO device VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET is_backed_up = ?3 WHERE is_backed_up != ?3",
        params![key.credential_id, key.transports, key.is_backed_up],
    )
}

fn hash(secret: &str) -> [u8; 32] {
    blake3::hash(secret.as_bytes()).into()
}

fn new_secret() -> String {
    hex::encode(rand::random::<[u8; 24]>())
}

/// The file is created by the first invitation. Until then, an empty database in memory answers.
pub struct Store {
    path: PathBuf,
    /// The connection, and whether it is to the file.
    connection: SharedFile<(Connection, bool)>,
}

fn connect(path: &Path) -> Sql<Connection> {
    let connection = quorate_sqlite::open(path, Durability::Rollback, Duration::ZERO)?;
    connection.execute_batch("PRAGMA foreign_keys = 1; PRAGMA trusted_schema = 0")?;
    connection.execute_batch(TABLES).map(|()| connection)
}

impl Store {
    /// Opens the people in `dir`, and moves those in `earlier_dir` there. The directory changes when
    /// a trustee adds its second account.
    pub(crate) fn open(dir: &Path, earlier_dir: &Path) -> Result<Self, String> {
        let (path, earlier) = (
            dir.join(quorate_files::PEOPLE),
            earlier_dir.join(quorate_files::PEOPLE),
        );
        if earlier.exists() && earlier_dir.canonicalize().ok() != dir.canonicalize().ok() {
            let merge = |(): &mut ()| {
                connect(&earlier)?;
                let db = connect(&path)?;
                db.execute("ATTACH ?1 AS earlier", [earlier.to_string_lossy()])?;
                db.execute_batch("BEGIN; INSERT OR IGNORE INTO main.person SELECT * FROM earlier.person;
                     INSERT OR IGNORE INTO main.spare SELECT * FROM earlier.spare WHERE owner IN (SELECT id FROM main.person);
                     INSERT OR IGNORE INTO main.device SELECT * FROM earlier.device; COMMIT")
            };
            SharedFile::new(())
                .run(PATIENCE, merge)
                .map_err(|it| it.to_string())?;
            std::fs::remove_file(&earlier).map_err(|it| it.to_string())?;
        }
        let empty = connect(Path::new(":memory:"));
        let connection = SharedFile::new((empty.map_err(|it| it.to_string())?, false));
        Ok(Self { path, connection })
    }

    /// Runs one transaction.
    fn run<T>(&self, creates: bool, work: impl Fn(&Connection) -> Sql<T>) -> Result<T, ApiError> {
        let result = self.connection.run(PATIENCE, |open| {
            if !open.1 && (creates || self.path.exists()) {
                *open = (connect(&self.path)?, true);
            }
            let transaction = open.0.transaction()?;
            let result = work(&transaction)?;
            transaction.commit().map(|()| result)
        });
        let path = self.path.display();
        result.map_err(|it| {
            unavailable(
                "PEOPLE_UNAVAILABLE",
                format!("the node cannot use {path}: {it}"),
            )
        })
    }

    /// Returns whether a row has changed.
    fn change(&self, sql: &str, values: &[&dyn ToSql]) -> Result<bool, ApiError> {
        self.run(false, |db| Ok(db.execute(sql, values)? > 0))
    }

    /// The passkeys that meet a condition, in which `?1` is the time and `?2` is the value.
    fn select(
        &self,
        condition: &str,
        value: impl ToSql,
        now_ms: u64,
    ) -> Result<Vec<Person>, ApiError> {
        let sql = format!(
            "SELECT *, (SELECT count(*) FROM session WHERE person = owner AND expires_ms > ?1) AS sessions
             FROM passkey LEFT JOIN device USING (credential) WHERE {condition} ORDER BY name, id != owner, since_ms"
        );
        self.run(false, |db| {
            let mut select = db.prepare_cached(&sql)?;
            select
                .query_map(params![now_ms.cast_signed(), value], Person::read)?
                .collect()
        })
    }

    /// Every passkey and invitation of every person.
    pub fn all(&self, now_ms: u64) -> Result<Vec<Person>, ApiError> {
        self.select("?2", true, now_ms)
    }

    /// The passkeys and invitations of the person with this name, in any case.
    pub fn named(&self, name: &str, now_ms: u64) -> Result<Vec<Person>, ApiError> {
        self.select("name = ?2 COLLATE NOCASE", name, now_ms)
    }

    pub(crate) fn with_credential(
        &self,
        id: &[u8],
        now_ms: u64,
    ) -> Result<Option<Person>, ApiError> {
        Ok(self.select("credential = ?2", id, now_ms)?.pop())
    }

    /// The person whom this invitation is for, unless it has expired.
    pub fn invited(&self, token: &str, now_ms: u64) -> Result<Option<Person>, ApiError> {
        let condition = format!("invitation = ?2 AND since_ms + {INVITATION_MS} > ?1");
        Ok(self.select(&condition, hash(token), now_ms)?.pop())
    }

    /// The person who is signed in with this session, unless it has expired.
    pub fn in_session(&self, session: &str, now_ms: u64) -> Result<Option<Person>, ApiError> {
        let condition = "id = (SELECT person FROM session WHERE hash = ?2 AND expires_ms > ?1)";
        Ok(self.select(condition, hash(session), now_ms)?.pop())
    }

    /// The numbers of the passkeys that are active now.
    pub fn active(&self) -> Result<BTreeSet<u64>, ApiError> {
        Ok(self
            .select("is_active = ?2", true, 0)?
            .iter()
            .map(|it| it.id)
            .collect())
    }

    /// Returns the secret of a new invitation, or `None` if an active person has the name.
    pub fn invite(
        &self,
        name: &str,
        role: &str,
        url: &PagesUrl,
        now_ms: u64,
    ) -> Result<Option<String>, ApiError> {
        let (id, token) = (rand::random_range(1..i64::MAX), new_secret());
        let sql = "REPLACE INTO person (id, name, role, url, since_ms, invitation) SELECT ?1, ?2, ?3, ?4, ?5, ?6
                   WHERE NOT EXISTS (SELECT 1 FROM person WHERE name = ?2 AND is_active)";
        let values = params![
            id,
            name,
            role,
            url.to_string(),
            now_ms.cast_signed(),
            hash(&token)
        ];
        let made = self.run(true, |db| db.execute(sql, values))?;
        Ok((made > 0).then_some(token))
    }

    /// Returns the secret of an invitation for a further passkey, which replaces one that is not
    /// active yet. Returns `None` unless the person is active and has room for it.
    pub fn invite_spare(&self, name: &str, now_ms: u64) -> Result<Option<String>, ApiError> {
        let (id, token) = (rand::random_range(1..i64::MAX), new_secret());
        let forget = "DELETE FROM spare WHERE NOT is_active AND owner IN (SELECT id FROM person WHERE name = ?1)";
        let add = format!(
            "INSERT INTO spare (id, owner, since_ms, invitation) SELECT ?2, id, ?3, ?4 FROM person WHERE name = ?1
             AND is_active AND (SELECT count(*) + 1 FROM spare WHERE owner = person.id) < {MOST_PASSKEYS}"
        );
        let made = self.run(false, |db| {
            db.execute(forget, [name])?;
            db.execute(&add, params![name, id, now_ms.cast_signed(), hash(&token)])
        })?;
        Ok((made > 0).then_some(token))
    }

    /// Uses an invitation up. Returns false if it is gone, if anybody has the credential, or if the
    /// person has the key, whose code would then name two passkeys.
    pub fn register(&self, token: &str, key: &Passkey, now_ms: u64) -> Result<bool, ApiError> {
        let how = "invitation = NULL, credential = ?2, algorithm = ?3, public_key = ?4, counter = ?5, since_ms = ?6
                   WHERE invitation = ?1 AND NOT EXISTS (SELECT 1 FROM passkey WHERE credential = ?2
                     OR public_key = ?4 AND owner IN (SELECT owner FROM spare WHERE invitation = ?1))";
        let (id, token, now_ms) = (&key.credential_id, hash(token), now_ms.cast_signed());
        let values = params![
            token,
            id,
            key.algorithm,
            key.public_key,
            key.counter,
            now_ms
        ];
        let tidy = "DELETE FROM device WHERE NOT EXISTS (SELECT 1 FROM passkey WHERE credential = device.credential)";
        self.run(false, |db| {
            db.execute(tidy, [])?;
            Ok(update(db, how, values)? && note_device(db, key)? > 0)
        })
    }

    /// Lets a registered passkey sign in and approve. Returns whether it still exists.
    pub fn activate(&self, person: &Person, now_ms: u64) -> Result<bool, ApiError> {
        let how = "is_active = 1, since_ms = iif(is_active, since_ms, ?2) WHERE id = ?1";
        let values = params![person.id.cast_signed(), now_ms.cast_signed()];
        self.run(false, |db| update(db, how, values))
    }

    /// Stores what an assertion has said about its passkey.
    pub(crate) fn note_use(&self, key: &Passkey) -> Result<bool, ApiError> {
        let how = "counter = ?2 WHERE credential = ?1 AND counter < ?2";
        self.run(false, |db| {
            note_device(db, key)?;
            update(db, how, params![key.credential_id, key.counter])
        })
    }

    /// Removes a person with all passkeys. Returns whether there was one.
    pub fn remove(&self, name: &str) -> Result<bool, ApiError> {
        self.change("DELETE FROM person WHERE name = ?1", params![name])
    }

    /// Removes one passkey, unless it is the person's last. All of the person's sessions end, because
    /// any of their passkeys may have signed the lost device in.
    pub fn remove_passkey(&self, person: &Person) -> Result<bool, ApiError> {
        let id = person.id;
        let owner = format!("(SELECT owner FROM passkey WHERE id = {id})");
        let columns = "id, since_ms, credential, algorithm, public_key, counter";
        let others =
            format!("SELECT 1 FROM passkey WHERE owner = {owner} AND id != {id} AND is_active");
        let removal = format!(
            "DELETE FROM session WHERE person = {owner};
             UPDATE person SET ({columns}) =
               (SELECT {columns} FROM spare WHERE owner = {id} AND is_active ORDER BY since_ms) WHERE id = {id};
             DELETE FROM spare WHERE id IN ({id}, owner)"
        );
        self.run(false, |db| {
            let has_another = db.prepare(&others)?.exists([])?;
            Ok(has_another && db.execute_batch(&removal).map(|()| true)?)
        })
    }

    /// Signs a person in, and returns the session's secret.
    pub fn start_session(&self, person: &Person, now_ms: u64) -> Result<String, ApiError> {
        let (id, session) = (person.id.cast_signed(), new_secret());
        self.change(
            "DELETE FROM session WHERE hash IN
               (SELECT hash FROM session JOIN passkey ON person = owner WHERE id = ?1 ORDER BY expires_ms DESC LIMIT -1 OFFSET ?2)",
            params![id, MOST_SESSIONS - 1],
        )?;
        let expires_ms = (now_ms + SESSION_MS).cast_signed();
        self.change(
            "INSERT INTO session VALUES (?1, (SELECT owner FROM passkey WHERE id = ?2), ?3)",
            params![hash(&session), id, expires_ms],
        )?;
        Ok(session)
    }

    /// Signs one session out. Returns whether there was one.
    pub fn end_session(&self, session: &str) -> Result<bool, ApiError> {
        self.change(
            "DELETE FROM session WHERE hash = ?1",
            params![hash(session)],
        )
    }

    /// Signs a person out everywhere. Returns whether there was a session.
    pub fn end_sessions(&self, name: &str) -> Result<bool, ApiError> {
        let sql = "DELETE FROM session WHERE person IN (SELECT id FROM person WHERE name = ?1)";
        self.change(sql, params![name])
    }
}

#[cfg(test)]
mod tests;
