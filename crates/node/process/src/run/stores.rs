//! Opens the store of the replicated log and the audit store that the configuration names.

use std::sync::Arc;

use quorate_audit::{AuditError, AuditStore, Lineage, PostgresAudit, SqliteAudit, postgres};
use quorate_log::etcd::{Dial, Options, Plain, User};
use quorate_log::{Embedded, Etcd, LogStore, StoreError, embedded};
use quorate_node_common::config::{Config, EtcdSection, StorageSection};
use quorate_node_driver::record::journal::SegmentReader;
use quorate_protocol::Rules;
use quorate_protocol::state::StoreKind;
use quorate_tls::{OutwardPaths, OutwardTls};
use tokio::runtime::Handle;
use tonic::transport::{Channel, Endpoint};

use crate::run::parts::StartError;

/// The log's store, the audit store, and the TLS certificates for etcd if there are any.
pub(crate) type Stores = (
    Arc<dyn LogStore>,
    Arc<dyn AuditStore>,
    Option<Arc<OutwardTls>>,
);

/// File systems that several machines may share, by their numbers in statfs(2): NFS, SMB
/// (three of them), 9P, AFS, Ceph, Lustre.
const NETWORKS: [i128; 8] = [
    0x6969,
    0x517b,
    0xff53_4d42,
    0xfe53_4d42,
    0x0102_1997,
    0x5346_414f,
    0x00c3_6400,
    0x0bd0_0bd0,
];

/// Creates the directory that the nodes of one machine share, and checks that it is
/// suitable.
///
/// # Errors
/// [`StartError`], which says what to set instead.
pub(crate) fn prepare_shared_dir(storage: &StorageSection) -> Result<(), StartError> {
    let shared = &storage.embedded_dir;
    create_local_dir(shared)?;
    let state = shared.join(quorate_files::BOARD);
    if storage.coordinator == StoreKind::Embedded && state.exists() {
        let opened = std::fs::OpenOptions::new().append(true).open(&state);
        opened.map_err(|e| StartError::ReadOnly {
            path: state,
            reason: e.to_string(),
        })?;
    }
    Ok(())
}

/// Creates a directory, and refuses one on which SQLite's locks cannot be relied on.
pub(crate) fn create_local_dir(dir: &std::path::Path) -> Result<(), StartError> {
    std::fs::create_dir_all(dir).map_err(|e| StartError::Directory {
        path: dir.to_owned(),
        reason: e.to_string(),
    })?;
    // Only Linux gives its file systems these numbers.
    match cfg!(target_os = "linux") && rustix::fs::statfs(dir).is_ok_and(|it| is_network(it.f_type))
    {
        true => Err(StartError::NetworkFileSystem(dir.to_owned())),
        false => Ok(()),
    }
}

fn is_network(system: impl Into<i128>) -> bool {
    // The number has 32 bits, but its type differs between systems and C libraries.
    NETWORKS.contains(&(system.into() & 0xffff_ffff))
}

/// What the stores are opened for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To read and write them.
    Follow,
    /// To read them only.
    Look,
}

/// Opens the log's store and the audit store. `genesis` is the rules that the log starts
/// from. This blocks, and for etcd it must be called within a tokio runtime.
pub(crate) fn open_stores(
    config: &Config,
    genesis: &Arc<Rules>,
    lineage: Lineage,
    purpose: Purpose,
) -> Result<Stores, StartError> {
    let writes = purpose == Purpose::Follow;
    let audit = open_audit(&config.storage, lineage, writes)?;
    let outward = outward(&config.storage)?;
    let log = match config.storage.coordinator {
        StoreKind::Pbft => Arc::new(SegmentReader::in_dir(&config.node.data_dir)),
        _ => open_log(&config.storage, genesis, purpose, outward.clone())?,
    };
    Ok((log, audit, outward))
}

/// Opens etcd or the shared file although the configuration names another store. Blocks.
pub(crate) fn open_for_move(
    mut storage: StorageSection,
    kind: StoreKind,
    genesis: &Arc<Rules>,
) -> Result<Arc<dyn LogStore>, StartError> {
    storage.coordinator = kind;
    if kind == StoreKind::Embedded {
        prepare_shared_dir(&storage)?;
    }
    open_log(&storage, genesis, Purpose::Follow, outward(&storage)?)
}

fn open_log(
    storage: &StorageSection,
    genesis: &Arc<Rules>,
    purpose: Purpose,
    outward: Option<Arc<OutwardTls>>,
) -> Result<Arc<dyn LogStore>, StartError> {
    let only_looks = purpose == Purpose::Look;
    if storage.coordinator == StoreKind::Embedded {
        let path = storage.embedded_dir.join(quorate_files::BOARD);
        let options = embedded::Options {
            only_looks,
            ..embedded::Options::default()
        };
        return Ok(Arc::new(Embedded::open(
            path,
            &genesis.cluster_id(),
            options,
        )?));
    }
    let section = storage.etcd.clone().map_err(StoreError::Unavailable)?;
    let dial: Arc<dyn Dial> = match outward {
        Some(tls) => Arc::new(Secured(tls)),
        None => Arc::new(Plain),
    };
    let runtime =
        Handle::try_current().map_err(|error| StoreError::Unavailable(error.to_string()))?;
    let mut options = options(&section, genesis);
    options.only_looks = only_looks;
    Ok(Arc::new(
        runtime.block_on(Etcd::open(options, genesis, dial))?,
    ))
}

/// Opens the audit store that the configuration names, without connecting to PostgreSQL
/// yet. A read-only server is sufficient unless `writes` is set.
///
/// # Errors
/// [`AuditError`].
pub fn open_audit(
    storage: &StorageSection,
    lineage: Lineage,
    writes: bool,
) -> Result<Arc<dyn AuditStore>, AuditError> {
    Ok(match &storage.postgres_url {
        Some(url) => {
            let options = postgres::Options {
                ca_path: storage.postgres_ca_path.clone(),
                writes,
                ..postgres::Options::default()
            };
            Arc::new(PostgresAudit::new(url.expose(), lineage, &options)?)
        }
        None => {
            let path = storage.embedded_dir.join(quorate_files::AUDIT);
            Arc::new(SqliteAudit::open(path, lineage)?)
        }
    })
}

fn options(section: &EtcdSection, genesis: &Rules) -> Options {
    let mut options = Options::new(section.endpoints.clone(), genesis.cluster_name());
    if let Some(prefix) = &section.prefix {
        options.prefix = format!("{}/", prefix.trim_end_matches('/'));
    }
    options.user = section.user.as_ref().map(|(name, password)| User {
        name: name.clone(),
        password: password.expose().to_owned(),
    });
    options
}

pub(crate) fn outward(storage: &StorageSection) -> Result<Option<Arc<OutwardTls>>, StartError> {
    let (StoreKind::Etcd, Ok(section)) = (storage.coordinator, &storage.etcd) else {
        return Ok(None);
    };
    let Some(ca_cert) = section.ca_path.clone() else {
        return Ok(None);
    };
    let own = section.own.clone();
    Ok(Some(OutwardTls::load(OutwardPaths { ca_cert, own })?))
}

/// Connections by TLS, and no others.
struct Secured(Arc<OutwardTls>);

impl Dial for Secured {
    fn channel(&self, endpoint: Endpoint, tls: bool) -> Result<Channel, StoreError> {
        if !tls {
            let why = "TLS certificates for etcd are configured, so its endpoints must begin \
                 with https://";
            return Err(StoreError::Unavailable(why.to_owned()));
        }
        let opened = self.0.channel(endpoint);
        opened.map_err(|error| StoreError::Unavailable(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nfs_and_smb_are_networks_and_local_disks_are_not() {
        assert!(is_network(0x6969) && is_network(0xff53_4d42_u32.cast_signed()));
        // ext4, tmpfs, overlayfs.
        assert!(
            ![0xef53, 0x0102_1994, 0x794c_7630]
                .into_iter()
                .any(is_network)
        );
    }
}
