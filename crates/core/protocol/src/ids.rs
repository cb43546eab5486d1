//! Types for identifiers and digests. Separate types keep them from being confused, and their
//! constructors validate the input, so other code does not need to.

mod map;

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

pub use map::TxMap;

/// Why a name was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// Not between the least and the greatest length.
    #[error("{what} must be 1 to {max} characters long, not {len}")]
    Length {
        /// Which name.
        what: &'static str,
        /// The greatest length in bytes.
        max: usize,
        /// The length found.
        len: usize,
    },
    /// A character that the name may not hold.
    #[error("{what} may contain only {allowed}, not {found:?}")]
    Character {
        /// Which name.
        what: &'static str,
        /// The characters allowed.
        allowed: &'static str,
        /// The first other one.
        found: char,
    },
}

/// `ok` tests single bytes. That is enough because all allowed characters are ASCII, and no byte of
/// any other character is.
fn check(
    what: &'static str,
    text: &str,
    max: usize,
    allowed: &'static str,
    ok: impl Fn(u8) -> bool,
) -> Result<(), NameError> {
    if text.is_empty() || text.len() > max {
        let len = text.len();
        return Err(NameError::Length { what, max, len });
    }
    // Without an early exit, the compiler tests many bytes at once.
    if text.bytes().fold(true, |all, byte| all & ok(byte)) {
        return Ok(());
    }
    let wrong = text.bytes().position(|byte| !ok(byte));
    match wrong.and_then(|at| text[at..].chars().next()) {
        Some(found) => Err(NameError::Character {
            what,
            allowed,
            found,
        }),
        None => Ok(()),
    }
}

/// How many characters a [`Name`] stores inline.
const HEAD: usize = 31;

/// A validated name. Names are the keys of most lookups, so short names are stored without an
/// allocation and compared as integers.
#[derive(Clone, PartialEq, Eq)]
struct Name {
    /// The first characters, padded with zeros, and their count in the last byte. No name contains
    /// a zero byte, so heads sort in the same order as names.
    head: [u8; HEAD + 1],
    /// The full text, if it does not fit in `head`.
    long: Option<Arc<String>>,
}

impl Name {
    fn new(text: &str) -> Self {
        let mut head = [0; HEAD + 1];
        let len = text.len().min(HEAD);
        head[..len].copy_from_slice(&text.as_bytes()[..len]);
        head[HEAD] = len as u8;
        let long = (text.len() > HEAD).then(|| Arc::new(text.to_owned()));
        Self { head, long }
    }

    #[inline]
    fn text(&self) -> &str {
        match &self.long {
            Some(text) => text,
            // Names are ASCII.
            None => str::from_utf8(&self.head[..usize::from(self.head[HEAD])]).unwrap_or_default(),
        }
    }

    /// A quick hash of the beginning and the end of the name. It is easy to make it collide.
    #[inline]
    fn mix(&self) -> usize {
        let end = self
            .long
            .as_ref()
            .and_then(|text| text.as_bytes().last_chunk());
        let (words, _) = self.head.as_chunks::<8>();
        let words = words.iter().chain(end);
        let mixed = words.fold(0, |mixed: u64, word| {
            let product = u128::from(mixed ^ u64::from_le_bytes(*word)) * 0x9e37_79b9_7f4a_7c15;
            (product >> 64) as u64 ^ product as u64
        });
        mixed as usize
    }
}

impl PartialOrd for Name {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Name {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let (own, _) = self.head.as_chunks::<16>();
        let (theirs, _) = other.head.as_chunks::<16>();
        let half = |at: usize| u128::from_be_bytes(own[at]).cmp(&u128::from_be_bytes(theirs[at]));
        half(0)
            .then_with(|| half(1))
            .then_with(|| self.long.cmp(&other.long))
    }
}

/// Hashes like the text, because maps are queried by `&str`.
impl Hash for Name {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.text().hash(state);
    }
}

macro_rules! name {
    ($(#[$doc:meta])* $type:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $type(Name);

        impl $type {
            /// The name as text.
            #[inline]
            pub fn as_str(&self) -> &str {
                self.0.text()
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.0.text())
            }
        }

        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(self.0.text(), f)
            }
        }

        impl std::str::FromStr for $type {
            type Err = NameError;
            fn from_str(text: &str) -> Result<Self, NameError> {
                Self::new(text)
            }
        }

        impl std::borrow::Borrow<str> for $type {
            fn borrow(&self) -> &str {
                self.0.text()
            }
        }
    };
}

name! {
    /// A transaction's id: `[A-Za-z0-9._:-]`, 1 to 128 characters.
    TxId
}

name! {
    /// A trustee's id: `[a-z0-9_-]`, 1 to 63 characters.
    NodeId
}

impl TxId {
    /// Checks and takes the text.
    ///
    /// # Errors
    /// [`NameError`] when it is empty, too long, or holds another character.
    pub fn new(text: &str) -> Result<Self, NameError> {
        check("tx_id", text, 128, "A-Z a-z 0-9 . _ : -", |byte| {
            byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b':' | b'-')
        })?;
        Ok(Self(Name::new(text)))
    }

    /// Whether it names a change of rules: `rules:<epoch>:<try>`.
    pub fn is_rules(&self) -> bool {
        self.0.head.starts_with(b"rules:")
    }

    /// What the id of a replacement has before the id of the failed payment. It must never change,
    /// because a second id for one replacement would pay twice.
    pub const REPLACES: &str = "replace:";

    /// The id of a ballot on the rules of an epoch, for the given try.
    pub fn rules(epoch: u64, attempt: u64) -> Self {
        Self(Name::new(&format!("rules:{epoch}:{attempt}")))
    }

    /// The id of a try for a request with this id. The first try has the id itself. Returns `None`
    /// if the result is too long.
    pub fn request_try(&self, number: u32) -> Option<Self> {
        match number {
            1 => Some(self.clone()),
            _ => Self::new(&format!("request-try:{number}:{self}")).ok(),
        }
    }

    /// The request's own id, if this is the id of a second or later try.
    pub fn tried_for(&self) -> Option<Self> {
        const TRY: &str = "request-try:";
        // Few ids are tries, and this test does not have to validate the text as UTF-8.
        if !self.0.head.starts_with(TRY.as_bytes()) {
            return None;
        }
        let (number, own) = self.as_str().strip_prefix(TRY)?.split_once(':')?;
        let own = Self::new(own).ok()?;
        if own.request_try(number.parse().ok()?)? != *self {
            return None;
        }
        Some(own)
    }

    /// The id of the try after this one. Returns `None` if that id is too long.
    pub fn next_try(&self) -> Option<Self> {
        let user_id = self.user_id();
        let mut row = (1..).map_while(|number| user_id.request_try(number));
        row.find(|id| id == self)?;
        row.next()
    }

    /// The id under which users know this ballot: that of its request, or else its own.
    #[must_use]
    pub fn user_id(&self) -> Self {
        self.tried_for().unwrap_or_else(|| self.clone())
    }

    /// The epoch and the try, if it is a well-formed change of rules: both decimal,
    /// without leading zeros.
    pub fn rules_change(&self) -> Option<(u64, u64)> {
        let (epoch, attempt) = self.as_str().strip_prefix("rules:")?.split_once(':')?;
        let epoch = epoch.parse().ok()?;
        let attempt = attempt.parse().ok()?;
        // The round trip rejects leading zeros and a plus sign, which `parse` accepts.
        if Self::rules(epoch, attempt) != *self {
            return None;
        }
        Some((epoch, attempt))
    }
}

impl NodeId {
    /// Checks and takes the text.
    ///
    /// # Errors
    /// [`NameError`] when it is empty, too long, or holds another character.
    pub fn new(text: &str) -> Result<Self, NameError> {
        check("node_id", text, 63, "a-z 0-9 _ -", |byte| {
            byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'_' | b'-')
        })?;
        Ok(Self(Name::new(text)))
    }
}

/// Checks a cluster's name: `[a-z0-9-]`, 1 to 63 characters, because it is the
/// trust domain of SPIFFE ids.
///
/// # Errors
/// [`NameError`] when it is empty, too long, or holds another character.
pub fn check_cluster_name(text: &str) -> Result<(), NameError> {
    check("cluster name", text, 63, "a-z 0-9 -", |byte| {
        byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-'
    })
}

/// The input is not a valid 32-byte digest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what} must be 32 bytes (64 hexadecimal digits)")]
pub struct DigestError {
    what: &'static str,
}

macro_rules! digest {
    ($(#[$doc:meta])* $type:ident, $what:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $type(pub [u8; 32]);

        impl $type {
            /// The bytes.
            pub fn as_bytes(&self) -> &[u8] {
                &self.0
            }
        }

        impl TryFrom<&[u8]> for $type {
            type Error = DigestError;
            fn try_from(bytes: &[u8]) -> Result<Self, DigestError> {
                bytes.try_into().map(Self).map_err(|_| DigestError { what: $what })
            }
        }

        impl std::str::FromStr for $type {
            type Err = DigestError;
            fn from_str(text: &str) -> Result<Self, DigestError> {
                parse_hex(text).map(Self).ok_or(DigestError { what: $what })
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&blake3::Hash::from_bytes(self.0).to_hex())
            }
        }

        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

digest! {
    /// The digest of a cluster's genesis rules document: the root of every proof.
    ClusterId, "cluster id"
}

digest! {
    /// The digest of a rules document.
    RulesDigest, "rules digest"
}

digest! {
    /// BLAKE3-256 of a trustee's public vote key.
    PeerId, "peer id"
}

fn parse_hex(text: &str) -> Option<[u8; 32]> {
    let digits = text.as_bytes();
    if digits.len() != 64 {
        return None;
    }
    let mut bytes = [0; 32];
    for (byte, &[high, low]) in bytes.iter_mut().zip(digits.as_chunks().0) {
        let high = char::from(high).to_digit(16)?;
        let low = char::from(low).to_digit(16)?;
        *byte = u8::try_from(high * 16 + low).ok()?;
    }
    Some(bytes)
}

/// The end of a log. Its digest covers all segments up to that point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Head {
    /// Number of the last segment; 0 before the first.
    pub number: u64,
    /// Its digest.
    pub digest: [u8; 32],
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_checked() {
        assert!(TxId::new("tx_001").is_ok());
        assert!(TxId::new(&"a".repeat(128)).is_ok());
        assert!(TxId::new(&"a".repeat(129)).is_err());
        assert!(TxId::new("").is_err());
        assert!(TxId::new("tx 1").is_err());
        assert!(TxId::new("tx/1").is_err());
        assert!(NodeId::new("node1").is_ok());
        assert!(NodeId::new("Node1").is_err());
        assert!(NodeId::new(&"a".repeat(64)).is_err());
    }

    #[test]
    fn the_first_wrong_character_is_named_whole() {
        for (text, wrong) in [("tx 1/", ' '), ("zwölf", 'ö'), ("tx€", '€'), ("\0", '\0')] {
            let Err(NameError::Character { found, .. }) = TxId::new(text) else {
                panic!("{text:?} is a name");
            };
            assert_eq!(found, wrong);
        }
    }

    #[test]
    fn names_are_in_the_order_of_their_texts() {
        let mut texts = vec!["rules:1:1", "rules:1:2", "rules:1:10", "Z", "a.b", "a-b"];
        let long = "0123456789abcdefghijklmnopqrstuvwxyz";
        texts.extend((1..=long.len()).map(|end| &long[..end]));
        texts.extend(["01234567", "01234568", "012345678", "01234567x9"]);
        let hash = |value: &dyn Fn(&mut std::hash::DefaultHasher)| {
            let mut hasher = std::hash::DefaultHasher::new();
            value(&mut hasher);
            hasher.finish()
        };
        for a in &texts {
            for b in &texts {
                let one = TxId::new(a).unwrap();
                let other = TxId::new(b).unwrap();
                assert_eq!(one.cmp(&other), a.cmp(b), "{a} {b}");
                assert_eq!(one == other, a == b, "{a} {b}");
            }
            let id = TxId::new(a).unwrap();
            assert_eq!(id, id.clone());
            assert_eq!(hash(&|h| id.hash(h)), hash(&|h| a.hash(h)));
        }
        // Maps are looked up by texts.
        let ids: std::collections::BTreeSet<TxId> =
            texts.iter().map(|text| TxId::new(text).unwrap()).collect();
        assert!(texts.iter().all(|text| ids.contains(*text)));
    }

    #[test]
    fn a_change_of_rules_is_written_one_way() {
        let change = |text| TxId::new(text).unwrap().rules_change();
        assert_eq!(change("rules:2:1"), Some((2, 1)));
        assert_eq!(change("rules:2:0"), Some((2, 0)));
        assert_eq!(TxId::rules(2, 1).as_str(), "rules:2:1");
        for wrong in [
            "rules:",
            "rules:2",
            "rules:2:",
            "rules::1",
            "rules:02:1",
            "rules:2:01",
            "rules:2:1:1",
            "rules:2:x",
            "rules:-2:1",
            "rules:18446744073709551616:1",
            "x:2:1",
        ] {
            assert_eq!(change(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn digests_survive_hexadecimal() {
        let id = ClusterId([0xa7; 32]);
        assert_eq!(id.to_string().parse(), Ok(id));
        assert!("a7".parse::<ClusterId>().is_err());
        assert!("+7".repeat(32).parse::<ClusterId>().is_err());
    }
}
