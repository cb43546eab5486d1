//! The file in which trustees pass a plan and their signatures on. It holds no hash, no call data
//! and no name of a token, so whoever edits it cannot hide what a trustee signs. It is TOML with
//! short lines, so that it survives email.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use quorate_chain::recovery::{Plan, Recovery, Signatures, Unsigned};
use quorate_protocol::payment::{Address, Token};
use quorate_protocol::{ClusterId, NodeId};
use serde::{Deserialize, Serialize};

use super::rules;
use super::sources::{Sources, failure};
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::Out;

/// Stands for the native asset among the addresses of tokens.
const NATIVE: &str = "native";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    to: String,
    /// It is only compared with the id that the user names.
    new_chain_id: Option<String>,
    tokens: Vec<String>,
    rules: String,
    amounts: BTreeMap<String, String>,
    /// These follow the amounts, so that a truncated file is refused and does not move less.
    parameters: BTreeMap<String, String>,
    #[serde(default)]
    signatures: BTreeMap<String, Vec<String>>,
}

pub(super) struct PlanFile {
    pub(super) plan: Plan,
    /// All tokens that the planner has named, including those that the plan does not move.
    tokens: Vec<Address>,
    /// What this process has built from the plan.
    pub(super) transactions: Vec<Unsigned>,
    /// The verified signatures.
    pub(super) signatures: Signatures,
}

impl PlanFile {
    pub(super) fn new(chain: &dyn Recovery, plan: Plan, tokens: Vec<Address>) -> Outcome<Self> {
        Ok(Self {
            transactions: chain.build(&plan).map_err(failure)?,
            plan,
            tokens,
            signatures: Signatures::new(),
        })
    }

    /// Reads a plan of the pinned cluster. An invalid signature is dropped with a warning, so that
    /// one trustee cannot block the others.
    pub(super) fn read(path: &Path, sources: &Sources, out: Out) -> Outcome<Self> {
        let name = path.display();
        let invalid = |why: &str| {
            let why = why.replace(char::is_control, " ");
            Failure::named("INVALID_PLAN", format!("{name} is not a valid recovery plan: {why}"))
                .hint("if you have several accounts, check that --account names the plan's. Otherwise ask its sender for the unchanged file, as an attachment. Nothing was signed or sent")
        };
        let text = files::read_text(path)?
            .replace('\r', "\n")
            .replace('\u{a0}', " ");
        // The line is not shown, because the user may have named a secret file by mistake.
        let stored: Stored = toml::from_str(&text).map_err(|why| invalid(why.message()))?;
        let (plan, tokens) = stored
            .plan(&sources.cluster_id)
            .map_err(|why| invalid(&why))?;
        let chain = sources.recovery(&plan.rules)?;
        let named = sources.new_chain_id(&plan.rules)?;
        if plan.new_chain_id != named {
            // The plan's id is not shown, so that nobody copies it.
            let id = named.as_ref().unwrap_or(&plan.rules.chain().chain_id);
            let message =
                format!("{name} is for another chain than {id:?}. Nothing was signed or sent");
            return Err(Failure::named("WRONG_CHAIN", message).hint(
                "if a Cosmos chain has announced an upgrade with a new id, every step needs \
                 --new-chain-id. Take the id from that announcement, and not from the plan or its sender",
 ));
        }
        let mut file = Self::new(&*chain, plan, tokens)?;
        for (trustee, signatures) in &stored.signatures {
            match file.verified(&*chain, trustee, signatures) {
                Some(valid) => file.signatures.extend([valid]),
                None => out.note(format!(
                    "warning: the signature of {trustee:?} in {name} is not valid, and is ignored. The plan may have been changed after it was signed"
                )),
            }
        }
        Ok(file)
    }

    fn verified(
        &self,
        chain: &dyn Recovery,
        trustee: &str,
        texts: &[String],
    ) -> Option<(NodeId, Vec<Vec<u8>>)> {
        let member = self.plan.rules.member(&trustee.parse().ok()?)?;
        let all = self.messages().enumerate().map(|(index, message)| {
            decode(texts.get(index)?)
                .filter(|it| chain.verifies(&self.plan.rules, member, message, it))
        });
        Some((member.node_id.clone(), all.collect::<Option<_>>()?))
    }

    pub(super) fn write(&self, path: &Path) -> Outcome {
        let amounts = self.plan.amounts.iter().map(|(token, units)| {
            let asset = token.as_ref().map_or(NATIVE, Address::as_str);
            (asset.to_owned(), units.to_string())
        });
        let signatures = self.signatures.iter();
        let signatures = signatures
            .map(|(name, all)| (name.to_string(), all.iter().map(|it| encode(it)).collect()));
        let stored = Stored {
            to: self.plan.to.to_string(),
            new_chain_id: self.plan.new_chain_id.clone(),
            tokens: self.tokens.iter().map(Address::to_string).collect(),
            rules: encode(&self.plan.rules.proof().encode_to_vec()),
            amounts: amounts.collect(),
            parameters: self.plan.parameters.clone(),
            signatures: signatures.collect(),
        };
        let body = toml::to_string_pretty(&stored).map_err(Failure::failed)?;
        let text = format!("# Review this plan with `quorate chain recover sign FILE`.\n{body}");
        files::write_atomically(path, text.as_bytes())
    }

    /// What each trustee signs.
    pub(super) fn messages(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.transactions.iter().flat_map(|it| &it.messages)
    }

    /// The assets of which nothing should remain.
    pub(super) fn assets(&self) -> BTreeSet<Token> {
        let named = self.tokens.iter().cloned().map(Some).chain([None]);
        named.chain(self.plan.amounts.keys().cloned()).collect()
    }
}

impl Stored {
    fn plan(&self, cluster_id: &ClusterId) -> Result<(Plan, Vec<Address>), String> {
        let rules = decode(&self.rules).ok_or("its rules are not valid Base64")?;
        let rules = rules::verify(&rules, cluster_id)?;
        let format = quorate_chains::payment_format(Some(&rules));
        let token = |text: &String| format.token(text).map_err(|why| format!("{text:?}: {why}"));
        let mut amounts = BTreeMap::new();
        for (asset, units) in &self.amounts {
            let token = (asset != NATIVE).then(|| token(asset)).transpose()?;
            let units = units.parse().map_err(|_| {
                format!("the amount {units:?} is not a whole number of the smallest unit")
            })?;
            if amounts.insert(token, units).is_some() {
                return Err(format!("it names {asset} twice"));
            }
        }
        if amounts.is_empty() {
            return Err("it moves nothing".into());
        }
        let plan = Plan {
            rules,
            to: format
                .address(&self.to)
                .map_err(|why| format!("{:?}: {why}", self.to))?,
            amounts,
            parameters: self.parameters.clone(),
            new_chain_id: self.new_chain_id.clone(),
        };
        Ok((
            plan,
            self.tokens.iter().map(token).collect::<Result<_, _>>()?,
        ))
    }
}

fn encode(bytes: &[u8]) -> String {
    bytes
        .chunks(48)
        .map(|it| STANDARD.encode(it) + "\n")
        .collect()
}

fn decode(text: &str) -> Option<Vec<u8>> {
    STANDARD
        .decode(String::from_iter(text.split_whitespace()))
        .ok()
}
