//! Opens the keys that a configuration names, and compares them with the rules.

use quorate_chain::{check_keys, curve_of};
use quorate_node_common::config::Config;
use quorate_node_common::shared::key_files::{KeyFiles, secret_digest};
use quorate_node_common::shared::keys::Keys;
use quorate_protocol::{NodeId, Rules};
use quorate_signer::{AccountKey, KeySource, SignError};

use crate::run::parts::StartError;

/// Reads key files and prepares signers, without contacting any signer.
///
/// # Errors
/// [`StartError`] if a file or a setting is unusable, or if a file holds another trustee's key.
pub fn open_keys(config: &Config, rules: &Rules) -> Result<Keys, StartError> {
    let (own, sources, state) = (&config.node.node_id, &config.keys, &config.node.data_dir);
    let member = rules.member(own).ok_or_else(|| StartError::NotAMember {
        node_id: own.clone(),
        account: config.account_name().map(str::to_owned),
    })?;
    let vote = |source: &KeySource| source.statement_key(&member.vote_key, state);
    let chain = |source: &KeySource| source.account_key(curve_of(rules), member.chain_key, state);
    let approver = config.chain.provider(rules).keys().approver;
    let mut keys = Keys {
        files: Default::default(),
        vote: sources.vote.as_ref().map(vote).transpose()?,
        node: sources.node.statement_key(&member.node_key, state)?,
        chain: approver.map(chain).transpose()?,
        wallet: if config.chain.submits(rules) {
            open_wallet(config, rules)?
        } else {
            None
        },
    };
    compare(&keys, rules, own, config.account_name())?;
    keys.files = files_of(&keys, config, rules).into();
    Ok(keys)
}

/// Pairs each opened key with the file that a restart would read it from.
fn files_of(keys: &Keys, config: &Config, rules: &Rules) -> KeyFiles {
    let mut files = KeyFiles::default();
    for (name, source, key) in [
        ("the vote key", config.keys.vote.as_ref(), keys.vote.clone()),
        (
            "the node key",
            Some(&config.keys.node),
            Some(keys.node.clone()),
        ),
    ] {
        if let (Some(source), Some(key)) = (source, key) {
            let data_dir = config.node.data_dir.clone();
            files.add(name, source, move |source| {
                let found = source.statement_key(key.public_key(), &data_dir);
                found.map(|found| found.public_key() == key.public_key())
            });
        }
    }
    let sources = config.chain.provider(rules).keys();
    for (name, source, key) in [
        ("the chain key", sources.approver, keys.chain.clone()),
        ("the gas wallet", sources.wallet, keys.wallet.clone()),
    ] {
        if let (Some(source), Some(key)) = (source, key) {
            let data_dir = config.node.data_dir.clone();
            files.add(name, source, move |source| {
                let found = source.account_key(key.id().curve(), None, &data_dir);
                found.map(|found| found.id() == key.id())
            });
        }
    }
    // The chain's client reads this file by itself, and refuses to start if it cannot.
    if let Some(path) = sources.own_file.cloned()
        && config.chain.submits(rules)
        && let Ok(digest) = secret_digest(&path)
    {
        files.add(
            "the ledger's key",
            &KeySource::file(path.clone()),
            move |_| secret_digest(&path).map(|found| found == digest),
        );
    }
    files
}

pub(crate) fn open_wallet(
    config: &Config,
    rules: &Rules,
) -> Result<Option<AccountKey>, StartError> {
    let keys = config.chain.provider(rules).keys();
    let open = |source: &KeySource| {
        source.account_key(curve_of(rules), keys.wallet_address, &config.node.data_dir)
    };
    Ok(keys.wallet.map(open).transpose()?)
}

/// Checks that these are the keys that the rules name for this trustee.
pub(crate) fn compare(
    keys: &Keys,
    rules: &Rules,
    own: &NodeId,
    account: Option<&str>,
) -> Result<(), StartError> {
    let member = rules.member(own).ok_or_else(|| StartError::NotAMember {
        node_id: own.clone(),
        account: account.map(str::to_owned),
    })?;
    let pairs = [
        ("node", Some(&keys.node), &member.node_key),
        ("vote", keys.vote.as_ref(), &member.vote_key),
    ];
    for (key, found, ruled) in pairs {
        if found.is_some_and(|found| found.public_key() != ruled) {
            return Err(StartError::WrongKey {
                key,
                node_id: own.clone(),
                account: account.map(str::to_owned),
            });
        }
    }
    Ok(check_keys(
        rules,
        own,
        keys.chain.as_ref(),
        keys.wallet.as_ref(),
    )?)
}

/// Decides what the check of a key means for a start. A signer that holds another key is an error.
/// An unavailable signer is not, because the node can do everything else meanwhile.
pub(crate) fn tolerate_outage<T>(
    name: &str,
    checked: Result<T, SignError>,
) -> Result<(), StartError> {
    match checked {
        Ok(_) => {}
        Err(error @ SignError::WrongKey(_)) => {
            return Err(StartError::Signer(error.of(&name).into()));
        }
        Err(why) => {
            // Manual: A [signer](docs/operate/keys.md#when-a-signer-fails) did not sign when the
            // node started. The node keeps asking it.
            tracing::warn!(key = name, %why, "chain.signer_away: the node keeps asking the signer")
        }
    }
    Ok(())
}
