//! Tests how sessions with a real PostgreSQL server are opened.

use std::net::TcpListener;
use std::time::Duration;

use quorate_audit::postgres::Options;
use quorate_audit::{AuditStore as _, PostgresAudit};
use quorate_protocol::NodeId;
use quorate_testkit::Cluster;
use quorate_testkit::servers::Postgres;

fn store(url: &str) -> PostgresAudit {
    PostgresAudit::new(url, Cluster::new(1, 1).rules().clone(), &Options::default()).unwrap()
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_silent_address_is_overtaken_and_the_server_probes_the_session() {
    let database = Postgres::shared().database();
    // A slow answer is kept, so the system's resolver never sees this name.
    let found = quorate_net::look_up_with("db.test", database.port(), |_| {
        std::thread::sleep(Duration::from_millis(1100));
        Ok([2, 1].map(|last| ([127, 0, 0, last], 0).into()).into())
    });
    let _frozen = TcpListener::bind(found.await.unwrap()[0]).unwrap();
    let url = database.url().replace("127.0.0.1", "db.test");
    let store = store(&format!("{url}?connect_timeout=600"));
    store.cursor().await.unwrap();

    let spy = "ALTER TABLE projector_lease ADD probes text DEFAULT
               current_setting('tcp_keepalives_idle') || ' ' || current_setting('tcp_user_timeout')";
    database.sql(spy).unwrap();
    let holder = NodeId::new("node1").unwrap();
    store.lease(&holder, Duration::from_secs(1)).await.unwrap();
    let probes = database.sql("SELECT probes FROM projector_lease").unwrap();
    assert_eq!(probes.trim(), "10 25000");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_server_without_a_free_connection_is_not_called_silent() {
    let database = Postgres::shared().database();
    let role = format!("{}_full", database.name());
    database
        .sql(&format!("CREATE ROLE {role} LOGIN CONNECTION LIMIT 0"))
        .unwrap();
    let store = store(&database.url_as(&role));
    // The circuit breaker refuses the later calls.
    for _ in 0..10 {
        let error = store.cursor().await.unwrap_err().to_string();
        assert!(error.contains("too many connections"), "{error}");
    }
}
