//! Opens a channel to a node with mutual TLS.

use quorate_tls::{ClientPaths, ClientTls, DialError, DialOptions, ExpectedPeer, TlsError};
use tonic::transport::Channel;

/// Why a channel could not be created.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// A certificate or key file cannot be read or is not valid.
    #[error(transparent)]
    Files(#[from] TlsError),
    /// An endpoint is not a valid address.
    #[error(transparent)]
    Endpoint(#[from] DialError),
}

/// Creates a channel that connects when it is first used. If `endpoints` has several addresses,
/// separated by commas, the channel uses the first one that answers.
///
/// # Errors
/// [`ConnectError`] names the file or the address that is not valid.
pub fn channel(endpoints: &str, paths: &ClientPaths) -> Result<Channel, ConnectError> {
    let tls = ClientTls::load(paths)?;
    let endpoints: Vec<_> = endpoints.split(',').map(str::trim).collect();
    let (any, options) = (ExpectedPeer::any(), DialOptions::default());
    Ok(quorate_tls::connect_any(&tls, &endpoints, any, options)?)
}
