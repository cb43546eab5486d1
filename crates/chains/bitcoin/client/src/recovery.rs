//! Empties the address of one epoch with transactions that its members sign outside the cluster.
//! The first transaction spends the anchor, which voids every attempt that waits for a block.

mod coins;
mod search;
mod sweep;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use bitcoin::consensus::serialize;
use bitcoin::{OutPoint, ScriptBuf};
use quorate_bitcoin_rules::{Account, LEAST_RATE, Payments, View, btc};
use quorate_chain::ChainError;
use quorate_chain::recovery::{
    Left, Plan, Procedure, Recovery, RecoveryError, Rest, Scope, Signatures, Unsigned, Wish,
    check_recipient,
};
use quorate_protocol::Rules;
use quorate_protocol::payment::{Address, Token};
use quorate_protocol::rules::Member;
use quorate_signer::{AccountKey, SignError};

use self::search::{Coin, Found, REMEDY};
use self::sweep::Sweep;
use crate::rpc::{Rpc, RpcError};
use crate::settings::BitcoinSettings;

/// The parameters that begin like this are the transactions, in order. No other one is signed.
const PSBT: &str = "psbt_";
/// The latest block when the plan was written.
const BLOCK: &str = "block";
/// The satoshis that the plan leaves behind, if that is known.
const LEFT: &str = "left";

/// The recovery of a multisig account.
pub(crate) struct CoinRecovery<'a>(pub(crate) &'a BitcoinSettings);

fn invalid(why: impl ToString) -> RecoveryError {
    RecoveryError::Invalid(why.to_string())
}

fn account_of(rules: &Rules) -> Result<&Account, RecoveryError> {
    Account::of(rules).ok_or_else(|| invalid("its rules name no Bitcoin account"))
}

fn recipient(rules: &Arc<Rules>, to: &Address) -> Result<ScriptBuf, RecoveryError> {
    check_recipient(rules, to)?;
    let payments =
        Payments::on(&rules.chain().chain_id).ok_or_else(|| invalid("its network is unknown"))?;
    Ok(payments
        .payee(to.as_str())
        .map_err(invalid)?
        .script_pubkey())
}

fn number(plan: &Plan, name: &str) -> Option<u64> {
    plan.parameters.get(name)?.parse().ok()
}

fn block_of(plan: &Plan) -> Result<u64, RecoveryError> {
    number(plan, BLOCK).ok_or_else(|| invalid("it does not name its block"))
}

fn amounts(sweeps: &[Sweep]) -> BTreeMap<Token, u128> {
    let total = sweeps.iter().map(|it| u128::from(it.pays)).sum();
    BTreeMap::from_iter((total > 0).then_some((None, total)))
}

fn sweeps_of(plan: &Plan) -> Result<Vec<Sweep>, RecoveryError> {
    let (account, to) = (account_of(&plan.rules)?, recipient(&plan.rules, &plan.to)?);
    let texts = plan.parameters.iter().filter(|it| it.0.starts_with(PSBT));
    let sweeps = Sweep::read_all(texts.map(|it| it.1), account, &to).map_err(invalid)?;
    match amounts(&sweeps) == plan.amounts {
        true => block_of(plan).map(|_| sweeps),
        false => Err(invalid("its amount is not what its transactions pay")),
    }
}

fn inputs_of(sweeps: &[Sweep]) -> BTreeSet<OutPoint> {
    let inputs = sweeps.iter().flat_map(|it| &it.tx().input);
    inputs.map(|it| it.previous_output).collect()
}

/// The first input of a transaction that the endpoint does not show as unspent.
async fn missing_input(rpc: &Rpc, sweep: &Sweep) -> Result<Option<OutPoint>, RpcError> {
    for input in &sweep.tx().input {
        if rpc.unspent(input.previous_output).await?.is_none() {
            return Ok(Some(input.previous_output));
        }
    }
    Ok(None)
}

/// The confirmations of each transaction. Fails if one that is in no block has lost an input.
async fn depths(rpc: &Rpc, plan: &Plan, sweeps: &[Sweep]) -> Result<Vec<u64>, RecoveryError> {
    let (block, height) = (block_of(plan)?, rpc.tip().await?.height);
    if height < block {
        let why = format!("the plan is of block {block}, but the endpoint is only at {height}");
        return Err(ChainError::Unavailable(why).into());
    }
    let (mut all, mut lost, mut seen) = (Vec::new(), None, View::default());
    let mut is_whole = true;
    for sweep in sweeps {
        let missing = missing_input(rpc, sweep).await?;
        let output = OutPoint::new(sweep.tx().compute_txid(), 0);
        let unspent = rpc.unspent(output).await?.map(|it| it.confirmations);
        if missing.is_some() && unspent.is_none() && !seen.coins.contains_key(&output) {
            // The recipient may have spent its coin, and a reorganisation may have moved it.
            let after = block.saturating_sub(plan.rules.chain().confirmations.into());
            let to = [sweep.tx().output[0].script_pubkey.clone()];
            (seen, is_whole) = rpc.received(&to, after).await?;
        }
        let spent = seen
            .coins
            .get(&output)
            .map(|it| seen.depth(it.mined.height));
        let depth = unspent.or(spent).unwrap_or(0);
        lost = lost.or(missing.filter(|_| depth == 0));
        all.push(depth);
    }
    let Some(coin) = lost else {
        return Ok(all);
    };
    if !is_whole {
        return Err(RecoveryError::Untraceable(format!(
            "the coin {coin} is spent, and no endpoint shows all blocks since the plan was written"
        )));
    }
    let why = format!("the coin {coin} is gone. A pending payment may have spent it");
    Err(match all.iter().any(|it| *it > 0) {
        true => RecoveryError::WouldFail(format!(
            "{why}. A part of the plan is executed, and the rest needs a new plan"
        )),
        false => RecoveryError::Outdated(why),
    })
}

#[async_trait(?Send)]
impl Recovery for CoinRecovery<'_> {
    /// An address belongs to the keys of its epoch for ever.
    async fn check_owners(&self, _: &Arc<Rules>) -> Result<(), RecoveryError> {
        Ok(())
    }

    fn procedure(&self) -> Procedure {
        Procedure {
            names_signers: false,
            has_coins: true,
            keeps_address: false,
            has_optional_checksum: false,
            has_memos: false,
            can_change_id: false,
            page: "docs/recover/money.md#on-bitcoin",
        }
    }

    async fn plan(&self, wish: Wish<'_>) -> Result<(Plan, Rest), RecoveryError> {
        let (mut plan, scope) = (wish.draft(), wish.scope);
        if !scope.tokens.is_empty() {
            return Err(invalid("Bitcoin has no tokens, so remove --token"));
        }
        let chosen = coins::choose(self.0, scope, &recipient(scope.rules, wish.to)?).await?;
        let (numbered, parameters) = ((1..).zip(&chosen.sweeps), &mut plan.parameters);
        parameters.extend(numbered.map(|(n, it)| (format!("{PSBT}{n:03}"), it.text())));
        parameters.insert(BLOCK.into(), chosen.height.to_string());
        parameters.extend(chosen.left.map(|it| (LEFT.into(), it.to_string())));
        plan.amounts = amounts(&chosen.sweeps);
        Ok((plan, chosen.rest))
    }

    fn build(&self, plan: &Plan) -> Result<Vec<Unsigned>, RecoveryError> {
        let (account, sweeps) = (account_of(&plan.rules)?, sweeps_of(plan)?);
        // The ceiling covers the whole plan, because a planner can split it as it likes.
        let fees = sweeps.iter().map(|it| it.fee).fold(0, u64::saturating_add);
        let max_fee = self.0.ceilings(&plan.rules)?.max_fee;
        if fees > max_fee {
            let (needs, most) = (btc(fees), btc(max_fee));
            return Err(invalid(format!(
                "its fees are {needs}, but chain.max_fee is {most}. Write a plan with a lower \
                 chain.fee_rate, or raise the ceiling with --set if you accept these fees"
            )));
        }
        let unsigned = |it: &Sweep| {
            let (tx, network) = (it.tx(), &plan.rules.chain().chain_id);
            let (first, more) = (tx.input[0].previous_output, tx.input.len() - 1);
            let rate = it.rate(account) / 1_000;
            Unsigned {
                hash: tx.compute_txid().to_string(),
                summary: format!(
                    "{} on the network {network}, with a fee of {} ({rate} sat/vB)",
                    match more {
                        0 => format!("the coin {first}"),
                        _ => format!("the coin {first} and {more} more"),
                    },
                    btc(it.fee)
                ),
                messages: it.digests.iter().map(Vec::from).collect(),
            }
        };
        Ok(sweeps.iter().map(unsigned).collect())
    }

    async fn check_facts(&self, plan: &Plan) -> Result<(), RecoveryError> {
        let stated = Vec::from_iter(sweeps_of(plan)?.into_iter().flat_map(|it| it.stated));
        let Some((first, _)) = stated.first() else {
            return Ok(());
        };
        if self.0.remote.endpoints.is_empty() {
            return Err(RecoveryError::Unverified(format!(
                "the coin {first} lacks its previous transaction, so only an endpoint can verify its \
                 amount and the fee"
            )));
        }
        let (rpc, script) = (
            self.0.rpc(&plan.rules)?,
            account_of(&plan.rules)?.address.script_pubkey(),
        );
        rpc.tip().await?;
        for (at, satoshis) in stated {
            let Some(found) = rpc.unspent(at).await?.filter(|it| it.script == script) else {
                return Err(RecoveryError::Unverified(format!(
                    "your endpoint does not show {at} as an unspent coin of the account"
                )));
            };
            if found.satoshis != satoshis {
                return Err(invalid(format!(
                    "it states {} for the coin {at}, but your endpoint shows {}. A false amount can \
                     turn money into a fee, so do not sign it, and tell the other trustees",
                    btc(satoshis),
                    btc(found.satoshis)
                )));
            }
        }
        Ok(())
    }

    async fn sign(&self, key: &AccountKey, message: &[u8]) -> Result<Vec<u8>, SignError> {
        let wrong = |_| SignError::Unavailable("a digest must have 32 bytes".into());
        Ok(key
            .sign_digest(message.try_into().map_err(wrong)?)
            .await?
            .to_vec())
    }

    fn verifies(&self, rules: &Rules, member: &Member, message: &[u8], signature: &[u8]) -> bool {
        let known = Account::of(rules).zip(message.try_into().ok());
        known.is_some_and(|(account, digest)| {
            account.verifies(&member.node_id, &[digest], signature)
        })
    }

    async fn send(
        &self,
        plan: &Plan,
        signatures: &Signatures,
        wallet: Option<AccountKey>,
    ) -> Result<Vec<String>, RecoveryError> {
        if wallet.is_some() {
            let why = "a Bitcoin account pays its own fees, so remove --wallet-key";
            return Err(ChainError::Settings(why.into()).into());
        }
        let (account, sweeps) = (account_of(&plan.rules)?, sweeps_of(plan)?);
        let rpc = self.0.rpc(&plan.rules)?;
        let (mut sent, mut range) = (Vec::new(), 0..0);
        for (sweep, depth) in sweeps.iter().zip(depths(&rpc, plan, &sweeps).await?) {
            range = range.end..range.end + sweep.digests.len();
            if depth > 0 {
                continue;
            }
            let own = signatures
                .iter()
                .filter_map(|(by, all)| Some((by.clone(), all.get(range.clone())?.concat())));
            let tx = account.complete(sweep.tx().clone(), &own.collect());
            let tx = tx.ok_or_else(|| invalid("it has too few signatures"))?;
            let txid = tx.compute_txid();
            rpc.send(&serialize(&tx)).await.map_err(|error| match error {
                RpcError::Refused { .. } => RecoveryError::NotSent(format!(
                    "transaction {txid} was not accepted, after {} others were sent: {error}. If \
                     its fee is too low, or a pending payment spends its coins, write a new plan \
                     with a higher chain.fee_rate",
                    sent.len()
                )),
                error => error.into(),
            })?;
            sent.push(txid.to_string());
        }
        Ok(sent)
    }

    async fn confirmations(&self, plan: &Plan) -> Result<Option<u64>, RecoveryError> {
        let all = depths(&self.0.rpc(&plan.rules)?, plan, &sweeps_of(plan)?).await?;
        Ok(all.into_iter().min())
    }

    /// Without a search of the unspent coins, it adds later deposits to what the plan has left.
    async fn remaining(&self, plan: &Plan, scope: Scope<'_>) -> Result<Rest, RecoveryError> {
        let (account, rpc) = (account_of(&plan.rules)?, self.0.rpc(&plan.rules)?);
        let (block, sweeps) = (block_of(plan)?, sweeps_of(plan)?);
        // An endpoint that lags would miss the latest deposits.
        let height = rpc.tip().await?.height;
        if height < block {
            let why = format!("the plan is of block {block}, but the endpoint is only at {height}");
            return Err(ChainError::Unavailable(why).into());
        }
        let (moved, mut earlier) = (inputs_of(&sweeps), None);
        let found = match Found::unspent(&rpc, scope, &moved).await? {
            Ok(found) => found,
            Err(why) => {
                let (later, is_whole) = rpc.received(&search::scripts(scope), block).await?;
                let mut found = Found::of(&later);
                found.coins.retain(|it| !moved.contains(&it.at));
                earlier = number(plan, LEFT).filter(|_| is_whole);
                match earlier {
   Some(_) => found.not_searched.push(format!(
                        "the blocks up to {block} were not searched again ({why}). What remains of \
                         their deposits is taken from the plan's file, and is not verified. Write a \
                         new plan to search them"
)),
   None => found.gap = Some(format!("not every block was searched ({why}). {REMEDY}")),
  }
                found
            }
        };
        let planned = sweeps.first().map_or(LEAST_RATE, |it| it.rate(account));
        let is_dust = |it: &Coin| {
            let rate = if it.height > block {
                LEAST_RATE
            } else {
                planned
            };
            !account.is_worth_spending(it.satoshis, rate)
        };
        let own = Vec::from_iter(sweeps.iter().map(|it| it.tx().compute_txid()));
        let mut rest = found.into_rest(&rpc, scope, &own, is_dust).await?;
        if let Some(satoshis) = earlier {
            let why = "the plan's file says so, which is not verified. A new plan searches again";
            rest.add(Left::new(&plan.rules, None, Some(satoshis.into())).because(why));
        }
        Ok(rest)
    }
}
