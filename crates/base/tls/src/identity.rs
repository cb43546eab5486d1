//! Parses the identity in a TLS certificate. The identity is the certificate's single URI name, in
//! one of these forms.
//!
//! | form | holder |
//! |---|---|
//! | `spiffe://<cluster>/node/<node_id>` | a node |
//! | `spiffe://<cluster>/client/<node_id>/<name>` | a client of that node |
//! | `spiffe://<cluster>/operator/<node_id>/<name>` | an operator of that node |
//! | `spiffe://<cluster>/<role>/<node_id>/<name>` | a `reader`, `requester` or `approver` of that node |
//!
//! These are SPIFFE IDs, and the certificates follow SPIFFE's X.509 profile with two exceptions. A
//! trustee's own CA has an ID with a path, because it certifies the clients of only one node. The
//! certificates of clients and operators cannot be used for server authentication.

use std::fmt;

use quorate_protocol::NodeId;
use quorate_protocol::ids::check_cluster_name;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::X509Certificate;

/// The maximum number of characters of an invalid name that an error shows.
const SHOWN: usize = 200;

/// The role of a certificate's holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// A trustee's node; certified by the cluster CA.
    Node,
    /// Submits votes and queries. Certified by its trustee's own CA.
    Client,
    /// Runs a node; certified by its trustee's own CA.
    Operator,
    /// May only read. Certified by its trustee's own CA, as are the next two roles.
    Reader,
    /// May read, and may request payments.
    Requester,
    /// May read, request payments and answer requests, but may not vote directly.
    Approver,
}

impl Role {
    /// The word in the identity, such as "node" or "client".
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Client => "client",
            Self::Operator => "operator",
            Self::Reader => "reader",
            Self::Requester => "requester",
            Self::Approver => "approver",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The identity in a certificate. `Display` formats it as a URI.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Identity {
    /// The cluster's name. This is not the cluster ID, and two clusters may share a name.
    pub cluster: String,
    /// The holder's role.
    pub role: Role,
    /// The node itself, or the node that it is a client or operator of.
    pub node_id: NodeId,
    /// The client's or operator's name; `None` for a node.
    pub name: Option<String>,
}

/// The reason why a certificate has no valid identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// Not an X.509 certificate, or one whose names cannot be read.
    #[error("the certificate cannot be parsed")]
    Unreadable,
    /// No URI name at all.
    #[error("the certificate has no identity, because it has no URI name")]
    NoUri,
    /// A CA certificate cannot be used as the identity of a caller.
    #[error(
        "the certificate is a CA certificate (it may sign certificates or revocation lists), so \
         it cannot be used as an identity"
    )]
    Authority,
    /// More than one URI name: which one counts would be a guess.
    #[error("the certificate has {0} URI names, and must have exactly one")]
    SeveralUris(usize),
    /// A URI name that is none of ours.
    #[error(
        "{0:?} is not a valid identity: it must be spiffe://CLUSTER/node/NODE_ID or \
         spiffe://CLUSTER/ROLE/NODE_ID/NAME, where ROLE is reader, requester, approver, client or \
         operator"
    )]
    Foreign(String),
    /// A client's or operator's name with a wrong length or character.
    #[error("the name {0:?} must have 1 to 63 characters of A-Z a-z 0-9 . _ -")]
    Name(String),
}

impl Identity {
    /// A node.
    pub fn node(cluster: impl Into<String>, node_id: NodeId) -> Self {
        Self {
            cluster: cluster.into(),
            role: Role::Node,
            node_id,
            name: None,
        }
    }

    /// A client or operator of a node.
    ///
    /// # Errors
    /// [`IdentityError::Name`].
    pub fn person(
        cluster: impl Into<String>,
        role: PersonRole,
        node_id: NodeId,
        name: &str,
    ) -> Result<Self, IdentityError> {
        check_name(name)?;
        Ok(Self {
            cluster: cluster.into(),
            role: role.into(),
            node_id,
            name: Some(name.to_owned()),
        })
    }

    /// Reads an identity's URI.
    ///
    /// # Errors
    /// [`IdentityError::Foreign`].
    pub fn parse(uri: &str) -> Result<Self, IdentityError> {
        Self::from_parts(uri).ok_or_else(|| IdentityError::Foreign(shortened(uri)))
    }

    fn from_parts(uri: &str) -> Option<Self> {
        let mut parts = uri.strip_prefix("spiffe://")?.split('/');
        let cluster = parts.next()?;
        check_cluster_name(cluster).ok()?;
        let role = parts.next()?;
        let node_id = NodeId::new(parts.next()?).ok()?;
        let name = parts.next();
        if parts.next().is_some() {
            return None;
        }
        match (role, name) {
            ("node", None) => Some(Self::node(cluster, node_id)),
            (role, Some(name)) => Self::person(cluster, role.parse().ok()?, node_id, name).ok(),
            _ => None,
        }
    }

    /// Reads the identity of a certificate (DER). It proves nothing by itself: the
    /// certificate's chain must be verified.
    ///
    /// # Errors
    /// [`IdentityError`] unless there is exactly one URI name, of one of our forms.
    pub fn of_certificate(der: &[u8]) -> Result<Self, IdentityError> {
        Self::of_parsed(&parse(der)?)
    }

    pub(crate) fn of_parsed(certificate: &X509Certificate<'_>) -> Result<Self, IdentityError> {
        let usage = certificate.key_usage().ok().flatten();
        if usage.is_some_and(|usage| usage.value.key_cert_sign() || usage.value.crl_sign()) {
            return Err(IdentityError::Authority);
        }
        match uris(certificate)?.as_slice() {
            [] => Err(IdentityError::NoUri),
            [uri] => Self::parse(uri),
            several => Err(IdentityError::SeveralUris(several.len())),
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "spiffe://{}/{}/{}",
            self.cluster, self.role, self.node_id
        )?;
        match &self.name {
            Some(name) => write!(f, "/{name}"),
            None => Ok(()),
        }
    }
}

/// The roles that a trustee's own CA certifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PersonRole {
    /// See [`Role::Client`].
    Client,
    /// See [`Role::Operator`].
    Operator,
    /// See [`Role::Reader`].
    Reader,
    /// See [`Role::Requester`].
    Requester,
    /// See [`Role::Approver`].
    Approver,
}

impl From<PersonRole> for Role {
    fn from(role: PersonRole) -> Self {
        match role {
            PersonRole::Client => Self::Client,
            PersonRole::Operator => Self::Operator,
            PersonRole::Reader => Self::Reader,
            PersonRole::Requester => Self::Requester,
            PersonRole::Approver => Self::Approver,
        }
    }
}

impl std::str::FromStr for PersonRole {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "client" => Ok(Self::Client),
            "operator" => Ok(Self::Operator),
            "reader" => Ok(Self::Reader),
            "requester" => Ok(Self::Requester),
            "approver" => Ok(Self::Approver),
            _ => Err(format!(
                "{text:?} must be reader, requester, approver, client or operator"
            )),
        }
    }
}

/// A certificate's serial number, big-endian without leading zeros; its issuer gives
/// it once. `Display` gives lower-case hex.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Serial(Box<[u8]>);

impl Serial {
    /// From big-endian bytes.
    pub fn new(bytes: &[u8]) -> Self {
        let zeros = bytes.iter().take_while(|b| **b == 0).count();
        Self(bytes[zeros..].into())
    }

    /// From hex, with or without colons, as `openssl x509 -serial` prints it.
    pub fn from_hex(text: &str) -> Option<Self> {
        let digits: Vec<u8> = text
            .chars()
            .filter(|c| *c != ':')
            .map(|c| c.to_digit(16).and_then(|d| u8::try_from(d).ok()))
            .collect::<Option<_>>()?;
        if digits.is_empty() {
            return None;
        }
        // An odd first digit stands alone.
        let (first, pairs) = digits.split_at(digits.len() % 2);
        let pairs = pairs.chunks(2).map(|pair| pair[0] << 4 | pair[1]);
        Some(Self::new(
            &first.iter().copied().chain(pairs).collect::<Vec<_>>(),
        ))
    }

    /// Big-endian bytes without leading zeros.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Display for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Truncates text from a third party, because it ends up in the log output.
fn shortened(text: &str) -> String {
    match text.char_indices().nth(SHOWN) {
        None => text.to_owned(),
        Some((end, _)) => format!("{}...", &text[..end]),
    }
}

fn check_name(name: &str) -> Result<(), IdentityError> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    // A name becomes a file name too, where "." and ".." are directories.
    let dots = name.chars().all(|c| c == '.');
    if !dots && name.len() <= 63 && name.chars().all(allowed) {
        return Ok(());
    }
    Err(IdentityError::Name(shortened(name)))
}

pub(crate) fn serial(certificate: &X509Certificate<'_>) -> Serial {
    Serial::new(certificate.raw_serial())
}

/// Times before 1970 count as 1970.
pub(crate) fn millis(seconds: i64) -> u64 {
    u64::try_from(seconds).unwrap_or(0).saturating_mul(1000)
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, IdentityError> {
    match x509_parser::parse_x509_certificate(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(IdentityError::Unreadable),
    }
}

pub(crate) fn names<'a>(
    certificate: &'a X509Certificate<'_>,
) -> Result<&'a [GeneralName<'a>], IdentityError> {
    let extension = certificate
        .subject_alternative_name()
        .map_err(|_| IdentityError::Unreadable)?;
    Ok(extension.map_or(&[], |e| &e.value.general_names))
}

pub(crate) fn uris<'a>(
    certificate: &'a X509Certificate<'_>,
) -> Result<Vec<&'a str>, IdentityError> {
    let uri = |name: &'a GeneralName<'a>| match name {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    };
    Ok(names(certificate)?.iter().filter_map(uri).collect())
}

#[cfg(test)]
mod tests;
