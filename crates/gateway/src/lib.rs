//! A node over HTTP: pages for people, and JSON for programs without gRPC. It calls the node
//! as any client does, with its caller's certificate, so roles and limits are the node's.
//!
//! `server` takes connections, `access` says who calls, `node` makes the calls; `api`, `events`
//! and `openapi` are `/v1`, and `pages` all the rest.

mod access;
mod api;
mod error;
mod node;
mod pages;
mod server;

pub use access::{Access, LEAST_TOKEN_LEN, new_token};
pub use node::Node;
pub use server::{Gateway, Tls};
