//! Parses and prints peer addresses, which are written as `host:port` or
//! `node_id@host:port`.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use quorate_protocol::{Address, NodeId};

/// Where a peer is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddress {
    /// The node that is expected at this address, if that is known before dialling.
    pub node_id: Option<NodeId>,
    /// Name or IP address.
    pub host: String,
    /// Port.
    pub port: u16,
}

impl FromStr for PeerAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (node_id, address) = match text.split_once('@') {
            None => (None, text),
            Some((id, address)) => (Some(NodeId::new(id).map_err(|e| e.to_string())?), address),
        };
        let address = Address::new(address).map_err(|error| {
            format!("must be host:port or node_id@host:port, not {text:?}: {error}")
        })?;
        Ok(Self {
            node_id,
            host: address.host().to_owned(),
            port: address.port(),
        })
    }
}

impl PeerAddress {
    /// A member at an address.
    pub fn at(node_id: &NodeId, address: &Address) -> Self {
        Self {
            node_id: Some(node_id.clone()),
            host: address.host().to_owned(),
            port: address.port(),
        }
    }
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(node_id) = &self.node_id {
            write!(f, "{node_id}@")?;
        }
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// The address that a node advertises when `node.advertise_addr` is not set. There is none
/// for 0.0.0.0, because that address would lead each peer to its own machine.
pub fn default_address(listens: SocketAddr) -> Option<Address> {
    (!listens.ip().is_unspecified()).then(|| Address::new(&listens.to_string()).ok())?
}
