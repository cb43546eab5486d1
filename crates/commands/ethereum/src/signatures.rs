//! The signatures that a Safe's owners collect in a file, when no node signs for them.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;

use quorate_console::failure::{Failure, Outcome};
use quorate_console::files;
use quorate_console::output::Out;
use quorate_crypto::CachedVerifier;
use quorate_ethereum_rules::{ChainAddress, Owners};
use quorate_node::Config;
use quorate_protocol::{Rules, Verifier as _};
use quorate_signer::AccountKey;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
struct Signature {
    nonce: u64,
    owner: String,
    signature: String,
}

/// Nothing in it is trusted, because each signature is verified against the reader's own messages.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Signatures(Vec<Signature>);

/// The messages that owners sign, each with its nonce.
pub(super) type Messages = [(u64, Vec<u8>)];

impl Signatures {
    /// Adds this key's signatures, in the place of any that it has given before.
    pub(super) async fn sign(&mut self, key: &AccountKey, messages: &Messages) -> Outcome {
        let owner = key.address().to_string();
        for (nonce, message) in messages {
            let signature = hex::encode(key.sign(message).await.map_err(Failure::failed)?);
            self.0
                .retain(|it| (it.nonce, &it.owner) != (*nonce, &owner));
            self.0.push(Signature {
                nonce: *nonce,
                owner: owner.clone(),
                signature,
            });
        }
        Ok(())
    }

    /// The owners that have validly signed all messages, with their signatures. They are in the
    /// order of their addresses, as the Safe wants them.
    pub(super) fn of(
        &self,
        owners: &Owners,
        messages: &Messages,
    ) -> BTreeMap<ChainAddress, Vec<Vec<u8>>> {
        let verifier = CachedVerifier::default();
        let signed_by = |owner: &ChainAddress| {
            let name = owner.to_string();
            let valid = |(nonce, message): &(u64, Vec<u8>)| {
                let found = self
                    .0
                    .iter()
                    .find(|it| it.nonce == *nonce && it.owner == name)?;
                let signature = hex::decode(&found.signature).ok()?;
                verifier
                    .approves(owner, message, &signature)
                    .then_some(signature)
            };
            Some((*owner, messages.iter().map(valid).collect::<Option<_>>()?))
        };
        owners.0.iter().filter_map(signed_by).collect()
    }
}

/// The failure for a file of signatures that cannot be used.
pub(super) fn invalid_file(path: &Path, why: impl Display) -> Failure {
    Failure::named(
        "INVALID_FILE",
        format!("{} cannot be used: {why}", path.display()),
    )
    .hint("ask its sender for the file again, or name another with --file. Nothing was signed")
}

/// Reads a file of signatures, if it exists.
pub(super) fn read_file<T: DeserializeOwned>(path: &Path) -> Outcome<Option<T>> {
    let other = |why| {
        invalid_file(
            path,
            format!("it is not a file of signatures that this command has written ({why})"),
        )
    };
    let read = || serde_json::from_str(&files::read_text(path)?).map_err(other);
    path.exists().then(read).transpose()
}

pub(super) fn write_file(path: &Path, content: &impl Serialize) -> Outcome {
    files::write_atomically(
        path,
        &serde_json::to_vec_pretty(content).map_err(Failure::failed)?,
    )
}

/// Opens the configured chain key, or says why it cannot sign.
pub(super) async fn owner_key(
    config: &Config,
    known: &Rules,
    owners: &Owners,
    out: Out,
) -> Outcome<Option<AccountKey>> {
    let address = known
        .member(&config.node.node_id)
        .and_then(|it| it.chain_address);
    let key = match (config.chain.provider(known).keys().approver, address) {
        (None, _) => Ok(None),
        (Some(source), None) => source.find_account_key(None).await.map(Some),
        (Some(source), _) => source
            .account_key(
                quorate_signer::Curve::Secp256k1,
                address.map(Into::into),
                &config.node.data_dir,
            )
            .map(Some),
    };
    let key = key.map_err(Failure::usage)?;
    let key = key.filter(|it| owners.0.contains(&it.address()));
    if key.is_none() {
        out.note("warning: nothing was signed, because this configuration has no chain key that owns the Safe now. If your keys were replaced, repeat the command with your other configuration");
    }
    Ok(key)
}
