//! The three public files that trustees send to each other during `quorate setup`. They are TOML,
//! so that a trustee can read them, and so that they survive email and other line endings.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use prost::Message as _;
use quorate_bitcoin_commands::is_network;
use quorate_chains::genesis::GenesisParams;
use quorate_crypto::Ed25519Verifier;
use quorate_engine::PROTOCOL_VERSION;
use quorate_ethereum_commands::adopt::AdoptedSafe;
use quorate_ethereum_commands::init::network_name;
use quorate_protocol::ids::check_cluster_name;
use quorate_protocol::rules::{FIRST_PROTOCOL, LEAST_NAMED_PROTOCOL, Member, open_member};
use quorate_protocol::wire::{
    ChainTarget, CosmosNetwork, DissentPolicy, SignedMemberRecord, SilencePolicy,
};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};

use crate::chains::{Chain, Place};
use crate::failure::{Failure, Outcome};
use crate::files;

/// A file that one step writes and the next one reads.
pub(crate) trait SetupFile: Serialize + DeserializeOwned {
    /// The name of this kind of file.
    const KIND: &str;
    /// The step that writes it, and the step that reads it.
    const STEPS: [&str; 2];

    /// The name of the account, unless it is the trustees' first.
    fn account(&self) -> Option<&String> {
        None
    }

    fn read(path: &Path) -> Outcome<Self> {
        Self::parse(&read_lines(path)?, path)
    }

    fn parse(text: &str, path: &Path) -> Outcome<Self> {
        toml::from_str(text).map_err(|error| {
            let reader = step_that_reads::<Invitation>(text)
                .or_else(|| step_that_reads::<Enrolment>(text))
                .or_else(|| step_that_reads::<ClusterFile>(text));
            let why = match reader {
                Some(step) if step != Self::STEPS[1] => format!("it is for `setup {step}`"),
                _ => error.message().to_owned(),
            };
            // The line is not shown, because the user may have named a secret file by mistake.
            Failure::usage(format!(
                "{} is not a valid {}: {why}",
                path.display(),
                Self::KIND
            ))
            .hint(format!(
                "give the unchanged file that `setup {}` wrote",
                Self::STEPS[0]
            ))
        })
    }

    fn write(&self, path: &Path) -> Outcome {
        let body = toml::to_string(self).map_err(Failure::failed)?;
        let (kind, next) = (Self::KIND, Self::STEPS[1]);
        let text = format!(
            "# This {kind} is for Quorate's `setup {next}`. It contains no secrets.\n{body}"
        );
        files::write_atomically(path, text.as_bytes())
    }
}

/// The step that reads files of the kind `T`, if this text is such a file.
fn step_that_reads<T: SetupFile>(text: &str) -> Option<&'static str> {
    let is_valid = toml::from_str::<T>(text).is_ok() || toml::from_str::<Envelope<T>>(text).is_ok();
    is_valid.then_some(T::STEPS[1])
}

fn read_lines(path: &Path) -> Outcome<String> {
    Ok(files::read_text(path)?
        .replace("\r\n", "\n")
        .replace('\r', "\n"))
}

/// Carries the unchanged documents of all accounts in one file. A release that knows no envelopes
/// refuses it, because no document has these fields.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Envelope<T> {
    /// The name of the first account. A document that came without an envelope has none.
    pub(crate) first_account: Option<String>,
    /// In a cluster file, the certificate of the cluster CA, in PEM.
    pub(crate) ca: Option<String>,
    pub(crate) accounts: Vec<T>,
}

impl<T: SetupFile> SetupFile for Envelope<T> {
    const KIND: &str = T::KIND;
    const STEPS: [&str; 2] = T::STEPS;
}

impl<T: SetupFile> Envelope<T> {
    pub(crate) fn new(first_account: Option<String>, accounts: Vec<T>) -> Self {
        Self {
            first_account,
            ca: None,
            accounts,
        }
    }

    /// Reads an envelope or a single document. The result has at least one account.
    pub(crate) fn open(path: &Path) -> Outcome<Self> {
        let text = read_lines(path)?;
        if !text
            .parse::<toml::Table>()
            .is_ok_and(|it| it.contains_key("accounts"))
        {
            return Ok(Self::new(None, vec![T::parse(&text, path)?]));
        }
        let all = Self::parse(&text, path)?;
        let names = all
            .accounts
            .iter()
            .filter_map(|it| account_name(all.name(it)?).ok());
        if BTreeSet::from_iter(names).len() != all.accounts.len()
            || all.accounts.first().is_none_or(|it| it.account().is_some())
        {
            return Err(Failure::usage(format!(
                "{} is not a valid {}: it must begin with the first account, and name each account once",
                path.display(),
                T::KIND
            )));
        }
        Ok(all)
    }

    /// Whether the file is for all accounts, and not a single document.
    pub(crate) fn is_whole(&self) -> bool {
        self.first_account.is_some()
    }

    /// The name of a document's account, if the file is for all accounts.
    pub(crate) fn name<'a>(&'a self, part: &'a T) -> Option<&'a str> {
        let first = self.first_account.as_ref()?;
        Some(part.account().unwrap_or(first))
    }

    /// The name under which this file, or the answer to it, is sent. That of a single added account
    /// has the account in its middle.
    pub(crate) fn file_name(&self, stem: &str, ending: &str) -> String {
        match self.accounts.first().and_then(T::account) {
            Some(account) => format!("{stem}.{account}.{ending}"),
            None => format!("{stem}.{ending}"),
        }
    }

    /// Writes the file to the working directory, and returns its name.
    pub(crate) fn save(&self, stem: &str, ending: &str) -> Outcome<String> {
        let file = self.file_name(stem, ending);
        match &*self.accounts {
            [only] if !self.is_whole() => only.write(file.as_ref())?,
            _ => self.write(file.as_ref())?,
        }
        Ok(file)
    }
}

/// What the founder sends to each trustee.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Invitation {
    pub(crate) cluster: String,
    /// The trustees that are invited.
    pub(crate) trustees: BTreeSet<String>,
    /// The Ethereum network that the cluster pays on, if any.
    pub(crate) chain_id: Option<u64>,
    /// The id of a cluster that exists already.
    pub(crate) cluster_id: Option<String>,
    /// The certificate of the cluster CA, in PEM.
    pub(crate) ca: String,
    /// The terms of a cluster that does not exist yet.
    pub(crate) terms: Option<Terms>,
    /// The Bitcoin network that the cluster pays on, if any.
    pub(crate) bitcoin: Option<BitcoinTerms>,
    /// The network of Cosmos or Solana that the cluster pays on, if any.
    pub(crate) network: Option<Network>,
    /// Present if the cluster is a further account of trustees who are set up already.
    pub(crate) account: Option<AccountNames>,
}

/// How an invitation stores a network of Bitcoin.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BitcoinTerms {
    #[serde(deserialize_with = "bitcoin_network")]
    network: String,
    first_block: u64,
    confirmations: u32,
}

fn bitcoin_network<'a, D: Deserializer<'a>>(from: D) -> Result<String, D::Error> {
    let name = Some(String::deserialize(from)?).filter(|it| is_network(it));
    name.ok_or_else(|| D::Error::custom("the network of Bitcoin is not known"))
}

/// How an invitation stores a network of any later chain.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Network {
    chain: Chain,
    /// The chain id, or the genesis hash.
    id: String,
    fees: Option<Fees>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fees {
    prefix: String,
    denom: String,
    symbol: String,
    decimals: u32,
}

/// The name of an added account, and the name that the trustees' first account gets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AccountNames {
    pub(crate) name: String,
    pub(crate) first: String,
}

/// Checks the name of an account, which becomes part of paths and URLs.
pub(crate) fn account_name(text: &str) -> Result<String, String> {
    match check_cluster_name(text) {
        Ok(()) => Ok(text.to_owned()),
        Err(_) => Err(format!(
            "{text:?} is not a valid name for an account: use 1 to 63 characters from a-z 0-9 -"
        )),
    }
}

/// Whether two member records have a key in common.
pub(crate) fn share_a_key(one: &Member, other: &Member) -> bool {
    [&one.vote_key, &one.node_key]
        .iter()
        .any(|it| [&other.vote_key, &other.node_key].contains(it))
        || one.chain_key.is_some() && one.chain_key == other.chain_key
}

/// What a genesis will say, other than its members.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Terms {
    pub(crate) threshold: u32,
    pub(crate) dissent_aborts: bool,
    pub(crate) silence_bans: bool,
    pub(crate) vote_timeout_ms: u64,
    pub(crate) settle_window_ms: u64,
    pub(crate) clock_skew_ms: u64,
    pub(crate) call_gas: Option<u64>,
    /// Releases before protocol 9 refuse an invitation that has this field.
    #[serde(default, deserialize_with = "supported")]
    pub(crate) first_protocol: Option<u32>,
    /// The existing Safe that the cluster adopts, if any.
    pub(crate) safe: Option<AdoptedSafe>,
}

/// Refuses a version that this release cannot run, before the trustee has created any keys.
fn supported<'a, D: Deserializer<'a>>(from: D) -> Result<Option<u32>, D::Error> {
    match u32::deserialize(from)? {
        version @ LEAST_NAMED_PROTOCOL..=PROTOCOL_VERSION => Ok(Some(version)),
        version => Err(D::Error::custom(format!(
            "first_protocol is {version}, but this release needs at least {LEAST_NAMED_PROTOCOL} \
             and at most {PROTOCOL_VERSION}. Install the same release as the founder"
        ))),
    }
}

impl Terms {
    /// The protocol version that the cluster starts with.
    pub(crate) fn starts_with(&self) -> u32 {
        self.first_protocol.unwrap_or(FIRST_PROTOCOL)
    }

    pub(crate) fn params(&self, of: &Invitation) -> GenesisParams {
        let defaults = GenesisParams::new(&of.cluster, self.threshold);
        let mut chain = of.target();
        chain.call_gas = self.call_gas.unwrap_or_default();
        if let Some(safe) = &self.safe {
            // The owners' transaction and the trustees' acceptance take one nonce each.
            (chain.adopted, chain.first_nonce) = (true, u64::from(safe.nonce) + 2);
            chain.account = safe.address.to_lowercase();
        }
        GenesisParams {
            dissent: if self.dissent_aborts {
                DissentPolicy::Abort
            } else {
                DissentPolicy::Outvote
            },
            silence: if self.silence_bans {
                SilencePolicy::Ban
            } else {
                SilencePolicy::Mark
            },
            vote_timeout_ms: self.vote_timeout_ms,
            settle_window_ms: self.settle_window_ms,
            clock_skew_ms: self.clock_skew_ms,
            chain,
            first_protocol: self.first_protocol.unwrap_or(0),
            ..defaults
        }
    }
}

impl Invitation {
    /// An invitation that names only this network. Released versions fix the field of each chain.
    pub(crate) fn on(chain: Chain, target: &ChainTarget) -> Self {
        let (mut it, id) = (Self::default(), target.chain_id.clone());
        let fees = target.cosmos.clone().map(|it| Fees {
            prefix: it.prefix,
            denom: it.denom,
            symbol: it.symbol,
            decimals: it.decimals,
        });
        match chain {
            Chain::None | Chain::Ledger => {}
            Chain::Ethereum => it.chain_id = id.parse().ok(),
            Chain::Bitcoin => {
                it.bitcoin = Some(BitcoinTerms {
                    network: id,
                    first_block: target.first_block,
                    confirmations: target.confirmations,
                });
            }
            _ => it.network = Some(Network { chain, id, fees }),
        }
        it
    }

    pub(crate) fn place(&self) -> Place {
        match (self.chain_id, &self.bitcoin, &self.network) {
            (Some(id), ..) => Place(Chain::Ethereum, id.to_string()),
            (_, Some(it), _) => Place(Chain::Bitcoin, it.network.clone()),
            (.., Some(it)) => Place(it.chain, it.id.clone()),
            _ => Place(Chain::None, String::new()),
        }
    }

    pub(crate) fn chain(&self) -> Chain {
        self.place().0
    }

    /// The network, as the chain's part of a genesis. No change of the rules can alter it.
    pub(crate) fn target(&self) -> ChainTarget {
        let mut target = self.place().draft();
        if let Some(it) = &self.bitcoin {
            (target.first_block, target.confirmations) = (it.first_block, it.confirmations);
        }
        let fees = self.network.as_ref().and_then(|it| it.fees.as_ref());
        target.cosmos = fees.map(|it| CosmosNetwork {
            prefix: it.prefix.clone(),
            denom: it.denom.clone(),
            symbol: it.symbol.clone(),
            decimals: it.decimals,
        });
        target
    }

    /// Whether it names the network of these rules.
    pub(crate) fn is_on(&self, chain: &ChainTarget) -> bool {
        let own = self.target();
        own.kind == chain.kind && own == Self::on(self.chain(), chain).target()
    }

    /// The protocol version that the terms name, if any.
    pub(crate) fn named_protocol(&self) -> Option<u32> {
        self.terms.as_ref()?.first_protocol
    }

    /// The name of a first account that nobody has named.
    pub(crate) fn usual_name(&self) -> String {
        self.chain().flag().replace("none", "main")
    }

    /// The invited trustees, for a message.
    pub(crate) fn names(&self) -> String {
        Vec::from_iter(self.trustees.iter().map(|it| it.escape_debug().to_string())).join(", ")
    }

    /// Says what a trustee agrees to.
    pub(crate) fn summary(&self) -> String {
        let target = self.target();
        let (id, fees) = (
            target.chain_id.escape_debug(),
            target.cosmos.unwrap_or_default(),
        );
        let pays = match self.chain() {
            Chain::Ethereum => format!(
                "pays on {}",
                network_name(target.chain_id.parse().unwrap_or(0))
            ),
            Chain::Bitcoin => format!(
                "pays on Bitcoin (network {id}, from block {}, final at depth {})",
                target.first_block, target.confirmations
            ),
            Chain::Cosmos => format!(
                "pays on the Cosmos chain {id}, with fees in {} ({}, {} decimals)",
                fees.symbol.escape_debug(),
                fees.denom.escape_debug(),
                fees.decimals
            ),
            Chain::Solana => format!("pays on Solana, which is experimental (genesis hash {id})"),
            Chain::None | Chain::Ledger => {
                "issues decision certificates and pays on no chain".into()
            }
        };
        let pays = match self.terms.as_ref().and_then(|it| it.safe.as_ref()) {
            Some(safe) => format!("{pays}, from the existing Safe {}", safe.address),
            None => pays,
        };
        let pays = match &self.account {
            Some(AccountNames { name, first }) => {
                format!("has the account {name} beside {first}, and {name} {pays}")
            }
            None => pays,
        };
        let (cluster, names) = (&self.cluster, self.names());
        match &self.terms {
            Some(terms) => format!(
                "The cluster {cluster} {pays}. Any {} of {names} decide.\n\
                 The cluster starts with protocol {}.",
                terms.threshold,
                terms.starts_with()
            ),
            None => format!("The existing cluster {cluster} {pays}. It invites {names}."),
        }
    }
}

impl SetupFile for Invitation {
    const KIND: &str = "invitation";
    const STEPS: [&str; 2] = ["invite", "join"];

    fn account(&self) -> Option<&String> {
        self.account.as_ref().map(|it| &it.name)
    }
}

/// What a trustee sends back.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Enrolment {
    /// Where the other nodes reach the trustee's node.
    pub(crate) address: String,
    /// The signed member record.
    #[serde(with = "base64_lines")]
    pub(crate) member: Vec<u8>,
    /// The request for the node's TLS certificate, in PEM.
    pub(crate) csr: String,
    /// The account that the keys are for, unless it is the first. Its `csr` is then empty.
    pub(crate) account: Option<String>,
}

impl Enrolment {
    /// The enrolment of each account in a file.
    pub(crate) fn read_all(path: &Path) -> Outcome<Vec<Self>> {
        Ok(Envelope::open(path)?.accounts)
    }

    /// A file's enrolment for this added account, or for the first account.
    pub(crate) fn read_for(path: &Path, account: Option<&String>) -> Outcome<Self> {
        let mut all = Self::read_all(path)?;
        let found = all.iter().position(|it| it.account() == account);
        let own = all.swap_remove(found.unwrap_or(0));
        own.check_account(account, path).map(|()| own)
    }

    /// Checks that the keys are for this added account, or for the first account.
    pub(crate) fn check_account(&self, account: Option<&String>, path: &Path) -> Outcome {
        if self.account.as_ref() == account {
            return Ok(());
        }
        let [is, wanted] = [self.account.as_ref(), account].map(|it| {
            it.map_or("the first account".into(), |it| {
                format!("the account {it:?}")
            })
        });
        Err(Failure::usage(format!("{} is for {is}, not for {wanted}", path.display()))
            .hint("each account has its own keys. `quorate setup join`, without a file, writes an enrolment for all accounts that the trustee has joined"))
    }

    /// Verifies the member record. Errors name the file `path`.
    pub(crate) fn open(&self, cluster: &str, path: &Path) -> Outcome<(SignedMemberRecord, Member)> {
        let record = SignedMemberRecord::decode(&*self.member).unwrap_or_default();
        let member = open_member(&record, cluster, &Ed25519Verifier);
        let member = member.map_err(|why| Failure::usage(format!("{}: {why}", path.display())))?;
        Ok((record, member))
    }
}

impl SetupFile for Enrolment {
    const KIND: &str = "enrolment";
    const STEPS: [&str; 2] = ["join", "finish"];

    fn account(&self) -> Option<&String> {
        self.account.as_ref()
    }
}

/// What the founder makes of all enrolments.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClusterFile {
    /// A rules file: the rules from the genesis on, and the segments that began their epochs.
    #[serde(with = "base64_lines")]
    pub(crate) rules: Vec<u8>,
    /// The cluster CA's revocation list, in PEM.
    pub(crate) crl: String,
    /// The account, unless it is the first. The file then has no TLS certificates.
    pub(crate) account: Option<String>,
    pub(crate) nodes: BTreeMap<String, ClusterNode>,
}

/// The address and the TLS certificate of one trustee's node.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClusterNode {
    pub(crate) address: String,
    pub(crate) certificate: String,
}

impl SetupFile for ClusterFile {
    const KIND: &str = "cluster file";
    const STEPS: [&str; 2] = ["finish", "accept"];

    fn account(&self) -> Option<&String> {
        self.account.as_ref()
    }
}

/// Base64 in lines that are short enough for email.
mod base64_lines {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        let lines = bytes.chunks(48).map(|line| STANDARD.encode(line) + "\n");
        to.serialize_str(&String::from_iter(lines))
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Vec<u8>, D::Error> {
        let text: String = String::deserialize(from)?.split_whitespace().collect();
        STANDARD.decode(text).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_for_another_step_is_recognised_without_its_comment() {
        let envelope = Envelope::new(Some("main".into()), vec![Invitation::default()]);
        for text in [
            toml::to_string(&envelope),
            toml::to_string(&Invitation::default()),
        ] {
            let failure = ClusterFile::parse(&text.unwrap(), Path::new("file")).unwrap_err();
            assert_eq!(
                failure.message(),
                "file is not a valid cluster file: it is for `setup join`"
            );
        }
    }
}
