//! Opens TLS connections to servers that are not Quorate nodes, such as etcd.
//!
//! The server's certificate must come from a CA that the operator configures, and must match the
//! host name. If the server requires a client certificate, any certificate that it trusts will do.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use quorate_crypto::pem;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use rustls::version::TLS13;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};

use crate::error::TlsError;
use crate::material::last_end;
use crate::own::H2;
use crate::stamps::{Stamps, stamps};
use crate::trust::{provider, roots};

/// How long TCP and TLS may take at each address.
const CONNECT: Duration = Duration::from_secs(5);

/// Where the certificates for such a server are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutwardPaths {
    /// The CA of the server's certificate.
    pub ca_cert: PathBuf,
    /// Our certificate and its key, if the server asks for one.
    pub own: Option<(PathBuf, PathBuf)>,
}

impl OutwardPaths {
    fn files(&self) -> [Option<&PathBuf>; 3] {
        let own = self.own.as_ref();
        let (cert, key) = own.map(|(cert, key)| (cert, key)).unzip();
        [Some(&self.ca_cert), cert, key]
    }
}

/// The TLS 1.3 configuration for such a server. Each new connection uses the latest loaded version.
pub struct OutwardTls {
    paths: OutwardPaths,
    current: ArcSwap<Current>,
    /// The files as they were when they were last read, whether they were good or not.
    read: Mutex<Stamps>,
}

struct Current {
    config: Arc<ClientConfig>,
    expiries: OutwardExpiries,
}

/// When the loaded certificates expire, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutwardExpiries {
    /// Our own certificate, if we have one.
    pub own_ms: Option<u64>,
    /// The last of the server's CAs.
    pub ca_ms: Option<u64>,
}

impl fmt::Debug for OutwardTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OutwardTls")
            .field("paths", &self.paths)
            .finish_non_exhaustive()
    }
}

impl OutwardTls {
    /// Reads the files.
    ///
    /// # Errors
    /// [`TlsError`], naming the file.
    pub fn load(paths: OutwardPaths) -> Result<Arc<Self>, TlsError> {
        let read = stamps(paths.files());
        Ok(Arc::new(Self {
            current: ArcSwap::from_pointee(load(&paths)?),
            paths,
            read: Mutex::new(read),
        }))
    }

    /// Returns whether any file has changed since the files were last read.
    pub fn has_changed(&self) -> bool {
        let read = self.read.lock();
        *read != stamps(self.paths.files())
    }

    /// Reads the same files again. Connections that exist go on.
    ///
    /// # Errors
    /// [`TlsError`]; then what was in use stays in use.
    pub fn reload(&self) -> Result<(), TlsError> {
        // Held to the end: of two reloads at once, the one that read last must win.
        let mut read = self.read.lock();
        // Take the stamps before reading, so that a change during the read is noticed later.
        *read = stamps(self.paths.files());
        self.current.store(Arc::new(load(&self.paths)?));
        Ok(())
    }

    /// Returns when the loaded certificates expire.
    pub fn expiries(&self) -> OutwardExpiries {
        self.current.load().expiries
    }

    /// A channel that connects when it is first used, and again after a loss. The
    /// endpoint's scheme must be `http`: TLS is done here. Must be called within a
    /// runtime.
    ///
    /// # Errors
    /// [`TlsError::Rustls`] when the endpoint has no host that a certificate can name.
    pub fn channel(self: &Arc<Self>, endpoint: Endpoint) -> Result<Channel, TlsError> {
        let uri = endpoint.uri().clone();
        let no_host = || TlsError::Rustls(format!("{uri} has no valid host name"));
        let host = uri.host().ok_or_else(no_host)?;
        let bare = host.trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(bare.to_owned()).map_err(|_| no_host())?;
        let (host, port) = (bare.to_owned(), uri.port_u16().unwrap_or(443));
        let tls = Arc::clone(self);
        let connect = tower::service_fn(move |_: http::Uri| {
            let connector = TlsConnector::from(Arc::clone(&tls.current.load().config));
            let (name, host) = (name.clone(), host.clone());
            async move {
                let addresses = quorate_net::look_up(&host, port).await?;
                let handshake = |stream, _| connector.connect(name.clone(), stream);
                let stream = quorate_net::connect(&addresses, CONNECT, handshake).await?;
                Ok::<_, tower::BoxError>(TokioIo::new(stream))
            }
        });
        Ok(endpoint.connect_with_connector_lazy(connect))
    }
}

fn load(paths: &OutwardPaths) -> Result<Current, TlsError> {
    let cas = pem::certificates(&paths.ca_cert)?;
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_root_certificates(roots(&cas)?);
    let (mut config, own_ms) = match &paths.own {
        None => (builder.with_no_client_auth(), None),
        Some((cert, key)) => {
            let chain = pem::certificates(cert)?;
            let own_ms = last_end(&chain[..chain.len().min(1)]);
            let config = builder.with_client_auth_cert(chain, pem::private_key(key)?)?;
            (config, own_ms)
        }
    };
    config.alpn_protocols = vec![H2.to_vec()];
    let ca_ms = last_end(&cas);
    Ok(Current {
        config: Arc::new(config),
        expiries: OutwardExpiries { own_ms, ca_ms },
    })
}
