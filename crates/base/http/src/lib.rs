//! The HTTP client with which a node calls other services: Ethereum endpoints, remote signers and
//! webhooks. [`Endpoint`] is a URL that keeps its credentials out of messages, and [`Http`] sends
//! the requests.

mod client;
mod endpoint;
mod proxy;
mod trust;

pub use client::{Answer, ClientCertificate, Http, http2_connector, root_cause};
pub use endpoint::{BadEndpoint, Endpoint};
pub use proxy::Routes;
