//! The HTTP gateway serves a node's API as JSON, and serves pages for people.
//!
//! The gateway calls the node as any other client does, with a TLS certificate that stands for
//! the caller, or with a person's session, so the node enforces roles and limits. The gateway must
//! not know more than any other client.
//!
//! [`Gateway`] accepts connections, [`Access`] says who may call, and a [`Caller`] has the nodes
//! that it calls. The module `api` serves `/v1`, and `pages` serves everything else.
//!
//! A page takes a `View` of one account, or `Accounts`, which covers all accounts and names those
//! that fail. `pages/drafts.rs` keeps posted selections and their results in memory, so that they
//! have addresses and survive the browser's Back button.

mod access;
mod api;
mod error;
mod node;
mod pages;
mod server;
mod sessions;

pub use access::{Access, LEAST_TOKEN_LEN, new_token};
pub use node::{Caller, DEADLINE};
pub use server::{Gateway, Tls};
