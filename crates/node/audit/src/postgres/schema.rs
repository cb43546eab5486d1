//! Defines the PostgreSQL tables as versioned migrations, and the privileges of a node's role.

use tokio_postgres::Transaction;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::ToSql;

use super::away;
use crate::error::AuditError;
use crate::lineage::Lineage;
use crate::mark;
use crate::seal::Head;

/// One script per version; what was released is never edited, only added to.
const MIGRATIONS: &[&str] = &[
    include_str!("V1.sql"),
    include_str!("V2.sql"),
    include_str!("V3.sql"),
];

/// The version that keeps earlier software out. It has the same tables as the version before it, and
/// only [`exclude_older`] sets it, because earlier nodes share the store during an upgrade.
const EXCLUSIVE: u32 = MIGRATIONS.len() as u32 + 1;

/// "Quorate" in bytes: an advisory lock of this number is held while the tables are
/// made, so that of many processes that start at once one makes them.
const LOCK: i64 = 0x0051_756f_7261_7465;

/// The privileges of a node's role. The role cannot create tables, and cannot change or delete a
/// violation, an accusation or a signed variant.
const GRANTS: &[(&str, &str)] = &[
    ("audit_schema", "SELECT, UPDATE"),
    ("audit_cursor", "SELECT, INSERT, UPDATE"),
    ("projector_lease", "SELECT, INSERT, UPDATE"),
    ("blockchain_submissions", "SELECT, INSERT, UPDATE, DELETE"),
    ("blockchain_submissions_archive", "SELECT, INSERT, DELETE"),
    ("submission_variants", "SELECT, INSERT"),
    ("submission_keys", "SELECT, INSERT, UPDATE, DELETE"),
    ("byzantine_violations", "SELECT, INSERT"),
    ("vote_history", "SELECT, INSERT, UPDATE, DELETE"),
    ("vote_history_archive", "SELECT, INSERT"),
    ("node_reputation", "SELECT, INSERT, UPDATE"),
    ("reputation_scores", "SELECT"),
    ("accusations", "SELECT, INSERT"),
    ("bans", "SELECT, INSERT"),
    ("decisions", "SELECT, INSERT, UPDATE, DELETE"),
    ("projected_entries", "SELECT, INSERT, DELETE"),
    ("lost_pasts", "SELECT, INSERT"),
    ("lost_rows", "SELECT, INSERT"),
    ("chain_transactions", "SELECT, INSERT, UPDATE"),
    ("vote_requests", "SELECT, INSERT"),
    ("policy_results", "SELECT, INSERT"),
    ("passkey_approvals", "SELECT, INSERT"),
    ("payee_steps", "SELECT, INSERT"),
    ("request_outcomes", "SELECT, INSERT, UPDATE, DELETE"),
    ("request_outcomes_cursor", "SELECT, INSERT, UPDATE"),
    ("payment_prospects", "SELECT, INSERT, UPDATE, DELETE"),
    ("payment_prospects_cursor", "SELECT, INSERT, UPDATE"),
    ("ending_statements", "SELECT, INSERT, DELETE"),
    ("payment_outcomes", "SELECT"),
];

/// Brings the tables to the newest version, all or nothing, and gives that version.
pub(super) async fn migrate(all: &Transaction<'_>) -> Result<u32, AuditError> {
    let version = match apply(all, MIGRATIONS).await {
        Err(AuditError::NewerSchema {
            found: EXCLUSIVE, ..
        }) => EXCLUSIVE,
        other => other?,
    };
    let tables: Vec<_> = GRANTS.iter().map(|(table, _)| *table).collect();
    let sql = include_str!("statistics.sql").replace("{tables}", &tables.join(","));
    all.batch_execute(&sql).await.map_err(away)?;
    Ok(version)
}

pub(super) async fn exclude_older(
    client: &mut deadpool_postgres::Client,
) -> Result<(), AuditError> {
    let all = client.transaction().await.map_err(away)?;
    if version(&all).await? < EXCLUSIVE {
        let sql = "UPDATE audit_schema SET version = $1 WHERE version < $1";
        all.execute(sql, &[&EXCLUSIVE.cast_signed()])
            .await
            .map_err(away)?;
    }
    all.commit().await.map_err(away)
}

async fn apply(all: &Transaction<'_>, migrations: &[&str]) -> Result<u32, AuditError> {
    let known = migrations.len() as u32;
    let mut found = version(all).await?;
    if found < known {
        all.execute("SELECT pg_advisory_xact_lock($1)", &[&LOCK])
            .await
            .map_err(away)?;
        // Somebody else may have been faster.
        found = version(all).await?;
    }
    if found > known {
        return Err(AuditError::NewerSchema { found, known });
    }
    if found == known {
        return Ok(known);
    }
    let refused = |error: tokio_postgres::Error| match error.code() {
        Some(&SqlState::INSUFFICIENT_PRIVILEGE) => AuditError::OldSchema { found, known },
        _ => away(error),
    };
    if found == 0 {
        let sql = "CREATE TABLE audit_schema (
                       only_row INTEGER PRIMARY KEY CHECK (only_row = 1),
                       version INTEGER NOT NULL);
                   INSERT INTO audit_schema VALUES (1, 0)";
        all.batch_execute(sql).await.map_err(refused)?;
    }
    for script in migrations.iter().skip(found as usize) {
        all.batch_execute(script).await.map_err(refused)?;
    }
    let version = known.cast_signed();
    all.execute("UPDATE audit_schema SET version = $1", &[&version])
        .await
        .map_err(refused)?;
    add_unversioned(all).await?;
    grant_again(all).await?;
    // Manual: The audit tables were migrated to a new schema version.
    tracing::info!(from = found, to = known, "audit.schema_migrated");
    Ok(known)
}

/// Creates the tables that have no schema version, where they are missing.
async fn add_unversioned(all: &Transaction<'_>) -> Result<(), AuditError> {
    all.execute("SELECT pg_advisory_xact_lock($1)", &[&LOCK])
        .await
        .map_err(away)?;
    all.batch_execute(include_str!("../unversioned.sql"))
        .await
        .map_err(away)
}

/// Makes sure that one of those tables exists. Only the owner of the other tables may add it.
pub(super) async fn need_unversioned(all: &Transaction<'_>, table: &str) -> Result<(), AuditError> {
    let sql = "SELECT EXISTS (SELECT 1 FROM pg_catalog.pg_class
                   WHERE relname = $1 AND pg_table_is_visible(oid)),
                   pg_has_role(relowner, 'USAGE')
               FROM pg_catalog.pg_class WHERE relname = 'audit_schema' AND pg_table_is_visible(oid)";
    let row = all.query_one(sql, &[&table]).await.map_err(away)?;
    let (is_there, is_owner): (bool, bool) = (row.get(0), row.get(1));
    if is_there {
        return Ok(());
    }
    if !is_owner {
        return Err(AuditError::Refused(format!(
            "the table {table} is missing, and this role does not own the audit tables. Run \
             `quorate audit migrate` as their owner. Older nodes keep working"
        )));
    }
    add_unversioned(all).await?;
    grant_again(all).await
}

async fn version(all: &Transaction<'_>) -> Result<u32, AuditError> {
    // Do not use to_regclass here. It caches from before the lock that the table does not exist.
    let sql = "SELECT EXISTS (SELECT 1 FROM pg_catalog.pg_class
                   WHERE relname = 'audit_schema' AND pg_table_is_visible(oid))";
    let there: bool = all.query_one(sql, &[]).await.map_err(away)?.get(0);
    if !there {
        return Ok(0);
    }
    let sql = "SELECT version FROM audit_schema";
    let row = all.query_opt(sql, &[]).await.map_err(away)?;
    Ok(row.map_or(0, |row| row.get::<_, i32>(0).cast_unsigned()))
}

/// Lets a role do what a node does, and no more.
pub(super) async fn grant(all: &Transaction<'_>, role: &str) -> Result<(), AuditError> {
    let quoted = quoted(role);
    for (table, _) in GRANTS {
        let sql = format!("REVOKE ALL ON {table} FROM {quoted}, PUBLIC");
        all.batch_execute(&sql).await.map_err(away)?;
    }
    allow(all, role).await
}

/// Grants a node's privileges to every role that may already insert violations. Only the owner can
/// access new tables, and the operator who migrates may not know the nodes' role.
pub(super) async fn grant_again(all: &Transaction<'_>) -> Result<(), AuditError> {
    let sql = "SELECT DISTINCT role.rolname::text AS role
               FROM pg_catalog.pg_class AS it
                   CROSS JOIN LATERAL pg_catalog.aclexplode(it.relacl) AS may
                   JOIN pg_catalog.pg_roles AS role ON role.oid = may.grantee
               WHERE it.relname = 'byzantine_violations' AND pg_table_is_visible(it.oid)
                   AND may.privilege_type = 'INSERT' AND may.grantee <> it.relowner";
    for row in all.query(sql, &[]).await.map_err(away)? {
        allow(all, row.get("role")).await?;
    }
    Ok(())
}

async fn allow(all: &Transaction<'_>, role: &str) -> Result<(), AuditError> {
    let role = quoted(role);
    for (table, rights) in GRANTS {
        let sql = format!("GRANT {rights} ON {table} TO {role}");
        all.batch_execute(&sql).await.map_err(away)?;
    }
    // To say when a ban was lifted.
    let sql = format!("GRANT UPDATE (lifted_at) ON bans TO {role}");
    all.batch_execute(&sql).await.map_err(away)
}

fn quoted(role: &str) -> String {
    format!("\"{}\"", role.replace('"', "\"\""))
}

/// Binds the store to the cluster and creates a row for every member. Only missing rows are
/// written, so a read-only role can open a store that is already in use.
pub(super) async fn enrol(all: &Transaction<'_>, lineage: &Lineage) -> Result<(), AuditError> {
    let own = lineage.cluster_id();
    let cluster = "SELECT cluster_id FROM audit_cursor";
    let mut row = all.query_opt(cluster, &[]).await.map_err(away)?;
    if row.is_none() {
        let before = Head::before_all(own).hash;
        let sql = "INSERT INTO audit_cursor (only_row, revision, cluster_id, violations,
                       violations_hash, digest)
                   VALUES (1, 0, $1, 0, $2, $3) ON CONFLICT DO NOTHING";
        let digest = mark::first(own);
        let params: [&(dyn ToSql + Sync); 3] = [&&own.0[..], &&before[..], &&digest[..]];
        all.execute(sql, &params).await.map_err(away)?;
        row = all.query_opt(cluster, &[]).await.map_err(away)?;
    }
    let found: &[u8] = row.as_ref().map_or(&[], |row| row.get(0));
    if found != own.as_bytes() {
        let found = hex::encode(found);
        return Err(AuditError::OtherCluster { found, own });
    }
    let founders = lineage.founders();
    let (peers, nodes): (Vec<_>, Vec<_>) = founders
        .iter()
        .map(|member| (member.peer_id.0.to_vec(), member.node_id.as_str()))
        .unzip();
    let missing = "SELECT EXISTS (SELECT unnest($1::bytea[]) EXCEPT
                       SELECT peer_id FROM node_reputation)";
    let row = all.query_one(missing, &[&peers]).await.map_err(away)?;
    if row.get(0) {
        let sql = "INSERT INTO node_reputation (peer_id, node_id, reputation_score)
                   SELECT peer_id, node_id, 1 FROM unnest($1::bytea[], $2::text[])
                       AS member (peer_id, node_id)
                   ON CONFLICT (peer_id) DO NOTHING";
        all.execute(sql, &[&peers, &nodes]).await.map_err(away)?;
    }
    Ok(())
}
