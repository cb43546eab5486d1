//! Tracks all live connections, so that a ban or a revocation can close them immediately.
//!
//! TLS alone is not enough, because it checks a certificate only when the connection starts.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorate_protocol::NodeId;
use rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::TlsStream;
use tokio_util::sync::CancellationToken;

use crate::identity::{self, Identity, IdentityError, Role, Serial, millis, serial};
use crate::material::TlsMaterial;
use crate::places::group;
use crate::refused::Refused;

/// The live connections of a node, incoming and outgoing. Clones share one list.
#[derive(Clone, Debug, Default)]
pub struct Registry(Arc<Mutex<Live>>);

#[derive(Debug, Default)]
struct Live {
    last_id: u64,
    connections: HashMap<u64, Entry>,
    /// The limits of incoming connections, once there has been one.
    share: Option<Share>,
}

/// All identities together have the spare connections of so many.
const IDENTITIES_WITH_SPARES: usize = 4;

impl Live {
    fn incoming(&self) -> impl Iterator<Item = &PeerInfo> {
        let all = self.connections.values().map(|entry| &entry.info);
        all.filter(|info| !info.outgoing)
    }

    fn spares(&self) -> impl Iterator<Item = &PeerInfo> {
        self.incoming()
            .filter(|info| info.is_spare() && !info.cancel.is_cancelled())
    }

    /// Whether a connection fits beside the ordinary ones.
    #[expect(clippy::result_large_err, reason = "once for a connection")]
    fn check_room(&self, new: &PeerInfo, share: &Share) -> Result<(), Refused> {
        let from = group(new.remote_addr.ip());
        let (mut same, mut people, mut neighbours) = (0, 0, 0);
        for info in self.incoming().filter(|info| !info.is_spare()) {
            same += usize::from(info.identity == new.identity);
            if info.identity.role != Role::Node {
                people += 1;
                neighbours += usize::from(group(info.remote_addr.ip()) == from);
            }
        }
        let is_person = new.identity.role != Role::Node;
        if same >= share.per_identity {
            let identity = new.identity.clone();
            let limit = share.per_identity;
            return Err(Refused::TooMany { identity, limit });
        }
        if is_person && neighbours >= share.people_per_address {
            let limit = share.people_per_address;
            return Err(Refused::TooManyFrom { addr: from, limit });
        }
        if is_person && people >= share.people {
            let limit = share.people;
            return Err(Refused::TooManyPeople { limit });
        }
        Ok(())
    }

    /// Closes the oldest spare connection at the limit, because programs could otherwise hold them all.
    fn make_room_for_spare(&self, identity: &Identity, share: &Share) {
        let mut spares = Vec::from_iter(self.spares().filter(|info| info.identity == *identity));
        if spares.len() < share.spares {
            spares = self.spares().collect();
            if spares.len() < IDENTITIES_WITH_SPARES * share.spares {
                return;
            }
        }
        if let Some(oldest) = spares.iter().min_by_key(|info| info.connection_id) {
            oldest.cancel.cancel();
        }
    }

    /// A client keeps its connection after a refusal, so a spare one must take a place that is free.
    fn promote_spare(&self) {
        if let Some(share) = &self.share
            && let Some(spare) = self
                .spares()
                .find(|spare| self.check_room(spare, share).is_ok())
        {
            spare.spare.store(false, Ordering::Relaxed);
        }
    }
}

#[derive(Clone, Debug)]
struct Entry {
    info: PeerInfo,
    chain: Arc<[CertificateDer<'static>]>,
}

impl Registry {
    /// An empty list.
    pub fn new() -> Self {
        Self::default()
    }

    /// Closes all incoming and outgoing connections of a node, and returns their number.
    pub fn cancel_node(&self, node_id: &NodeId) -> usize {
        self.cancel_where(|peer| {
            peer.identity.role == Role::Node && peer.identity.node_id == *node_id
        })
    }

    /// Closes all connections that match the predicate, and returns their number.
    pub fn cancel_where(&self, fits: impl Fn(&PeerInfo) -> bool) -> usize {
        cancel(self.entries().filter(|entry| fits(&entry.info)))
    }

    /// Closes all connections whose certificate would now be refused, and returns their number. A
    /// certificate may have been revoked, have expired, or come from a CA that is no longer
    /// trusted. Call this after a [`reload`](TlsMaterial::reload), and periodically. It costs about
    /// 0.1 ms per connection.
    pub fn recheck(&self, material: &TlsMaterial) -> usize {
        let current = material.current();
        let now = UnixTime::now();
        cancel(self.entries().filter(|entry| {
            let Some((leaf, intermediates)) = entry.chain.split_first() else {
                return true;
            };
            current.verifier.check(leaf, intermediates, now).is_err()
        }))
    }

    /// The connections of this moment.
    pub fn connections(&self) -> Vec<PeerInfo> {
        let live = self.0.lock();
        live.connections.values().map(|e| e.info.clone()).collect()
    }

    /// The clients and operators that hold at least `limit` incoming connections, in order.
    pub fn people_with(&self, limit: usize) -> Vec<String> {
        let live = self.0.lock();
        let mut counts: HashMap<&Identity, usize> = HashMap::new();
        for Entry { info, .. } in live.connections.values() {
            if !info.outgoing && info.identity.role != Role::Node {
                *counts.entry(&info.identity).or_default() += 1;
            }
        }
        counts.retain(|_, count| *count >= limit);
        let mut names = Vec::from_iter(counts.keys().map(ToString::to_string));
        names.sort();
        names
    }

    /// How many connections there are.
    pub fn len(&self) -> usize {
        self.0.lock().connections.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A copy, so that nothing is judged or woken under the lock.
    fn entries(&self) -> impl Iterator<Item = Entry> {
        let entries: Vec<Entry> = self.0.lock().connections.values().cloned().collect();
        entries.into_iter()
    }

    /// Enters a connection whose handshake is done.
    pub(crate) fn register(&self, new: NewConnection) -> Registration {
        self.enter(&mut self.0.lock(), new)
    }

    /// The same within the limits. Beyond them, a client or an operator gets a spare connection.
    #[allow(clippy::result_large_err, reason = "once for a connection")]
    pub(crate) fn register_within(
        &self,
        new: NewConnection,
        share: &Share,
    ) -> Result<Registration, Refused> {
        let mut live = self.0.lock();
        live.share = Some(*share);
        if let Err(refused) = live.check_room(&new.info, share) {
            if new.info.identity.role == Role::Node || share.spares == 0 {
                return Err(refused);
            }
            new.info.spare.store(true, Ordering::Relaxed);
            live.make_room_for_spare(&new.info.identity, share);
        }
        Ok(self.enter(&mut live, new))
    }

    fn enter(&self, live: &mut Live, new: NewConnection) -> Registration {
        live.last_id += 1;
        let mut info = new.info;
        info.connection_id = live.last_id;
        let entry = Entry {
            info: info.clone(),
            chain: new.chain.into(),
        };
        live.connections.insert(info.connection_id, entry);
        Registration {
            registry: self.clone(),
            info,
        }
    }
}

fn cancel(entries: impl Iterator<Item = Entry>) -> usize {
    entries.map(|entry| entry.info.cancel.cancel()).count()
}

/// How many incoming connections there may be.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Share {
    /// Of one identity.
    pub(crate) per_identity: usize,
    /// The further ones of a client or an operator, which are for stops.
    pub(crate) spares: usize,
    /// Of clients and operators together.
    pub(crate) people: usize,
    /// Of clients and operators at one address.
    pub(crate) people_per_address: usize,
}

/// What a finished handshake tells.
pub(crate) struct NewConnection {
    /// Its `connection_id` is assigned when the connection is registered.
    pub(crate) info: PeerInfo,
    chain: Vec<CertificateDer<'static>>,
}

impl NewConnection {
    pub(crate) fn of<S>(
        stream: &TlsStream<S>,
        remote_addr: SocketAddr,
        local_certificate_digest: [u8; 32],
    ) -> Result<Self, IdentityError> {
        let (_, session) = stream.get_ref();
        let chain: Vec<CertificateDer<'static>> = session
            .peer_certificates()
            .unwrap_or_default()
            .iter()
            .map(|certificate| certificate.clone().into_owned())
            .collect();
        let leaf = chain.first().ok_or(IdentityError::Unreadable)?;
        let parsed = identity::parse(leaf)?;
        let group = session.negotiated_key_exchange_group();
        let info = PeerInfo {
            connection_id: 0,
            identity: Identity::of_parsed(&parsed)?,
            certificate_digest: *blake3::hash(leaf).as_bytes(),
            serial: serial(&parsed),
            not_after_ms: millis(parsed.validity().not_after.timestamp()),
            local_certificate_digest,
            remote_addr,
            outgoing: matches!(stream, TlsStream::Client(_)),
            spare: Arc::default(),
            key_exchange: group.map_or_else(String::new, |g| format!("{:?}", g.name())),
            cancel: CancellationToken::new(),
        };
        Ok(Self { info, chain })
    }
}

/// A place in the registry, given back when dropped.
pub(crate) struct Registration {
    registry: Registry,
    info: PeerInfo,
}

impl Registration {
    pub(crate) fn info(&self) -> &PeerInfo {
        &self.info
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let own = &self.info;
        let mut live = self.registry.0.lock();
        live.connections.remove(&own.connection_id);
        if !own.outgoing && !own.is_spare() {
            live.promote_spare();
        }
    }
}

/// Describes the other end of a connection. A gRPC handler gets it with
/// `request.extensions().get::<PeerInfo>()`.
#[derive(Clone, Debug)]
pub struct PeerInfo {
    /// Tells the connections of this process apart.
    pub connection_id: u64,
    /// The identity in the other end's certificate.
    pub identity: Identity,
    /// BLAKE3-256 of the other end's certificate (DER).
    pub certificate_digest: [u8; 32],
    /// The other end's certificate's serial number.
    pub serial: Serial,
    /// When that certificate ends: milliseconds since the Unix epoch.
    pub not_after_ms: u64,
    /// BLAKE3-256 of the certificate (DER) that this end showed.
    pub local_certificate_digest: [u8; 32],
    /// Where the other end is.
    pub remote_addr: SocketAddr,
    /// Whether this end dialled.
    pub outgoing: bool,
    /// See [`Self::is_spare`].
    pub spare: Arc<AtomicBool>,
    /// How the keys were agreed: "X25519MLKEM768", "X25519" or "secp256r1".
    pub key_exchange: String,
    /// Ends the connection.
    pub cancel: CancellationToken,
}

impl PeerInfo {
    /// Whether the connection is beyond a limit, and is therefore only for stops.
    pub fn is_spare(&self) -> bool {
        self.spare.load(Ordering::Relaxed)
    }
}
