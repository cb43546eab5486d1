//! Tests what a payment needs, for `quorate chain check`, and tests the start of proposed rules.

use quorate_chain::polled::stale;
use quorate_chain::{ChainError, Finding, Setup};
use quorate_cosmos_rules::{PADDED_BYTES, Payments, Transaction, fee_for, tag_of};
use quorate_protocol::Rules;
use quorate_protocol::multisig::start_number;
use quorate_protocol::payment::{Address, Transfer};

use crate::follower::USUAL_GAS;
use crate::price::Quote;
use crate::results::in_block;
use crate::rpc::{Node, broadcast, probe};
use crate::settings::CosmosSettings;

/// A payment for a simulation.
pub(crate) fn payment(rules: &Rules, it: &Transfer) -> Transaction {
    let format = Payments::of(rules.chain());
    Transaction {
        memo: it.memo.clone(),
        tag: tag_of(&[], false),
        ..probe(it.payee.as_str(), format.denom(it.token.as_ref()), it.units)
    }
}

/// Checks that the account of proposed rules is at the sequence that they name.
pub(crate) async fn check_sequence(node: &Node, rules: &Rules) -> Result<Finding, ChainError> {
    let chain = rules.chain();
    let (account, named) = (&chain.account, start_number(&chain.start).unwrap_or(0));
    let found = node.account(account).await?.1.map_or(0, |it| it.sequence);
    let is = match found == named {
        true => Ok(format!("the account {account} is at sequence {found}")),
        false => Err(format!(
            "the rules start at sequence {named}, but the account {account} is at {found}"
        )),
    };
    Ok(Finding::new("start", is))
}

/// Checks the sequence of proposed rules, and that their handover would succeed.
pub(crate) async fn check_start(
    settings: &CosmosSettings,
    rules: &Rules,
) -> Result<Finding, ChainError> {
    let (node, chain) = (settings.connect(rules).await?, rules.chain());
    let (account, mut is) = (&chain.account, check_sequence(&node, rules).await?.is);
    let format = Payments::of(chain);
    let (price, params) = (
        settings.price(&node, rules).await?.price,
        node.params().await?,
    );
    for denom in &chain.handover_assets {
        let old = rules.previous().map_or(rules, |it| it);
        let (has, fee) = (
            node.balance(&old.chain().account, denom, 0).await?,
            handover_fee(params.tx_size_cost_per_byte, price),
        );
        let tx = probe(account, denom, 1);
        if *denom == format.network.denom && has <= fee.into() {
            is = Err(format!(
                "a handover costs about {}, but the account has {}: send a deposit, or add --no-handover",
                format.native().write(fee.into()),
                format.native().write(has)
            ));
            break;
        } else if has > 0
            && let Err(why) = node.simulate(old, tx).await?
        {
            is = Err(format!(
                "the handover cannot move {denom} ({why}): leave it behind with `rules change --leave`, or name the other tokens with `rules propose --move`"
            ));
        }
    }
    Ok(Finding::new("start", is))
}

fn handover_fee(byte_gas: u64, price: u64) -> u64 {
    fee_for(
        USUAL_GAS.saturating_add(byte_gas.saturating_mul(PADDED_BYTES)),
        price,
    )
}

/// Offers each endpoint one byte, which is not a valid transaction. Any answer from a mempool shows
/// that the provider passes transactions on.
async fn check_sending(node: &Node) -> Finding {
    let answers = node.endpoints.each(|it| broadcast(it, &[0], 0)).await;
    let errors = Vec::from_iter(
        answers
            .iter()
            .filter_map(|it| Some(it.as_ref().err()?.to_string())),
    );
    if errors.is_empty() {
        return Finding::new("sending", Ok("the endpoints take transactions".into()));
    }
    // Other nodes can send, and a provider may refuse only what is not a valid transaction.
    Finding::warning(
        "sending",
        format!(
            "a test did not reach the mempool ({}). Check that your key for this provider may send \
         transactions",
            errors.join("; ")
        ),
    )
}

pub(crate) async fn check_chain(
    settings: &CosmosSettings,
    &Setup { rules, submits, .. }: &Setup<'_>,
    all: &mut Vec<Finding>,
) -> Result<(), ChainError> {
    let (chain, format) = (rules.chain(), Payments::of(rules.chain()));
    let node = Node::new(&settings.remote, &chain.chain_id)?;
    let tip = node.tip().await?;
    let compared = node.compare(tip).await;
    all.extend(Finding::of_endpoints(&node.endpoints, compared));
    all.push(Finding::new("network", Ok(chain.chain_id.clone())));
    all.push(Finding::new(
        "latest block",
        stale(tip.time_ms / 1_000).map_or(Ok(format!("block {}", tip.height)), Err),
    ));

    let (height, account) = node.account(&chain.account).await?;
    // The results of the latest block may still be on their way to the disk.
    let results = node
        .endpoints
        .first(|it| in_block(it, &chain.account, height.max(2) - 1))
        .await;
    let results = match results {
        Err(why) if why.is_gone() => Err(format!(
            "{why}. Without them no payment ends, so use an endpoint that does not discard ABCI responses"
        )),
        found => Ok(found.map(|_| "they are kept".into())?),
    };
    all.push(Finding::new("block results", results));

    let (params, n) = (node.params().await?, rules.total() as u64);
    let limits = format!(
        "a transaction may have {} keys, and a memo of {} bytes",
        params.tx_sig_limit, params.max_memo_characters
    );
    all.push(match () {
        () if params.tx_sig_limit < n => Finding::new(
            "limits",
            Err(format!(
                "{limits}. Nobody could spend from this account, so send it no money"
            )),
        ),
        () if params.max_memo_characters < 256 => Finding::warning(
            "limits",
            format!("{limits}. A payment with a longer memo would wait"),
        ),
        () => Finding::new("limits", Ok(limits)),
    });

    let (money, write) = (
        node.balance(&chain.account, format.denom(None), 0).await?,
        |it: u64| format.native().write(it.into()),
    );
    let Quote { price, source } = settings.price(&node, rules).await?;
    let has = format!("{} at {}", format.native().write(money), chain.account);
    if account.is_none() || money < fee_for(USUAL_GAS, price).into() {
        all.push(Finding::warning(
            "money",
            format!(
                "{has}, so nothing can be paid or simulated: send a small deposit, and check again"
            ),
        ));
    } else {
        all.push(Finding::new("money", Ok(has)));
        let transfer = Transfer {
            payee: Address::canonical(&chain.account),
            token: None,
            units: 1,
            memo: String::new(),
        };
        let simulated = match node.simulate(rules, payment(rules, &transfer)).await? {
            Err(why) => Err(node.frozen_fee_asset(rules).await?.unwrap_or(why)),
            gas => gas,
        };
        all.push(Finding::new(
            "simulation",
            simulated.map(|gas| format!("a payment uses {gas} gas")),
        ));
    }

    all.push(Finding::new(
        "gas price",
        Ok(format!(
            "{} {}, {source}",
            price as f64 / 1e6,
            format.denom(None)
        )),
    ));
    let (ceilings, one, handover) = (
        settings.ceilings(rules)?,
        fee_for(USUAL_GAS, price),
        handover_fee(params.tx_size_cost_per_byte, price),
    );
    let is = format!(
        "a payment costs about {} and a handover {}, chain.max_fee is {} and chain.max_daily_fees is {}",
        write(one),
        write(handover),
        write(ceilings.max_fee),
        write(ceilings.max_daily_fees)
    );
    all.push(match () {
        () if handover == u64::MAX => {
            let what = if one == u64::MAX {
                "a payment"
            } else {
                "a handover or a replacement"
            };
            let why = format!(
                "Quorate pays no fee above {}, which is too little for {what}",
                write(u64::MAX)
            );
            Finding {
                is_warning: one < u64::MAX,
                ..Finding::new("fee ceilings", Err(why))
            }
        }
        () if one > ceilings.max_fee.min(ceilings.max_daily_fees) => {
            Finding::new("fee ceilings", Err(format!("{is}: raise those settings")))
        }
        () if handover > ceilings.max_fee => Finding::warning(
            "fee ceilings",
            format!("{is}, so handovers and replacements would wait"),
        ),
        () => Finding::new("fee ceilings", Ok(is)),
    });
    if submits {
        all.push(check_sending(&node).await);
    }
    all.extend(Finding::of_rate_limits(&node.endpoints));
    Ok(())
}
