//! Finds the rules, the chain and the keys of a recovery in flags and in a node's configuration.
//! Only what a step needs is opened, because the rest of the node may be lost.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_chain::recovery::{Recovery, RecoveryError, new_id_advice};
use quorate_chain::{ChainError, curve_of, known_tokens};
use quorate_crypto::EthereumKeyError;
use quorate_http::Endpoint;
use quorate_node::config::ChainSection;
use quorate_protocol::payment::Address;
use quorate_protocol::{ClusterId, NodeId, Rules};
use quorate_signer::{AccountKey, KeySource, KeyUri, OpenError};

use super::args::ClusterArgs;
use super::rules;
use crate::chains::book_tokens;
use crate::failure::{Exit, Failure, Outcome};
use crate::files;
use crate::output::Out;

pub(super) const LATER_RULES: &str = "write a plan with later rules. Each node saves latest.rules \
    and decided-*.rules in its data directory, and --rules takes such a file from any trustee";

/// The tokens of the address book and of all handovers.
pub(super) struct KnownTokens {
    pub(super) all: Vec<Address>,
    /// Those of the address book, by their symbols in lower case.
    pub(super) by_symbol: BTreeMap<String, Address>,
}

pub(super) struct Sources {
    pub(super) cluster_id: ClusterId,
    chain: ChainSection,
    new_chain_id: Option<String>,
}

impl Sources {
    pub(super) fn online(mut args: ClusterArgs) -> Outcome<Self> {
        let url = args.rpc_url.take();
        if let Some(Err(why)) = url.as_deref().map(str::parse::<Endpoint>) {
            return Err(Failure::named("BAD_ENDPOINT", format!("--rpc-url: {why}")));
        }
        // The cookie is the password of the configured endpoint, so another one must not get it.
        let cookie = "chain.cookie_path";
        args.set
            .extend(args.rpc_cookie_path.take().map(|it| (cookie.into(), it)));
        if url.is_some() && args.config.is_some() && args.set.iter().all(|it| it.0 != cookie) {
            args.set.push((cookie.into(), String::new()));
        }
        Self::load(args, url)
    }

    pub(super) fn offline(args: ClusterArgs) -> Outcome<Self> {
        Self::load(args, Some(String::new()))
    }

    fn load(args: ClusterArgs, endpoints: Option<String>) -> Outcome<Self> {
        let chain = ChainSection::load(args.config.as_deref(), endpoints, &args.set);
        let chain = chain.map_err(Failure::bad_config)?;
        let pinned = chain
            .settings
            .parse("consensus.cluster_id")
            .map_err(Failure::bad_config)?;
        match (args.cluster_id, pinned) {
            (Some(given), Some(pinned)) if given != pinned => Err(Failure::usage(format!(
                "--cluster-id or QUORATE_CLUSTER_ID is {given}, but the configuration pins {pinned}"
            ))),
            (Some(cluster_id), _) | (_, Some(cluster_id)) => Ok(Self {
                cluster_id,
                chain,
                new_chain_id: args.new_chain_id,
            }),
            (None, None) => Err(Failure::usage("the cluster id is missing")
                .hint("add --config, or --cluster-id with the id from your own records")),
        }
    }

    /// The epochs in the given file, or else in all of the node's rules files. The latest comes
    /// first, and there is at least one.
    pub(super) fn epochs(&self, given: Option<&Path>, out: Out) -> Outcome<Vec<Arc<Rules>>> {
        let read = |path: &Path| {
            rules::verify(&files::read(path)?, &self.cluster_id).map_err(|why| {
                Failure::named("INVALID_RULES", format!("{}: {why}", path.display()))
            })
        };
        if let Some(path) = given {
            return Ok(read(path)?.history().cloned().collect());
        }
        let setting = |name| self.chain.settings.text(name).map(PathBuf::from);
        let saved = setting("node.data_dir").and_then(|it| it.read_dir().ok());
        let saved = saved.into_iter().flatten().flatten().map(|it| it.path());
        let saved = saved.filter(|it| it.extension().is_some_and(|it| it == "rules"));
        let mut all = Vec::new();
        for path in saved.chain(setting("consensus.rules_path")) {
            match read(&path) {
                Ok(rules) => all.extend(rules.history().cloned()),
                Err(why) => out.note(format!("warning: {}", why.message())),
            }
        }
        all.sort_by_key(|it| Reverse((it.epoch(), rules::is_proven(it), it.digest().0)));
        all.dedup();
        if all.is_empty() {
            return Err(
                Failure::named("INVALID_RULES", "the node has no valid rules file")
                    .hint("ask any trustee for its rules file, and name it with --rules"),
            );
        }
        Ok(all)
    }

    pub(super) fn recovery(&self, rules: &Rules) -> Outcome<Box<dyn Recovery + '_>> {
        self.chain.provider(rules).recovery().ok_or_else(|| {
            let place = rules.settlement().place();
            let message = format!("this cluster pays {place}, so it has no account that the trustees' chain keys can empty");
            Failure::named("RECOVERY_UNSUPPORTED", message)
        })
    }

    /// The id that the user has named, if it differs from that of the rules.
    pub(super) fn new_chain_id(&self, rules: &Rules) -> Outcome<Option<String>> {
        if self.new_chain_id.is_some() && !self.recovery(rules)?.procedure().can_change_id {
            return Err(Failure::usage("--new-chain-id applies only on Cosmos"));
        }
        Ok(self
            .new_chain_id
            .clone()
            .filter(|it| *it != rules.chain().chain_id))
    }

    /// Reads only the tokens of the address book, so that a mistake elsewhere in it does not matter. A
    /// damaged book is added to `not_searched`.
    pub(super) fn known_tokens(
        &self,
        epochs: &[Arc<Rules>],
        not_searched: &mut Vec<String>,
    ) -> KnownTokens {
        let setting = |name| self.chain.settings.text(name).map(PathBuf::from);
        let usual = setting("node.data_dir").map(|it| it.join(quorate_files::ADDRESS_BOOK));
        let path = setting("node.address_book").or(usual.filter(|it| it.exists()));
        let book = path.and_then(|path| {
            let book = files::read_text(&path)
                .ok()
                .and_then(|it| it.parse::<toml::Table>().ok());
            if book.is_none() {
                not_searched.push(format!(
                    "the address book {} cannot be read. To move its tokens, write a plan with --token",
                    path.display()
                ));
            }
            book
        });
        let format = quorate_chains::payment_format(epochs.first().map(|it| &**it));
        let by_symbol = book_tokens(&book.unwrap_or_default(), &*format);
        let all = Vec::from_iter(known_tokens(&*format, by_symbol.values().cloned(), epochs));
        KnownTokens { all, by_symbol }
    }

    /// Opens the chain key, and finds its member.
    pub(super) async fn chain_key(
        &self,
        given: Option<KeySource>,
        rules: &Rules,
    ) -> Outcome<(NodeId, AccountKey)> {
        let source = given
            .as_ref()
            .or(self.chain.provider(rules).keys().approver);
        let source = source.ok_or_else(|| {
            Failure::usage("the chain key is missing").hint("add --chain-key or --config")
        })?;
        // A Web3Signer holds many keys, so the trustee's name selects one.
        let name = self
            .chain
            .settings
            .parse("node.node_id")
            .map_err(Failure::bad_config)?;
        let own = name.and_then(|it: NodeId| rules.member(&it)?.chain_address);
        if own.is_none() && matches!(source, KeySource::Web3Signer(_)) {
            return Err(Failure::usage(
                "node.node_id must name the member whose key the Web3Signer holds",
            )
            .hint("add --set node.node_id=NAME"));
        }
        let key = source.find_chain_key(curve_of(rules), own).await?;
        let (address, epoch) = (key.id(), rules.epoch());
        match rules.members().find(|it| it.chain_key == Some(address)) {
            Some(member) => Ok((member.node_id.clone(), key)),
            None => Err(Failure::named(
                "NOT_AN_OWNER",
                format!("{address} is not a chain key of epoch {epoch}"),
            )
            .hint("name your key of that epoch with --chain-key. Nothing was signed")),
        }
    }

    pub(super) async fn wallet(
        &self,
        given: Option<KeySource>,
        rules: &Rules,
    ) -> Outcome<Option<AccountKey>> {
        let keys = self.chain.provider(rules).keys();
        let Some(source) = given.as_ref().or(keys.wallet) else {
            return Ok(None);
        };
        let opened = source
            .find_chain_key(
                curve_of(rules),
                keys.wallet_address.and_then(|it| it.address()),
            )
            .await;
        opened.map(Some).map_err(|error| {
            let hint = match error {
                OpenError::ChainKey(EthereumKeyError::NoPassword(_)) => {
                    "give its password file: with --wallet-password-file to `chain recover send`, \
                     or in the configuration that names the wallet"
                }
                _ => "any other wallet can pay the fees: name its key with --wallet-key",
            };
            Failure::from(error).hint(hint)
        })
    }
}

/// Reads a flag that names a key by its file or its URI.
pub(super) fn key(
    flag: &str,
    given: Option<String>,
    password: Option<PathBuf>,
) -> Outcome<Option<KeySource>> {
    if given.as_deref().is_some_and(KeyUri::is_meant) {
        return quorate_console::keys::uri(flag, given.as_ref());
    }
    Ok(given
        .map(PathBuf::from)
        .map(|path| KeySource::File { path, password }))
}

/// Gives a chain's error its reason, its exit code and advice.
pub(super) fn failure(error: RecoveryError) -> Failure {
    use RecoveryError as E;
    const REPEAT: &str = "it is safe to repeat the command, also with another --rpc-url";
    let (reason, exit, hint) = match &error {
        E::Chain(ChainError::Unavailable(_)) => ("CHAIN_UNAVAILABLE", Exit::Unavailable, REPEAT),
        E::Chain(ChainError::OtherChain { .. }) => (
            "WRONG_CHAIN",
            Exit::Usage,
            "name an endpoint of the cluster's chain with --rpc-url",
        ),
        E::OtherId { account_name, .. } => (
            "WRONG_CHAIN",
            Exit::Usage,
            &*new_id_advice(account_name.as_deref()),
        ),
        E::Unverified(_) => (
            "UNVERIFIED_COINS",
            Exit::Usage,
            "name an up-to-date endpoint with --rpc-url, and never one that the plan's sender has chosen. Or ask for a new plan from an endpoint that has all blocks",
        ),
        E::Untraceable(_) => (
            "OUTCOME_UNKNOWN",
            Exit::Failed,
            "look the plan's hashes up in a block explorer, or repeat the command at an endpoint that has all blocks. A new plan moves whatever remains",
        ),
        E::Chain(_) => return Failure::usage(error),
        E::Invalid(_) => return Failure::named("INVALID_PLAN", error),
        E::OtherOwners { .. } => ("OTHER_OWNERS", Exit::Failed, LATER_RULES),
        E::Outdated(_) => (
            "OUTDATED_PLAN",
            Exit::Failed,
            "stop all nodes, look at the account's history, and then write and sign a new plan",
        ),
        E::WouldFail(_) => (
            "WOULD_FAIL",
            Exit::Failed,
            "repeat the command later, or write a new plan, which leaves out tokens that cannot be moved. The signatures of this plan stay valid",
        ),
        E::NoWallet => ("NO_WALLET", Exit::Usage, "add --wallet-key"),
        E::NotSent(_) => ("NOT_SENT", Exit::Failed, REPEAT),
    };
    Failure::named(reason, error).ending(exit).hint(hint)
}
