//! What the commands of `quorate` share: errors and exit codes, output as text or JSON, contexts,
//! and the clients that call a node. This crate must not define a command, or link the node or the
//! gateway.
//!
//! A command prints through an [`output::Out`], and returns a [`failure::Outcome`].
// The doc comments of arguments are the help text that clap prints, so <FILE> is not HTML there.
#![allow(rustdoc::invalid_html_tags, rustdoc::broken_intra_doc_links)]

pub mod accounts;
pub mod args;
pub mod busy;
pub mod client;
pub mod config_file;
pub mod configs;
mod connection;
pub mod contexts;
pub mod doubts;
pub mod failure;
pub mod files;
pub mod findings;
pub mod keys;
pub mod operator;
pub mod output;
pub mod prompt;
pub mod proofs;
pub mod prospects;
pub mod reasons;
pub mod remote;
pub mod repair;
pub mod repeats;
pub mod rounds;
pub mod signals;
pub mod tries;
pub mod waiting;
