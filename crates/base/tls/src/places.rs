//! Limits the number of concurrent TLS handshakes, in total and per address.
//!
//! A new connection never waits for a slot. If all slots are taken, it evicts the oldest handshake
//! of the address that holds the most slots.
//!
//! An honest handshake takes milliseconds, so a connection that was opened only to hold a slot soon
//! becomes the oldest. Ten thousand silent connections therefore evict each other, and an honest
//! client still gets through, even from the same address.

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// The handshake slots of one listener. Clones share the slots.
#[derive(Clone, Debug)]
pub(crate) struct HandshakeSlots {
    most: usize,
    most_of_one: usize,
    taken: Arc<Mutex<Taken>>,
}

#[derive(Debug, Default)]
struct Taken {
    next: u64,
    /// Whose handshake each is, and what ends it.
    handshakes: HashMap<u64, (IpAddr, CancellationToken)>,
    /// Each address's handshakes; the smallest number is the oldest.
    by_address: HashMap<IpAddr, BTreeSet<u64>>,
}

/// A slot for one handshake. Dropping the value frees the slot.
#[derive(Debug)]
pub(crate) struct HandshakeSlot {
    id: u64,
    taken: Arc<Mutex<Taken>>,
    /// Cancelled when a new connection evicts this handshake.
    pub(crate) lost: CancellationToken,
}

impl HandshakeSlots {
    /// Creates `most` slots, of which one address may hold `most_of_one`. Both limits are at least
    /// 1.
    pub(crate) fn new(most: usize, most_of_one: usize) -> Self {
        Self {
            most: most.max(1),
            most_of_one: most_of_one.max(1),
            taken: Arc::default(),
        }
    }

    /// Takes a slot for a handshake with this address.
    pub(crate) fn take(&self, from: IpAddr) -> HandshakeSlot {
        let from = group(from);
        let mut taken = self.taken.lock();
        if taken.of(&from) >= self.most_of_one {
            taken.push_out(from);
        } else if taken.handshakes.len() >= self.most
            && let Some(crowd) = taken.largest()
        {
            taken.push_out(crowd);
        }
        let id = taken.next;
        taken.next += 1;
        let lost = CancellationToken::new();
        taken.handshakes.insert(id, (from, lost.clone()));
        taken.by_address.entry(from).or_default().insert(id);
        HandshakeSlot {
            id,
            taken: Arc::clone(&self.taken),
            lost,
        }
    }
}

impl Taken {
    fn of(&self, from: &IpAddr) -> usize {
        self.by_address.get(from).map_or(0, BTreeSet::len)
    }

    fn largest(&self) -> Option<IpAddr> {
        let oldest = |ids: &BTreeSet<u64>| std::cmp::Reverse(ids.first().copied());
        let crowd = self.by_address.iter();
        crowd
            .max_by_key(|(_, ids)| (ids.len(), oldest(ids)))
            .map(|(from, _)| *from)
    }

    /// Ends the oldest handshake of this address.
    fn push_out(&mut self, from: IpAddr) {
        let oldest = self.by_address.get(&from).and_then(BTreeSet::first);
        if let Some((_, lost)) = oldest.copied().and_then(|id| self.remove(id)) {
            lost.cancel();
        }
    }

    fn remove(&mut self, id: u64) -> Option<(IpAddr, CancellationToken)> {
        let removed = self.handshakes.remove(&id)?;
        if let Some(ids) = self.by_address.get_mut(&removed.0) {
            ids.remove(&id);
            if ids.is_empty() {
                self.by_address.remove(&removed.0);
            }
        }
        Some(removed)
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        self.taken.lock().remove(self.id);
    }
}

/// Returns the key under which an address is counted. IPv6 addresses are counted per /64 network,
/// because one machine usually has the whole network.
pub(crate) fn group(from: IpAddr) -> IpAddr {
    match from.to_canonical() {
        IpAddr::V4(v4) => IpAddr::V4(v4),
        IpAddr::V6(v6) => {
            let network = u128::from(v6) & !u128::from(u64::MAX);
            IpAddr::V6(Ipv6Addr::from(network))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn the_oldest_of_the_largest_crowd_gives_way() {
        let places = HandshakeSlots::new(4, 3);
        let honest = places.take(ip("10.0.0.1"));
        let crowd: Vec<HandshakeSlot> = (0..3).map(|_| places.take(ip("10.0.0.2"))).collect();
        assert!(crowd.iter().all(|place| !place.lost.is_cancelled()));
        // All four are taken: the newcomer gets one of the crowd's, and the old honest
        // handshake stays.
        let newcomer = places.take(ip("10.0.0.3"));
        let lost: Vec<bool> = crowd.iter().map(|p| p.lost.is_cancelled()).collect();
        assert_eq!(lost, [true, false, false]);
        assert!(!honest.lost.is_cancelled() && !newcomer.lost.is_cancelled());
        assert_eq!(places.taken.lock().handshakes.len(), 4);
    }

    #[test]
    fn an_address_has_a_share_and_a_place_comes_back() {
        let places = HandshakeSlots::new(10, 2);
        let first = places.take(ip("10.0.0.1"));
        let second = places.take(ip("::ffff:10.0.0.1"));
        drop(first);
        let third = places.take(ip("10.0.0.1"));
        assert!(!second.lost.is_cancelled(), "the first had left");
        let _fourth = places.take(ip("10.0.0.1"));
        assert!(second.lost.is_cancelled() && !third.lost.is_cancelled());
        drop((second, third, _fourth));
        let taken = places.taken.lock();
        assert!(taken.handshakes.is_empty() && taken.by_address.is_empty());
    }

    #[test]
    fn one_network_of_ipv6_is_one_address() {
        assert_eq!(group(ip("2001:db8::1")), group(ip("2001:db8::ffff:1")));
        assert_ne!(group(ip("2001:db8::1")), group(ip("2001:db8:0:1::1")));
    }
}
