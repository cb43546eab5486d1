//! Compares the signing keys in a backup with the rules, or with a pending enrolment.

use std::io;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, ensure};
use prost::Message as _;
use quorate_chain::curve_of;
use quorate_chains::genesis::parse_rules;
use quorate_crypto::{Ed25519Verifier, EthereumKey, FileError, SigningKey, file};
use quorate_files::{LATEST_RULES, WALLET_ADDRESS};
use quorate_protocol::chain_key::{ChainKey, Curve};
use quorate_protocol::rules::{Member, open_member};
use quorate_protocol::wire::SignedMemberRecord;
use quorate_protocol::{PublicKey, Rules};

use super::check::{Saved, Verdict};
use super::named::NamedFiles;

/// A key that a member record names.
struct MemberKey<'a> {
    name: &'static str,
    path: &'a Path,
    public: PublicPart,
}

enum PublicPart {
    Vote(PublicKey),
    Node(PublicKey),
    Chain(ChainKey),
}

impl MemberKey<'_> {
    fn is_of(&self, member: &Member) -> bool {
        match &self.public {
            PublicPart::Vote(key) => member.vote_key == *key,
            PublicPart::Node(key) => member.node_key == *key,
            PublicPart::Chain(key) => member.chain_key.is_none_or(|named| named == *key),
        }
    }
}

/// Opens every signing key that is in a file. `rules` are those of the saved rules file.
pub(super) fn check(
    saved: &Saved<'_>,
    named: &NamedFiles,
    rules: &Arc<Rules>,
    verdict: &mut Verdict,
) {
    let mut keys = Vec::new();
    for name in ["vote", "node", "chain"] {
        let Some(path) = named.path(&format!("keys.{name}_key_path")) else {
            continue;
        };
        let password = named.path("keys.chain_password_path");
        let opened = match name {
            "vote" => statement_key(saved, path).map(PublicPart::Vote),
            "node" => statement_key(saved, path).map(PublicPart::Node),
            _ => chain_key(saved, path, password, rules).map(PublicPart::Chain),
        };
        match opened {
            Ok(public) => keys.push(MemberKey { name, path, public }),
            Err(why) => verdict.fault(path, format!("the {name} key: {why}")),
        }
    }
    compare(saved, &keys, rules, verdict);
    if let Some(path) = named.path("chain.wallet_key_path")
        && let Err(why) = check_wallet(saved, path, named, rules)
    {
        verdict.fault(path, format!("the gas wallet: {why}"));
    }
}

fn compare(saved: &Saved<'_>, keys: &[MemberKey<'_>], pinned: &Arc<Rules>, verdict: &mut Verdict) {
    let own = &saved.manifest.node_id;
    let is_own = |member: &Member| member.node_id.as_str() == own;
    let has_keys = |member: &Member| is_own(member) && keys.iter().all(|key| key.is_of(member));
    let copy = saved.file(&saved.manifest.data_dir.join(LATEST_RULES));
    let copy = copy.and_then(|bytes| parse_rules(bytes).ok());
    let latest = copy
        .as_ref()
        .filter(|copy| copy.find(&pinned.digest()).is_some())
        .unwrap_or(pinned);
    // The rules once had a record that has been replaced since, so that one is not pending.
    let is_pending = |record: &Member| {
        !latest
            .history()
            .any(|rules| rules.member(&record.node_id) == Some(record))
    };
    let are_current = latest.members().any(has_keys);
    if pinned.members().any(has_keys) {
        if !are_current {
            verdict.warnings.insert(format!(
                "the rules of epoch {} no longer name these keys, so a restored node cannot vote",
                latest.epoch()
            ));
        }
    } else if are_current
        || enrolments(saved, keys, pinned)
            .iter()
            .any(|record| has_keys(record) && is_pending(record))
    {
        verdict.warnings.insert(format!(
            "the keys belong to a pending enrolment of {own}, so the node starts only after you have \
             accepted rules that name them. Keep an earlier backup too"
        ));
    } else if let Some(member) = pinned.members().find(|member| is_own(member)) {
        for MemberKey { name, path, .. } in keys.iter().filter(|key| !key.is_of(member)) {
            verdict.fault(
                path,
                format!(
                    "{} is not the {name} key that the rules name for {own}",
                    path.display()
                ),
            );
        }
    } else {
        let why = format!("neither the rules nor a pending enrolment name these keys for {own}");
        verdict.fault(&saved.manifest.config, why);
    }
}

/// The member records beside the keys. One in another directory can belong to another account.
fn enrolments(saved: &Saved<'_>, keys: &[MemberKey<'_>], rules: &Rules) -> Vec<Member> {
    let name = format!("{}.member", saved.manifest.node_id);
    let open = |beside: &Path| {
        let signed = SignedMemberRecord::decode(saved.file(&beside.with_file_name(&name))?).ok()?;
        open_member(&signed, rules.cluster_name(), &Ed25519Verifier).ok()
    };
    let places = keys
        .iter()
        .map(|key| key.path)
        .chain([&*saved.manifest.config]);
    places.filter_map(open).collect()
}

fn check_wallet(saved: &Saved<'_>, path: &Path, named: &NamedFiles, rules: &Rules) -> Result<()> {
    let address = chain_key(saved, path, named.path("chain.wallet_password_path"), rules)?;
    ensure!(
        rules
            .members()
            .all(|member| member.chain_key != Some(address)),
        "{} holds a trustee's chain key, which a node refuses as its wallet",
        path.display()
    );
    let record = saved.manifest.data_dir.join(WALLET_ADDRESS);
    if let Some(used) = saved.file(&record).and_then(file::text) {
        ensure!(
            used.trim() == address.to_string(),
            "{} holds the key of {address}, but the node last started with {}. Only if you have \
             replaced the wallet yourself, restart the node",
            path.display(),
            used.trim()
        );
    }
    Ok(())
}

fn read<'a>(saved: &'a Saved<'_>, path: &Path) -> Result<&'a [u8], FileError> {
    saved.file(path).ok_or_else(|| FileError::Io {
        action: "read",
        path: path.to_owned(),
        source: io::Error::other("it is not in the backup"),
    })
}

fn statement_key(saved: &Saved<'_>, path: &Path) -> Result<PublicKey> {
    Ok(SigningKey::parse(path, read(saved, path)?)?.public_key())
}

fn chain_key(
    saved: &Saved<'_>,
    path: &Path,
    password: Option<&Path>,
    rules: &Rules,
) -> Result<ChainKey> {
    Ok(match curve_of(rules) {
        Curve::Secp256k1 => EthereumKey::read_with(path, password, |path| read(saved, path))?
            .address()
            .into(),
        Curve::Ed25519 => ChainKey::Ed25519(statement_key(saved, path)?.bytes[..].try_into()?),
    })
}
