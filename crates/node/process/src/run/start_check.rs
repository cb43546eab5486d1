//! Does what a node's start does with its files, without a network and without changing anything.
//! `quorate config check` and `quorate doctor` use it, so that they cannot pass a configuration
//! whose keys, passwords or TLS certificates `quorate run` would refuse.

use std::sync::Arc;

use quorate_node_common::config::Config;
use quorate_protocol::Rules;
use quorate_tls::TlsMaterial;

use crate::run::keys::open_keys;
use crate::run::parts::{StartError, check_identity, open_webhook};
use crate::run::stores::{open_audit, outward};

/// Tries each part of a start. Returns the part's name, and why it failed if it did. Opening a
/// keystore takes about a second.
pub fn check_start(config: &Config, rules: &Arc<Rules>) -> Vec<(&'static str, Option<StartError>)> {
    let mut parts = vec![("the signing keys", open_keys(config, rules).err())];
    parts.extend(check_start_without_keys(config, rules));
    parts
}

/// The parts of [`check_start`] that need neither a signing key nor a signer's environment.
pub fn check_start_without_keys(
    config: &Config,
    rules: &Arc<Rules>,
) -> Vec<(&'static str, Option<StartError>)> {
    let mut parts = vec![
        ("the TLS certificates", certificates(config, rules).err()),
        ("the chain's keys and settings", chain(config, rules).err()),
        ("the stores' settings", stores(config, rules).err()),
    ];
    if config.notify.is_some() {
        parts.push(("the webhook's settings", open_webhook(config).err()));
    }
    let policy = &config.node.policy;
    if policy.is_required || policy.path.exists() {
        let format = quorate_chains::payment_format(Some(rules));
        let loaded = quorate_node_payments::policy::load(
            &policy.path,
            &config.node.address_book,
            format,
            Vec::new(),
        );
        parts.push(("the policy's rules", loaded.err().map(StartError::from)));
    }
    parts
}

fn certificates(config: &Config, rules: &Arc<Rules>) -> Result<(), StartError> {
    let revoked = config
        .node
        .data_dir
        .join(quorate_files::REVOKED_CERTIFICATES);
    let tls = TlsMaterial::check(config.mtls.paths(), revoked)?;
    check_identity(rules, &config.node.node_id, &tls)
}

fn chain(config: &Config, rules: &Rules) -> Result<(), StartError> {
    Ok(config
        .chain
        .provider(rules)
        .check_start(config.chain.submits(rules))?)
}

fn stores(config: &Config, rules: &Arc<Rules>) -> Result<(), StartError> {
    outward(&config.storage)?;
    // This reads PostgreSQL's URL and CA without connecting. SQLite's file would be created.
    if config.storage.postgres_url.is_some() {
        open_audit(&config.storage, rules.clone().into(), false)?;
    }
    Ok(())
}
