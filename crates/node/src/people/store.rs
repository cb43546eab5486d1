//! Stores a trustee's people and their sessions in one SQLite file, which the nodes of all its
//! accounts open. The file holds only hashes of invitations and sessions.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_protocol::wire::{self, PersonState};
use quorate_sqlite::Durability;
use rusqlite::types::FromSqlError;
use rusqlite::{Connection, Row, ToSql, params};

use super::webauthn::Passkey;
use crate::shared::locks::{PATIENCE, SharedFile};
use crate::shared::pages::PagesUrl;
use crate::shared::status::{ApiError, unavailable};

/// The name of the file.
pub(crate) const PEOPLE_FILE: &str = "people.db";

/// How long an invitation can be used.
pub(crate) const INVITATION_MS: u64 = 72 * 3_600_000;

/// How long a session lasts.
pub(crate) const SESSION_MS: u64 = 12 * 3_600_000;

/// The most sessions of one person. A further one ends the oldest.
const MOST_SESSIONS: u32 = 16;

/// An id is random, so that the approvals of a removed person never count for a later one.
const TABLES: &str = "
CREATE TABLE IF NOT EXISTS person (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE COLLATE NOCASE,
  role TEXT NOT NULL, url TEXT NOT NULL, since_ms INTEGER NOT NULL, invitation BLOB UNIQUE,
  credential BLOB UNIQUE, algorithm INTEGER, public_key BLOB, counter INTEGER, is_active INTEGER NOT NULL DEFAULT 0);
CREATE TABLE IF NOT EXISTS session (hash BLOB PRIMARY KEY,
  person INTEGER NOT NULL REFERENCES person ON DELETE CASCADE, expires_ms INTEGER NOT NULL);
";

type Sql<T> = rusqlite::Result<T>;

/// One of the trustee's people.
#[derive(Clone, Debug)]
pub(crate) struct Person {
    /// The number of the person's passkey in the engine. It is never 0.
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) role: String,
    pub(crate) url: PagesUrl,
    pub(crate) passkey: Option<Passkey>,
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

    pub(crate) fn view(&self, now_ms: u64) -> wire::Person {
        let expires_ms = self.since_ms + INVITATION_MS;
        let (state, since_ms) = match &self.passkey {
            Some(_) if self.is_active => (PersonState::Active, self.since_ms),
            Some(_) => (PersonState::Registered, self.since_ms),
            None if expires_ms <= now_ms => (PersonState::Expired, expires_ms),
            None => (PersonState::Invited, self.since_ms),
        };
        wire::Person {
            name: self.name.clone(),
            role: self.role.clone(),
            state: state.into(),
            since_ms,
            url: self.url.to_string(),
            sessions: self.sessions,
        }
    }
}

fn hash(secret: &str) -> [u8; 32] {
    blake3::hash(secret.as_bytes()).into()
}

fn new_secret() -> String {
    hex::encode(rand::random::<[u8; 24]>())
}

/// The file is created by the first invitation. Until then, an empty database in memory answers.
pub(crate) struct Store {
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
        let (path, earlier) = (dir.join(PEOPLE_FILE), earlier_dir.join(PEOPLE_FILE));
        if earlier.exists() && earlier_dir.canonicalize().ok() != dir.canonicalize().ok() {
            let merge = |(): &mut ()| {
                let db = connect(&path)?;
                db.execute("ATTACH ?1 AS earlier", [earlier.to_string_lossy()])?;
                db.execute_batch("INSERT OR IGNORE INTO main.person SELECT * FROM earlier.person")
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

    fn run<T>(&self, creates: bool, work: impl Fn(&Connection) -> Sql<T>) -> Result<T, ApiError> {
        let result = self.connection.run(PATIENCE, |open| {
            if !open.1 && (creates || self.path.exists()) {
                *open = (connect(&self.path)?, true);
            }
            work(&open.0)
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

    /// The people who meet a condition, in which `?1` is the time and `?2` is the value.
    fn select(
        &self,
        condition: &str,
        value: impl ToSql,
        now_ms: u64,
    ) -> Result<Vec<Person>, ApiError> {
        let sql = format!(
            "SELECT *, (SELECT count(*) FROM session WHERE person = id AND expires_ms > ?1) AS sessions
             FROM person WHERE {condition} ORDER BY name"
        );
        self.run(false, |db| {
            let mut select = db.prepare_cached(&sql)?;
            select
                .query_map(params![now_ms.cast_signed(), value], Person::read)?
                .collect()
        })
    }

    pub(crate) fn all(&self, now_ms: u64) -> Result<Vec<Person>, ApiError> {
        self.select("?2", true, now_ms)
    }

    pub(crate) fn named(&self, name: &str, now_ms: u64) -> Result<Option<Person>, ApiError> {
        Ok(self.select("name = ?2", name, now_ms)?.pop())
    }

    pub(crate) fn with_credential(
        &self,
        id: &[u8],
        now_ms: u64,
    ) -> Result<Option<Person>, ApiError> {
        Ok(self.select("credential = ?2", id, now_ms)?.pop())
    }

    pub(crate) fn invited(&self, token: &str, now_ms: u64) -> Result<Option<Person>, ApiError> {
        let condition = format!("invitation = ?2 AND since_ms + {INVITATION_MS} > ?1");
        Ok(self.select(&condition, hash(token), now_ms)?.pop())
    }

    pub(crate) fn in_session(
        &self,
        session: &str,
        now_ms: u64,
    ) -> Result<Option<Person>, ApiError> {
        let condition = "id = (SELECT person FROM session WHERE hash = ?2 AND expires_ms > ?1)";
        Ok(self.select(condition, hash(session), now_ms)?.pop())
    }

    pub(crate) fn active(&self) -> Result<BTreeSet<u64>, ApiError> {
        Ok(self
            .select("is_active = ?2", true, 0)?
            .iter()
            .map(|it| it.id)
            .collect())
    }

    /// Returns the secret of a new invitation, or `None` if an active person has the name.
    pub(crate) fn invite(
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

    /// Uses an invitation up. Returns false if it is gone, or if another person has the credential.
    pub(crate) fn register(
        &self,
        token: &str,
        key: &Passkey,
        now_ms: u64,
    ) -> Result<bool, ApiError> {
        self.change(
            "UPDATE OR IGNORE person SET invitation = NULL, credential = ?2, algorithm = ?3, public_key = ?4,
               counter = ?5, since_ms = ?6 WHERE invitation = ?1",
            params![hash(token), key.credential_id, key.algorithm, key.public_key, key.counter, now_ms.cast_signed()],
        )
    }

    pub(crate) fn activate(&self, person: &Person, now_ms: u64) -> Result<bool, ApiError> {
        self.change(
            "UPDATE person SET is_active = 1, since_ms = ?2 WHERE id = ?1 AND NOT is_active",
            params![person.id.cast_signed(), now_ms.cast_signed()],
        )
    }

    pub(crate) fn count(&self, person: &Person, counter: u32) -> Result<bool, ApiError> {
        self.change(
            "UPDATE person SET counter = ?2 WHERE id = ?1 AND counter < ?2",
            params![person.id.cast_signed(), counter],
        )
    }

    pub(crate) fn remove(&self, person: &Person) -> Result<bool, ApiError> {
        self.change(
            "DELETE FROM person WHERE id = ?1",
            params![person.id.cast_signed()],
        )
    }

    pub(crate) fn start_session(&self, person: &Person, now_ms: u64) -> Result<String, ApiError> {
        let (id, session) = (person.id.cast_signed(), new_secret());
        self.change(
            "DELETE FROM session WHERE hash IN
               (SELECT hash FROM session WHERE person = ?1 ORDER BY expires_ms DESC LIMIT -1 OFFSET ?2)",
            params![id, MOST_SESSIONS - 1],
        )?;
        let expires_ms = (now_ms + SESSION_MS).cast_signed();
        self.change(
            "INSERT INTO session VALUES (?1, ?2, ?3)",
            params![hash(&session), id, expires_ms],
        )?;
        Ok(session)
    }

    pub(crate) fn end_session(&self, session: &str) -> Result<bool, ApiError> {
        self.change(
            "DELETE FROM session WHERE hash = ?1",
            params![hash(session)],
        )
    }

    pub(crate) fn end_sessions(&self, person: &Person) -> Result<bool, ApiError> {
        self.change(
            "DELETE FROM session WHERE person = ?1",
            params![person.id.cast_signed()],
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invite(store: &Store, name: &str) -> String {
        let url = "https://example.org".parse().unwrap();
        store.invite(name, "approver", &url, 0).unwrap().unwrap()
    }

    #[test]
    fn invitations_and_sessions_expire_and_a_person_has_few_sessions() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), dir.path()).unwrap();
        assert!(store.all(0).unwrap().is_empty() && !dir.path().join(PEOPLE_FILE).exists());
        let token = invite(&store, "ann");
        assert!(store.invited(&token, INVITATION_MS).unwrap().is_none());
        let ann = store.invited(&token, INVITATION_MS - 1).unwrap().unwrap();
        assert_eq!(ann.view(INVITATION_MS).state(), PersonState::Expired);
        let all = Vec::from_iter((0..17).map(|now_ms| store.start_session(&ann, now_ms).unwrap()));
        let works = |at: usize, now_ms| store.in_session(&all[at], now_ms).unwrap().is_some();
        assert!(!works(0, 20) && works(1, SESSION_MS) && !works(1, SESSION_MS + 1));
    }

    #[test]
    fn a_second_account_shares_the_people_whichever_node_starts_first() {
        let [first, second, shared] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        invite(&Store::open(first.path(), first.path()).unwrap(), "ann");
        let added = Store::open(shared.path(), second.path()).unwrap();
        invite(&added, "ben");
        let store = Store::open(shared.path(), first.path()).unwrap();
        assert_eq!(added.all(0).unwrap().len(), 2);
        added
            .remove(&store.named("ANN", 0).unwrap().unwrap())
            .unwrap();
        let restarted = Store::open(shared.path(), first.path()).unwrap();
        assert!(restarted.named("ann", 0).unwrap().is_none());
    }
}
