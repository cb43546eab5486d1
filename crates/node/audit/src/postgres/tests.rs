//! Runs the conformance suite against a real PostgreSQL server. Further tests check that the tables
//! are created once, that a node's role has only the privileges it needs, and that calls fail
//! within a bounded time during an outage.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use quorate_protocol::wire::ChainOutcome;
use quorate_protocol::{Rules, Value};
use quorate_testkit::servers::{Database, Postgres};
use quorate_testkit::{Cluster, tx};

use super::*;
use crate::suite::ProjectNext as _;
use crate::suite::outcomes;
use crate::suite::script::Script;
use crate::suite::{AuditFixture, Builder, run_all};

struct Databases;

#[async_trait]
impl Builder for Databases {
    async fn place(&self) -> Box<dyn AuditFixture> {
        Box::new(Postgres::shared().database())
    }
}

#[async_trait]
impl AuditFixture for Database {
    async fn open(&self, rules: Arc<Rules>) -> Result<Arc<dyn AuditStore>, AuditError> {
        Ok(Arc::new(open(&self.url(), rules).await?))
    }

    async fn sql(&self, statement: &str) -> Result<(), String> {
        Database::sql(self, statement).map(drop)
    }

    async fn count(&self, rows: &str) -> u64 {
        let sql = format!("SELECT count(*) FROM {rows}");
        let count = Database::sql(self, &sql).expect(&sql);
        count.trim().parse().expect("a number")
    }

    fn bytes(&self, bytes: &[u8]) -> String {
        format!("decode('{}', 'hex')", hex::encode(bytes))
    }

    async fn unlock(&self) {
        let sql = "ALTER TABLE byzantine_violations DISABLE TRIGGER ALL";
        Database::sql(self, sql).unwrap();
    }
}

async fn open(url: &str, rules: Arc<Rules>) -> Result<PostgresAudit, AuditError> {
    PostgresAudit::open(url, rules, &Options::default()).await
}

fn rules() -> Arc<Rules> {
    Arc::clone(Cluster::new(5, 4).rules())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn passes_the_suite() {
    run_all(&Databases).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_view_of_0_3_0_gets_prospects() {
    outcomes::the_view_of_0_3_0_is_replaced(&Postgres::shared().database(), false).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_nodes_role_records_outcomes_until_the_owner_adds_the_prospects() {
    let database = Postgres::shared().database();
    let role = format!("late_{}", database.name());
    database.sql(&format!("CREATE ROLE {role} LOGIN")).unwrap();
    let options = Options::default();
    let migrated = PostgresAudit::migrate(&database.url(), Some(&role), &options).await;
    migrated.expect("the owner may");
    outcomes::go_back_to_0_3_0(&database, false).await;

    let store = open(&database.url_as(&role), rules()).await.unwrap();
    let ProspectsPosition::Refused(why) = store.prospects_position().await.unwrap() else {
        panic!("the role cannot create tables");
    };
    assert!(why.contains("quorate audit migrate"), "{why}");
    let step = outcomes::old_step(1, "OPEN");
    store.record_outcomes(&step).await.unwrap();

    let migrated = PostgresAudit::migrate(&database.url(), None, &options).await;
    migrated.expect("the owner may");
    let position = store.prospects_position().await.unwrap();
    assert_eq!(position, ProspectsPosition::Empty);
    let step = outcomes::new_step(1, "OPEN", "OPEN");
    store.record_outcomes(&step).await.unwrap();
    let shown = database.sql("SELECT prospect FROM payment_outcomes");
    assert_eq!(shown.as_deref(), Ok("OPEN\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn many_processes_may_make_the_store_at_once() {
    let database = Postgres::shared().database();
    let mut opening = tokio::task::JoinSet::new();
    for _ in 0..8 {
        let url = database.url();
        opening.spawn(async move { open(&url, rules()).await.map(drop) });
    }
    for opened in opening.join_all().await {
        opened.expect("it opens");
    }
    let members = database.sql("SELECT count(*) FROM node_reputation");
    assert_eq!(members.as_deref(), Ok("5\n"));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_database_that_was_made_anew_is_prepared_again() {
    let (empty, database) = (Postgres::shared().database(), Postgres::shared().database());
    let store = open(&database.url(), rules()).await.expect("it opens");
    // The first loses its connection, the second only its tables.
    let anew: [&dyn Fn(); 2] = [&|| Postgres::shared().copy(&empty, &database), &|| {
        let sql = "DROP SCHEMA public CASCADE; CREATE SCHEMA public";
        drop(database.sql(sql).unwrap());
    }];
    for make in anew {
        make();
        let mut tries = 0;
        while let Err(error) = store.cursor().await {
            tries += 1;
            assert!(tries < 4, "{error}");
        }
        assert_eq!(store.cursor().await.unwrap(), 0);
        assert_eq!(store.reputations().await.unwrap().len(), 5);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_newer_schema_is_refused() {
    let database = Postgres::shared().database();
    open(&database.url(), rules()).await.expect("it opens");
    database
        .sql("UPDATE audit_schema SET version = 99")
        .unwrap();
    let refused = open(&database.url(), rules()).await.err().unwrap();
    let AuditError::NewerSchema { found: 99, known } = refused else {
        panic!("{refused}");
    };
    assert!(known < 99);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_nodes_role_can_neither_change_nor_delete_a_violation() {
    let database = Postgres::shared().database();
    let role = format!("node_{}", database.name());
    database.sql(&format!("CREATE ROLE {role} LOGIN")).unwrap();
    let url = database.url_as(&role);
    let early = open(&url, rules()).await.err().unwrap();
    assert!(
        matches!(early, AuditError::OldSchema { found: 0, .. }),
        "{early}"
    );
    let options = Options::default();
    let migrated = PostgresAudit::migrate(&database.url(), Some(&role), &options).await;
    migrated.expect("the owner may");

    // What the owner would get past, the role does not.
    let disable = "ALTER TABLE byzantine_violations DISABLE TRIGGER ALL;
                   INSERT INTO byzantine_violations VALUES (1, NULL, 'node1', NULL,
                       'SILENT_FAILURE', 'counted', '{}', now(), sha256(''))";
    database.sql(disable).unwrap();
    let store = open(&url, rules()).await.expect("it opens");
    for statement in [
        "UPDATE byzantine_violations SET node_id = 'node2'",
        "DELETE FROM byzantine_violations",
        "TRUNCATE byzantine_violations",
        "ALTER TABLE byzantine_violations ENABLE TRIGGER ALL",
        "DELETE FROM accusations",
        "UPDATE submission_variants SET raw = ''",
        "DROP TABLE decisions",
        "CREATE TABLE more (a INTEGER)",
    ] {
        let refused = store
            .run(async |client| client.batch_execute(statement).await.map_err(away))
            .await;
        let Err(AuditError::Refused(why)) = refused else {
            panic!("{statement}: {refused:?}");
        };
        let wanted = ["permission denied", "must be owner"];
        assert!(wanted.iter().any(|text| why.contains(text)), "{why}");
    }

    // And it can do all that a node does.
    for sql in [
        "ALTER TABLE byzantine_violations ENABLE TRIGGER ALL",
        "ALTER TABLE byzantine_violations DISABLE TRIGGER byzantine_violations_insert_only",
        "DELETE FROM byzantine_violations",
        "ALTER TABLE byzantine_violations ENABLE TRIGGER byzantine_violations_insert_only",
    ] {
        database.sql(sql).unwrap();
    }
    struct AsRole(Database, String);
    #[async_trait]
    impl AuditFixture for AsRole {
        async fn open(&self, rules: Arc<Rules>) -> Result<Arc<dyn AuditStore>, AuditError> {
            Ok(Arc::new(open(&self.0.url_as(&self.1), rules).await?))
        }
        async fn sql(&self, statement: &str) -> Result<(), String> {
            self.0.sql(statement).map(drop)
        }
        async fn count(&self, rows: &str) -> u64 {
            AuditFixture::count(&self.0, rows).await
        }
        fn bytes(&self, bytes: &[u8]) -> String {
            AuditFixture::bytes(&self.0, bytes)
        }
        async fn unlock(&self) {
            AuditFixture::unlock(&self.0).await;
        }
    }
    struct Roles(String);
    #[async_trait]
    impl Builder for Roles {
        async fn place(&self) -> Box<dyn AuditFixture> {
            let database = Postgres::shared().database();
            let (url, options) = (database.url(), Options::default());
            let migrated = PostgresAudit::migrate(&url, Some(&self.0), &options).await;
            migrated.expect("the owner may");
            Box::new(AsRole(database, self.0.clone()))
        }
    }
    run_all(&Roles(role)).await;
}

/// An owner upgrades the tables, and need not know the nodes' role.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn who_could_use_the_tables_can_after_an_upgrade() {
    let database = Postgres::shared().database();
    let role = format!("early_{}", database.name());
    for sql in [
        include_str!("V1.sql"),
        "CREATE TABLE audit_schema (only_row INTEGER PRIMARY KEY, version INTEGER NOT NULL)",
        "INSERT INTO audit_schema VALUES (1, 1)",
        &format!("CREATE ROLE {role} LOGIN"),
        &format!("GRANT SELECT, INSERT ON ALL TABLES IN SCHEMA public TO {role}"),
        &format!("GRANT UPDATE ON audit_cursor, node_reputation TO {role}"),
    ] {
        database.sql(sql).unwrap();
    }
    let url = database.url_as(&role);
    let refused = open(&url, rules()).await.err().unwrap();
    assert!(refused.to_string().contains("--node-role"), "{refused}");
    let options = Options::default();
    let migrated = PostgresAudit::migrate(&database.url(), None, &options).await;
    migrated.expect("the owner may");
    let store = open(&url, rules()).await.expect("it opens");
    let mut script = Script::new();
    let (tx_id, value) = (tx("a"), Value::Number(1));
    let reservation = script.reservation(&tx_id, &value, 7);
    script
        .decided(&tx_id, &value)
        .reserved(&tx_id, &value, &reservation, false)
        .concluded(&tx_id, ChainOutcome::Confirmed, 1);
    let reached = store.project_next(script.mark(0), script.after(0)).await;
    assert_eq!(reached.expect("the role may project"), script.head());
    store.losses().await.expect("the role may read new tables");
    let edit = "UPDATE byzantine_violations SET node_id = 'node2'";
    let edited = store.run(async |client| client.batch_execute(edit).await.map_err(away));
    let edited = edited.await;
    assert!(matches!(edited, Err(AuditError::Refused(_))), "{edited:?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn statistics_are_made_cheap_without_waiting_or_overriding_the_operator() {
    let database = Postgres::shared().database();
    let url = database.url();
    let target = |column: &str| {
        let sql = format!(
            "SELECT coalesce(attstattarget, -1) FROM pg_attribute
             WHERE attrelid = 'vote_history'::regclass AND attname = '{column}'"
        );
        database.sql(&sql).unwrap().trim().to_owned()
    };
    let store = open(&url, rules()).await.unwrap();
    assert_eq!(target("signature"), "10");

    let sql = "ALTER TABLE vote_history ALTER signature SET STATISTICS -1,
                   ALTER node_id SET STATISTICS 500";
    database.sql(sql).unwrap();
    // VACUUM holds this lock.
    let lock = "LOCK vote_history IN SHARE UPDATE EXCLUSIVE MODE";
    let beside_a_vacuum = store.run(async |client| {
        let all = client.transaction().await.map_err(away)?;
        all.batch_execute(lock).await.map_err(away)?;
        let opened = open(&url, rules()).await?;
        opened.losses().await?;
        all.commit().await.map_err(away)
    });
    beside_a_vacuum.await.expect("the node does not wait");
    assert_eq!(target("signature"), "-1");

    open(&url, rules()).await.unwrap();
    assert_eq!(target("signature"), "10");
    assert_eq!(target("node_id"), "500");
}

/// Returns a URL that reaches the database through small socket buffers. They fill as soon as the
/// server stops reading, whereas Linux may grow those of a direct connection to many megabytes.
fn through_small_buffers(database: &Database) -> String {
    let dir = database.sql("SHOW unix_socket_directories").unwrap();
    let server = format!("{}/.s.PGSQL.{}", dir.trim(), database.port());
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(128 * 1024).unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap();
    let listener = socket.listen(8).unwrap();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            client.set_nodelay(true).unwrap();
            let mut server = tokio::net::UnixStream::connect(&server).await.unwrap();
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut client, &mut server).await },
            );
        }
    });
    format!("postgresql://postgres@{address}/{}", database.name())
}

/// The fork has more rows than the server has room for locks. One statement takes longer than any
/// other call may, and the server reads nothing from the connection meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn a_large_fork_is_quarantined() {
    const ROWS: usize = 25_000;
    let database = Postgres::shared().database();
    let store = open(&through_small_buffers(&database), rules())
        .await
        .expect("it opens");
    let mut was = Script::new();
    for i in 0..2_000 {
        let kind = quorate_protocol::wire::ViolationType::SilentFailure;
        was.violation(i % 5, &tx(&format!("kept{i}")), kind, None);
    }
    let parted = was.head();
    was.vote(0, &tx("lost"), Value::Number(1));
    store.project_next(was.mark(0), was.after(0)).await.unwrap();
    for sql in [
        &format!(
            "UPDATE projected_entries
             SET tx_ids = (SELECT string_agg('lost' || n, ' ') FROM generate_series(1, {ROWS}) n)
             WHERE revision > {parted}"
        ),
        &format!(
            "INSERT INTO vote_history (tx_id, node_id, value, abstained, late, statement,
                 signature, received_at)
             SELECT 'lost' || n, node_id, value, abstained, late, statement, signature,
                 received_at
             FROM vote_history, generate_series(1, {ROWS}) n"
        ),
        "CREATE FUNCTION is_slow() RETURNS trigger LANGUAGE plpgsql AS
             $$ BEGIN PERFORM pg_sleep(14); RETURN NEW; END $$",
        "CREATE TRIGGER is_slow BEFORE INSERT ON lost_pasts
             FOR EACH ROW EXECUTE FUNCTION is_slow()",
    ] {
        database.sql(sql).unwrap();
    }
    let mut is = was.parted(parted);
    is.booted(0);
    let log = |after| {
        let rest = is.after(u64::min(after, is.head()));
        std::future::ready(Ok(rest.to_vec()))
    };
    let found = crate::divergence::find(&store, log).await.unwrap();
    let fork = store
        .quarantine(Arc::new(found.expect("another fork")))
        .await;
    assert_eq!(fork.expect("quarantined").parted_at, parted);
    let rows = database.sql("SELECT count(*) FROM lost_rows WHERE of_table = 'vote_history'");
    assert_eq!(rows.unwrap().trim(), ROWS.to_string());
    store
        .project_next(is.mark(parted), is.after(parted))
        .await
        .unwrap();
}

/// A cancelled call may leave the server busy, so the next caller gets another connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn a_call_that_was_given_up_keeps_nobody_waiting() {
    let database = Postgres::shared().database();
    let options = Options {
        connections: NonZeroUsize::MIN,
        ..Options::default()
    };
    let store = PostgresAudit::open(&database.url(), rules(), &options).await;
    let store = store.expect("it opens");
    let own = async || {
        let sql = "SELECT pg_backend_pid()";
        let row = store.run(async |client| client.query_one(sql, &[]).await.map_err(away));
        row.await.unwrap().get::<_, i32>(0)
    };
    let first = own().await;
    assert_eq!(own().await, first, "it went back to the pool");
    let sleep = "SELECT pg_sleep(60)";
    let long = store.run(async |client| client.batch_execute(sleep).await.map_err(away));
    let begun = tokio::task::spawn_blocking(move || {
        let busy = format!(
            "SELECT count(*) FROM pg_stat_activity
             WHERE pid = {first} AND state = 'active' AND query = '{sleep}'"
        );
        while database.sql(&busy).unwrap().trim() != "1" {}
        database
    });
    let _database = tokio::select! {
        done = long => panic!("it sleeps: {done:?}"),
        begun = begun => begun.unwrap(),
    };
    assert_ne!(own().await, first);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn connections_are_closed_once_when_the_lease_is_lost_or_given_back() {
    let database = Postgres::shared().database();
    let store = open(&database.url(), rules()).await.expect("it opens");
    let (holder, long) = (NodeId::new("node1").unwrap(), Duration::from_secs(3_600));
    let connection_after = async |ttl: Duration, is_granted: bool| {
        assert_eq!(store.lease(&holder, ttl).await.unwrap(), is_granted);
        let sql = "SELECT pg_backend_pid()";
        let row = store.run(async |client| client.query_one(sql, &[]).await.map_err(away));
        row.await.unwrap().get::<_, i32>(0)
    };
    let first = connection_after(long, true).await;
    let second = connection_after(Duration::ZERO, true).await;
    assert_ne!(second, first);
    for _ in 0..2 {
        assert_eq!(connection_after(long, true).await, second);
    }
    let take = "UPDATE projector_lease SET holder = 'node2'";
    database.sql(take).unwrap();
    let third = connection_after(long, false).await;
    assert_ne!(third, second);
    assert_eq!(connection_after(long, false).await, third);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn whoever_may_only_read_can_read() {
    let database = Postgres::shared().database();
    open(&database.url(), rules()).await.expect("it opens");
    let role = format!("auditor_{}", database.name());
    let made = format!("CREATE ROLE {role} LOGIN; GRANT pg_read_all_data TO {role}");
    database.sql(&made).unwrap();
    let store = open(&database.url_as(&role), rules()).await;
    let store = store.expect("it opens");
    assert_eq!(store.cursor().await.unwrap(), 0);
    assert!(
        store
            .violations(&Filter::default())
            .await
            .unwrap()
            .is_empty()
    );
    let ttl = Duration::from_secs(1);
    let refused = store.lease(&NodeId::new("node1").unwrap(), ttl).await;
    assert!(
        matches!(refused, Err(AuditError::Refused(_))),
        "{refused:?}"
    );
}

/// A port where somebody takes connections and never says a word.
fn silent_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || std::io::copy(&mut &stream, &mut std::io::sink()));
        }
    });
    port
}

#[tokio::test]
async fn a_server_that_is_away_is_not_waited_for() {
    for port in [1, silent_port()] {
        let url = format!("postgresql://quorate:secret@127.0.0.1:{port}/audit");
        let store = PostgresAudit::new(&url, rules(), &Options::default()).unwrap();
        let begun = Instant::now();
        let mut tries = 0;
        while store.breaker() == BreakerState::Closed {
            let Err(error) = store.cursor().await else {
                panic!("it answered");
            };
            assert!(matches!(error, AuditError::Unavailable(_)), "{error}");
            assert!(!error.to_string().contains("secret"), "{error}");
            tries += 1;
        }
        assert_eq!(tries, 3);
        let each = Duration::from_secs(10);
        assert!(begun.elapsed() < 3 * each, "each is bounded");
        let holder = NodeId::new("node1").unwrap();
        // The breaker lets one try from time to time.
        let mut refused = 0;
        while refused < 100 {
            let leased = store.lease(&holder, Duration::from_secs(1)).await;
            let Err(AuditError::Unavailable(why)) = leased else {
                panic!("{leased:?}");
            };
            refused += usize::from(why.contains("will be retried shortly"));
        }
    }
}

#[tokio::test]
async fn settings_that_cannot_be_right_are_told_without_the_password() {
    let rules = rules();
    for url in [
        "not a url",
        "postgresql://quorate:secret@host:notaport/audit",
        "postgresql://quorate:secret@host/audit?sslmode=secret",
        "postgresql://quorate:secret@host/audit?ssl=secret",
        "postgresql://quorate:secret@host/audit?sslmode=verify-full",
        "postgresql://quorate:secret@host/audit?sslrootcert=secret.pem",
    ] {
        let error = PostgresAudit::new(url, Arc::clone(&rules), &Options::default());
        let error = error.err().expect(url);
        assert!(matches!(error, AuditError::Settings(_)), "{url}: {error}");
        assert!(!error.to_string().contains("sec"), "{url}: {error}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_server_that_can_only_be_read_is_named_and_left() {
    let servers = [(); 2].map(|()| Postgres::start(quorate_testkit::servers::Durability::Fast));
    // Both have a database of this name.
    let [first, second] = servers.each_ref().map(|server| server.database());
    assert_eq!(first.name(), second.name());
    let alone = open(&first.url(), rules()).await.expect("it opens");
    let [host, other] = [&first, &second].map(|at| format!("127.0.0.1:{}", at.port()));
    let both = first.url().replace(&host, &format!("{host},{other}"));
    let set = |value| {
        let sql = format!("ALTER SYSTEM SET default_transaction_read_only = {value}");
        first.sql(&sql).expect("a superuser may");
        first.sql("SELECT pg_reload_conf()").expect("it reloads");
    };
    set("on");
    // Sessions that are there, and new ones, hear of it at once or a little later.
    let begun = Instant::now();
    let why = loop {
        match alone.cursor().await {
            Err(error) => break error.to_string(),
            Ok(_) => assert!(begun.elapsed() < Duration::from_secs(60), "it never hears"),
        }
    };
    assert!(why.contains("the server is read-only"), "{why}");
    let store = open(&both, rules())
        .await
        .expect("the other one takes writes");
    assert_eq!(store.cursor().await.unwrap(), 0);
    // A handle that does not write may use a read-only server.
    let options = Options {
        writes: false,
        ..Options::default()
    };
    let reads = PostgresAudit::open(&first.url(), rules(), &options).await;
    assert_eq!(reads.expect("it opens").cursor().await.unwrap(), 0);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn sessions_that_were_mixed_up_say_who_does_that() {
    let database = Postgres::shared().database();
    let store = open(&database.url(), rules()).await.expect("it opens");
    // As PgBouncer does when it hands a session's statements to another one.
    let mixed = store.run(async |client| {
        let statement = client.prepare("SELECT 1").await.map_err(away)?;
        client.batch_execute("DEALLOCATE ALL").await.map_err(away)?;
        client.query(&statement, &[]).await.map_err(away).map(drop)
    });
    let Err(AuditError::Unavailable(why)) = mixed.await else {
        panic!("the statement was gone");
    };
    assert!(why.contains("PgBouncer"), "{why}");
    store.cursor().await.expect("a new session is in order");
}

/// A CA of that name, and a certificate of its for a server on this machine.
fn authority(name: &str) -> (rcgen::Certificate, rcgen::Certificate, rcgen::KeyPair) {
    let mut params = rcgen::CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let common_name = rcgen::DnType::CommonName;
    params.distinguished_name.push(common_name, name);
    let key = rcgen::KeyPair::generate().unwrap();
    let ca = params.self_signed(&key).unwrap();
    let issuer = rcgen::Issuer::new(params, key);
    let server_key = rcgen::KeyPair::generate().unwrap();
    let server = rcgen::CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    let server = server.signed_by(&server_key, &issuer).unwrap();
    (ca, server, server_key)
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn with_a_ca_only_its_servers_are_talked_to_and_by_tls_1_3() {
    let server = Postgres::start(quorate_testkit::servers::Durability::Fast);
    let database = server.database();
    let directory = tempfile::tempdir().unwrap();
    let (ca, certificate, key) = authority("right");
    let (other, ..) = authority("other");
    let options = |name: &str, ca: &rcgen::Certificate| {
        let path = directory.path().join(name);
        std::fs::write(&path, ca.pem()).unwrap();
        Options {
            ca_path: Some(path),
            ..Options::default()
        }
    };
    let right = options("right.pem", &ca);
    let refused = PostgresAudit::open(&database.url(), rules(), &right).await;
    refused.err().expect("the server speaks no TLS");

    server.use_tls(&certificate.pem(), &key.serialize_pem());
    let store = PostgresAudit::open(&database.url(), rules(), &right).await;
    let store = store.expect("it opens");
    let sql = "SELECT version FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let version = store.run(async |client| client.query_one(sql, &[]).await.map_err(away));
    let version: String = version.await.unwrap().get(0);
    assert_eq!(version, "TLSv1.3");
    let wrong = options("other.pem", &other);
    let refused = PostgresAudit::open(&database.url(), rules(), &wrong).await;
    refused.err().expect("another CA's");
    let by_name = database.url().replace("127.0.0.1", "localhost");
    let refused = PostgresAudit::open(&by_name, rules(), &right).await;
    let refused = refused.err().expect("another host's").to_string();
    assert!(refused.contains("sslmode=verify-ca"), "{refused}");
    let with_mode = |mode: &str| format!("{by_name}?sslmode={mode}");
    for (mode, options, is_accepted) in [
        ("verify-ca", &right, true),
        ("verify-ca", &wrong, false),
        ("require", &right, false),
        ("disable", &wrong, false),
    ] {
        let opened = PostgresAudit::open(&with_mode(mode), rules(), options).await;
        assert_eq!(opened.is_ok(), is_accepted, "{mode}");
    }
    for (mode, has_tls) in [
        ("require", true),
        ("prefer", true),
        ("allow", false),
        ("disable", false),
    ] {
        let store = open(&with_mode(mode), rules()).await.expect(mode);
        let session = store.run(async |client| client.query_one(sql, &[]).await.map_err(away));
        let version: Option<String> = session.await.unwrap().get(0);
        assert_eq!(version.is_some(), has_tls, "{mode}");
    }
    let nothing = Options {
        ca_path: Some(directory.path().join("nothing.pem")),
        ..Options::default()
    };
    let refused = PostgresAudit::open(&database.url(), rules(), &nothing).await;
    let refused = refused.err().expect("no file").to_string();
    assert!(refused.contains("nothing.pem"), "{refused}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_self_signed_certificate_is_accepted_if_it_is_the_ca_file() {
    let server = Postgres::start(quorate_testkit::servers::Durability::Fast);
    let database = server.database();
    let directory = tempfile::tempdir().unwrap();
    // As `openssl req -x509` makes it.
    let self_signed = || {
        let mut params = rcgen::CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let key = rcgen::KeyPair::generate().unwrap();
        (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
    };
    let (own, key) = self_signed();
    let (other, _) = self_signed();
    let required = format!("{}?sslmode=require", database.url());
    open(&required, rules())
        .await
        .err()
        .expect("the server speaks no TLS");
    server.use_tls(&own, &key);
    for (certificate, is_accepted) in [(own, true), (other, false)] {
        let path = directory.path().join("server.pem");
        std::fs::write(&path, certificate).unwrap();
        let options = Options {
            ca_path: Some(path),
            ..Options::default()
        };
        let opened = PostgresAudit::open(&database.url(), rules(), &options).await;
        assert_eq!(opened.is_ok(), is_accepted);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_host_that_does_not_answer_leaves_the_next_one_its_time() {
    let database = Postgres::shared().database();
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let host = format!("127.0.0.1:{}", database.port());
    let both = database
        .url()
        .replace(&host, &format!("{},{host}", frozen.local_addr().unwrap()));
    let url = format!("{both}?target_session_attrs=primary");
    let store = open(&url, rules()).await.expect("it opens");
    store.shared.link.close_idle();
    store.cursor().await.expect("it connects again");
    // The host that has worked is tried first.
    frozen.set_nonblocking(true).unwrap();
    assert_eq!(std::iter::from_fn(|| frozen.accept().ok()).count(), 1);
}
