//! Loads a node's TLS certificates from files, checks them as its peers will, and reloads them
//! while the node runs.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use quorate_crypto::pem;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::TLS13;
use rustls::{CertificateError, ServerConfig};

use crate::error::TlsError;
use crate::identity::{self, Identity, Role, Serial, millis};
use crate::own::{ClientTls, H2, OwnCertificate, OwnLeaf, client_side};
use crate::pki::authority::{AuthorityKind, AuthorityName};
use crate::refused::words_of;
use crate::revocations::{LostRevocation, LostRevocations, Memory};
use crate::stamps::{Stamps, stamps};
use crate::trust::{ambiguous, chain_verifier, issued_by, provider, read_crls, stray};
use crate::verifier::PeerVerifier;

/// The files of a node's certificates; the `[mtls]` section of its configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsPaths {
    /// The cluster CA's certificate, or several while it is being replaced.
    pub ca_cert: PathBuf,
    /// The certificate of the trustee's own CA. Without it, no client or operator is accepted.
    pub clients_ca: Option<PathBuf>,
    /// The node's certificate.
    pub node_cert: PathBuf,
    /// Its key.
    pub node_key: PathBuf,
    /// A file with one or more revocation lists from these CAs. A CA without a list has revoked
    /// nothing new. An expired list causes all certificates of its CA to be refused.
    pub crl: Option<PathBuf>,
}

impl TlsPaths {
    /// Describes each revocation list that lies beside a CA's certificate, where
    /// `quorate certs revoke` writes it, and that revokes a certificate which `crl` does not.
    ///
    /// Such a list is reported and not applied, because a forgotten list that has expired would
    /// refuse every certificate of its CA.
    pub fn ignored_revocations(&self) -> Vec<String> {
        let revoked = |path: &std::path::Path| {
            let lists = crate::pki::show_crls(path).unwrap_or_default();
            let serials = lists.into_iter().flat_map(|list| list.revoked);
            serials.map(|(serial, _)| serial).collect::<Vec<_>>()
        };
        let authorities = [Some(&self.ca_cert), self.clients_ca.as_ref()];
        let lists = authorities
            .into_iter()
            .flatten()
            .map(|ca| ca.with_extension("crl"));
        let describe = |list: PathBuf| {
            let applied = self.crl.as_deref().map(revoked).unwrap_or_default();
            let serial = revoked(&list)
                .into_iter()
                .find(|it| !applied.contains(it))?;
            let advice = match &self.crl {
                None => "Set mtls.crl_path to that file and restart the node".to_owned(),
                Some(crl) => format!(
                    "Put that list into {} (mtls.crl_path), in place of the same CA's older list",
                    crl.display()
                ),
            };
            let list = list.display();
            Some(format!(
                "{list} revokes the TLS certificate {serial}, but this node still accepts it. {advice}"
            ))
        };
        let others = lists.filter(|list| Some(list) != self.crl.as_ref() && list.exists());
        others.filter_map(describe).collect()
    }

    fn files(&self) -> [Option<&PathBuf>; 5] {
        [
            Some(&self.ca_cert),
            self.clients_ca.as_ref(),
            Some(&self.node_cert),
            Some(&self.node_key),
            self.crl.as_ref(),
        ]
    }
}

/// A node's own certificate and the CAs that it trusts. Each new connection uses the latest loaded
/// version.
pub struct TlsMaterial {
    paths: TlsPaths,
    current: ArcSwap<Current>,
    client: Arc<ClientTls>,
    /// The files as they were when they were last read, whether they were good or not.
    read: Mutex<Stamps>,
    memory: Mutex<Memory>,
}

/// One consistent set.
pub(crate) struct Current {
    pub(crate) server: Arc<ServerConfig>,
    pub(crate) verifier: Arc<PeerVerifier>,
    pub(crate) own: OwnCertificate,
    /// Our own certificate is revoked: nobody may rely on what is said with it.
    own_revoked: bool,
    pub(crate) expiries: Expiries,
    client_authorities: ClientAuthorities,
    revocation_file: Option<Arc<[u8]>>,
    lost: LostRevocations,
    /// Why the node could not store the revocations that it has seen.
    not_remembered: Option<String>,
}

/// The CAs of a trustee's own clients.
#[derive(Clone, Debug, Default)]
pub struct ClientAuthorities {
    /// The public key of each CA (DER).
    pub keys: Vec<Vec<u8>>,
    /// What they have revoked, and when, in milliseconds since the Unix epoch.
    pub revoked: Vec<(Serial, u64)>,
}

impl ClientAuthorities {
    fn of(
        cas: &[CertificateDer<'_>],
        crls: &[CertificateRevocationListDer<'static>],
        lost: &LostRevocations,
    ) -> Self {
        let key =
            |ca: &CertificateDer<'_>| Some(identity::parse(ca).ok()?.public_key().raw.to_vec());
        let lost = lost.0.iter();
        let mut revoked = Vec::from_iter(lost.map(|lost| (lost.serial.clone(), lost.since_ms)));
        for (_, list) in issued_by(crls, cas)
            .iter()
            .flat_map(|it| x509_parser::parse_x509_crl(it))
        {
            revoked.extend(crate::pki::crl::revoked(&list));
        }
        Self {
            keys: cas.iter().filter_map(key).collect(),
            revoked,
        }
    }
}

/// When the loaded certificates expire, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiries {
    /// The node's own certificate.
    pub own_ms: u64,
    /// The last of the cluster CA's certificates: while one is being replaced by
    /// another, the new one counts.
    pub cluster_ca_ms: Option<u64>,
    /// The same for the trustee's own CA.
    pub clients_ca_ms: Option<u64>,
    /// The first of the revocation lists; none without a list, or when none names a
    /// time.
    pub crl_ms: Option<u64>,
}

impl TlsMaterial {
    /// Loads a node's certificates and checks them: they belong together, name a node,
    /// chain to the cluster CA, and are valid now.
    ///
    /// # Errors
    /// [`TlsError`], naming the file.
    pub fn load(paths: TlsPaths) -> Result<Arc<Self>, TlsError> {
        Self::load_with(paths, Memory::default())
    }

    /// Like [`Self::load`], but keeps the revocations that it sees in the file `memory`, so that
    /// they also outlast a restart with other lists.
    ///
    /// # Errors
    /// [`TlsError`], naming the file.
    pub fn load_remembering(paths: TlsPaths, memory: PathBuf) -> Result<Arc<Self>, TlsError> {
        Self::load_with(paths, Memory::read(memory)?)
    }

    /// Checks what [`Self::load_remembering`] would check, and writes nothing.
    ///
    /// # Errors
    /// [`TlsError`], naming the file.
    pub fn check(paths: TlsPaths, memory: PathBuf) -> Result<Arc<Self>, TlsError> {
        Self::load_with(paths, Memory::read(memory)?.without_file())
    }

    fn load_with(paths: TlsPaths, mut memory: Memory) -> Result<Arc<Self>, TlsError> {
        let read = stamps(paths.files());
        let (current, client) = load(&paths, &mut memory)?;
        if current.own_revoked {
            return Err(TlsError::OwnRevoked(paths.node_cert));
        }
        Ok(Arc::new(Self {
            paths,
            current: ArcSwap::from_pointee(current),
            client: Arc::new(client),
            read: Mutex::new(read),
            memory: Mutex::new(memory),
        }))
    }

    /// See [`TlsPaths::ignored_revocations`].
    pub fn ignored_revocations(&self) -> Vec<String> {
        self.paths.ignored_revocations()
    }

    /// The certificates that this node keeps refusing, although its lists no longer revoke them.
    pub fn lost_revocations(&self) -> Vec<LostRevocation> {
        self.current.load().lost.0.clone()
    }

    /// Why this node could not store the revocations that it has seen, if that is so.
    pub fn revocations_not_stored(&self) -> Option<String> {
        self.current.load().not_remembered.clone()
    }

    /// Whether a file of revocation lists is configured.
    pub fn has_revocation_list(&self) -> bool {
        self.paths.crl.is_some()
    }

    /// The contents of the file whose revocation lists are in force.
    pub fn revocation_file(&self) -> Option<Arc<[u8]>> {
        self.current.load().revocation_file.clone()
    }

    /// Returns whether any file has changed since the files were last read.
    pub fn has_changed(&self) -> bool {
        let read = self.read.lock();
        *read != stamps(self.paths.files())
    }

    /// Loads the same files again. Existing connections stay open. Call
    /// [`Registry::recheck`](crate::Registry::recheck) to close those that would now be refused.
    ///
    /// # Errors
    /// After a [`TlsError`], the previous certificates stay in use. The exception is
    /// [`TlsError::OwnRevoked`]: the new files take effect, and every connection is refused until a
    /// reload finds a certificate that is not revoked.
    pub fn reload(&self) -> Result<(), TlsError> {
        // Held to the end: of two reloads at once, the one that read last must win.
        let mut read = self.read.lock();
        // Take the stamps before reading, so that a change during the read is noticed later.
        *read = stamps(self.paths.files());
        let (current, client) = load(&self.paths, &mut self.memory.lock())?;
        let running = self.own().identity;
        if current.own.identity != running {
            return Err(TlsError::OtherIdentity {
                found: Box::new(current.own.identity),
                expected: Box::new(running),
            });
        }
        let revoked = current.own_revoked;
        self.client.replace(client);
        self.current.store(Arc::new(current));
        match revoked {
            true => Err(TlsError::OwnRevoked(self.paths.node_cert.clone())),
            false => Ok(()),
        }
    }

    /// Whether the certificate in use is on its CA's list, as far as this node knows.
    pub fn own_revoked(&self) -> bool {
        self.current.load().own_revoked
    }

    /// What the node's own certificate says.
    pub fn own(&self) -> OwnCertificate {
        self.current.load().own.clone()
    }

    /// The CAs that certify this trustee's clients now.
    pub fn client_authorities(&self) -> ClientAuthorities {
        self.current.load().client_authorities.clone()
    }

    /// Returns when the loaded certificates expire.
    pub fn expiries(&self) -> Expiries {
        self.current.load().expiries
    }

    /// Returns the TLS configuration for outgoing connections, which follows every reload.
    pub fn client(&self) -> Arc<ClientTls> {
        Arc::clone(&self.client)
    }

    pub(crate) fn current(&self) -> Arc<Current> {
        self.current.load_full()
    }
}

impl std::fmt::Debug for TlsMaterial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsMaterial")
            .field("paths", &self.paths)
            .field("own", &self.own())
            .finish_non_exhaustive()
    }
}

fn load(paths: &TlsPaths, memory: &mut Memory) -> Result<(Current, ClientTls), TlsError> {
    let cluster_cas = pem::certificates(&paths.ca_cert)?;
    let clients_cas = match &paths.clients_ca {
        Some(path) => pem::certificates(path)?,
        None => Vec::new(),
    };
    // This is read first, so that it is never newer than the lists. `read_crls` reports any error.
    let regular_file = paths.crl.as_ref().filter(|path| path.is_file());
    let revocation_file = regular_file.and_then(|path| std::fs::read(path).ok());
    let crls = read_crls(paths.crl.as_deref())?;
    let leaf = OwnLeaf::read(&paths.node_cert, &paths.node_key)?;
    let me = &leaf.own.identity;
    if me.role != Role::Node {
        return Err(TlsError::NotNode {
            path: paths.node_cert.clone(),
            identity: me.clone(),
        });
    }
    check_authorities(paths, me, &cluster_cas, &clients_cas)?;
    if let Some(name) = ambiguous(&crls, &cluster_cas).or_else(|| ambiguous(&crls, &clients_cas)) {
        return Err(TlsError::SameName(name));
    }
    if let (Some(path), Some(issuer)) = (&paths.crl, stray(&crls, &[&cluster_cas, &clients_cas])) {
        let path = path.clone();
        return Err(TlsError::StrayCrl { path, issuer });
    }

    let all_cas = [cluster_cas.as_slice(), &clients_cas].concat();
    memory.learn(&all_cas, &crls);
    memory.store();
    let lost = memory.lost(&all_cas, &crls);

    let nodes = chain_verifier(&cluster_cas, &crls)?;
    let refused = |e: rustls::Error| TlsError::OwnCertificate {
        path: paths.node_cert.clone(),
        reason: words_of(&e),
    };
    let (end_entity, intermediates) = leaf.parts();
    let own_revoked = match nodes.verify_client_cert(end_entity, intermediates, UnixTime::now()) {
        Ok(_) => lost.refuse(end_entity, intermediates),
        Err(rustls::Error::InvalidCertificate(CertificateError::Revoked)) => true,
        Err(error) => return Err(refused(error)),
    };
    let clients = match clients_cas.as_slice() {
        [] => None,
        cas => Some(chain_verifier(cas, &crls)?),
    };
    let verifier = Arc::new(PeerVerifier::new(
        me,
        own_revoked,
        nodes,
        clients,
        lost.clone(),
    ));
    let client = client_side(&cluster_cas, &crls, lost.clone(), &leaf, own_revoked)?;

    let mut server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::clone(&verifier) as Arc<dyn ClientCertVerifier>)
        .with_single_cert(leaf.chain, leaf.key)?;
    server.alpn_protocols = vec![H2.to_vec()];
    // Disable session resumption, so that a revoked certificate cannot resume an earlier session.
    server.send_tls13_tickets = 0;
    server.session_storage = Arc::new(NoServerSessionStorage {});
    let expiries = Expiries {
        own_ms: leaf.own.not_after_ms,
        cluster_ca_ms: last_end(&cluster_cas),
        clients_ca_ms: last_end(&clients_cas),
        crl_ms: first_update(&crls),
    };
    let current = Current {
        server: Arc::new(server),
        verifier,
        own: leaf.own,
        own_revoked,
        expiries,
        client_authorities: ClientAuthorities::of(
            &clients_cas,
            &crls,
            &memory.lost(&clients_cas, &crls),
        ),
        revocation_file: revocation_file.map(Arc::from),
        lost,
        not_remembered: memory.failure(),
    };
    Ok((current, client))
}

/// The end of the last of them: milliseconds since the Unix epoch.
pub(crate) fn last_end(cas: &[CertificateDer<'_>]) -> Option<u64> {
    let end = |ca: &CertificateDer<'_>| {
        let ca = identity::parse(ca).ok()?;
        Some(millis(ca.validity().not_after.timestamp()))
    };
    cas.iter().filter_map(end).max()
}

fn first_update(crls: &[CertificateRevocationListDer<'_>]) -> Option<u64> {
    let next = |list: &CertificateRevocationListDer<'_>| {
        let (_, list) = x509_parser::parse_x509_crl(list).ok()?;
        list.next_update().map(|time| millis(time.timestamp()))
    };
    crls.iter().filter_map(next).min()
}

/// Rejects a CA that is configured for the wrong purpose, before it can admit the wrong callers.
fn check_authorities(
    paths: &TlsPaths,
    me: &Identity,
    cluster_cas: &[CertificateDer<'_>],
    clients_cas: &[CertificateDer<'_>],
) -> Result<(), TlsError> {
    let wrong = |path: &Path, wanted: String| TlsError::Authority {
        path: path.to_owned(),
        wanted,
    };
    let misplaced = |ca: &CertificateDer<'_>, kind: AuthorityKind| {
        // A CA that was not made by us carries no name of ours to compare.
        AuthorityName::of_certificate(ca)
            .is_some_and(|name| name.cluster != me.cluster || name.kind != kind)
    };
    if cluster_cas
        .iter()
        .any(|ca| misplaced(ca, AuthorityKind::Cluster))
    {
        let wanted = format!("the cluster CA of {}", me.cluster);
        return Err(wrong(&paths.ca_cert, wanted));
    }
    let Some(path) = &paths.clients_ca else {
        return Ok(());
    };
    let of_me = AuthorityKind::Clients(me.node_id.clone());
    if clients_cas.iter().any(|ca| misplaced(ca, of_me.clone())) {
        return Err(wrong(path, format!("the clients' CA of {}", me.node_id)));
    }
    let key = |ca: &CertificateDer<'_>| {
        identity::parse(ca).map(|c| c.public_key().subject_public_key.data.to_vec())
    };
    let cluster_keys: Vec<_> = cluster_cas.iter().filter_map(|ca| key(ca).ok()).collect();
    let shared = |ca: &CertificateDer<'_>| key(ca).is_ok_and(|k| cluster_keys.contains(&k));
    if clients_cas.iter().any(shared) {
        let wanted = "a separate CA that belongs to the trustee, not the cluster CA: otherwise \
                      the cluster CA could issue certificates that vote for this trustee";
        return Err(wrong(path, wanted.into()));
    }
    Ok(())
}
