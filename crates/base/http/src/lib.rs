//! The HTTP client with which a node calls other services: the chains' endpoints, remote signers,
//! webhooks and trace collectors. [`Endpoint`] is a URL that hides its credentials, and [`Http`]
//! sends the requests.
//!
//! No message may repeat a URL's credentials.

mod client;
mod endpoint;
mod proxy;
mod trust;

pub use client::{Answer, ClientCertificate, Http, http2_connector, root_cause};
pub use endpoint::{BadEndpoint, Endpoint};
pub use proxy::Routes;
