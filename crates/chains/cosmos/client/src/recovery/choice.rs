//! Chooses the denominations, the gas and the fee of a recovery.

use quorate_chain::recovery::{Left, Plan, RecoveryError, Rest, Scope};
use quorate_cosmos_rules::{MAX_DENOMS, PADDED_BYTES, Payments, fee_for};
use quorate_protocol::payment::Token;

use crate::rpc::{Node, probe};
use crate::settings::CosmosSettings;

/// Each denomination costs two requests, so only so many of the unknown ones are tried.
const MOST_TRIED: usize = 2 * MAX_DENOMS;

/// The gas for sending a denomination, with a margin, or else why it cannot be sent.
async fn gas_for(
    node: &Node,
    plan: &Plan,
    token: &Token,
) -> Result<Result<u64, String>, RecoveryError> {
    let format = Payments::of(plan.rules.chain());
    let tx = probe(plan.to.as_str(), format.denom(token.as_ref()), 1);
    let why = match node.simulate(&plan.rules, tx).await? {
        Ok(used) => return Ok(Ok(used.saturating_add(used / 2))),
        Err(why) => format!("its transfer would fail: {why}"),
    };
    Ok(Err(match token {
        None => node.frozen_fee_asset(&plan.rules).await?.unwrap_or(why),
        Some(_) => why,
    }))
}

/// Gives a plan its amounts and parameters, and returns what it leaves behind.
pub(super) async fn fill(
    settings: &CosmosSettings,
    node: &Node,
    scope: Scope<'_>,
    plan: &mut Plan,
) -> Result<Rest, RecoveryError> {
    let rules = scope.rules;
    let known = scope.assets();
    let address = &rules.chain().account;
    let format = Payments::of(rules.chain());
    let mut rest = node.survey(scope).await?;
    let native = format.native();
    let (height, Some(account)) = node.account(address).await? else {
        return Ok(rest);
    };
    let has = node.balance(address, format.denom(None), height).await?;
    let price = settings.price(node, rules).await?.price;
    // `fee_for` returns the largest number for a fee that needs more than 64 bits.
    let (ceiling, limit) = match settings.ceilings(rules)?.max_fee {
        u64::MAX => (u64::MAX - 1, "the most that Quorate can pay"),
        most => (most, "chain.max_fee"),
    };
    let cost = |gas| u128::from(fee_for(gas, price));
    let too_dear = |gas: u64| {
        let (most, what) = [(has, "the balance"), (ceiling.into(), limit)]
            .into_iter()
            .min()?;
        let fee = (u128::from(gas) * u128::from(price)).div_ceil(1_000_000);
        (cost(gas) > most).then(|| {
            format!(
                "the fee would be {}, but {what} is {}",
                native.write(fee),
                native.write(most)
            )
        })
    };
    // Whoever sees the signatures can pad the transaction until it runs out of gas.
    let padding = node
        .params()
        .await?
        .tx_size_cost_per_byte
        .saturating_mul(PADDED_BYTES);
    let refill = format!("send {address} some {} for the fee", native.symbol);
    let later = |why: String| {
        format!(
            "{why}. The denominations in --token come first. For the others, {refill} after this \
             plan, and write another plan"
        )
    };

    let own = Vec::from_iter(rest.left.extract_if(.., |left| left.is_at(rules)));
    let mut gas = 0_u64;
    for (tried, held) in own.into_iter().enumerate() {
        // A stranger's denomination must not cost the plan its padding.
        let reserve = if known.contains(&held.token) {
            0
        } else {
            padding
        };
        let is_first = gas == 0 && reserve == 0;
        // The first known denomination is planned even above the ceiling. Building the plan's
        // transaction then refuses the fee, and names the setting to raise.
        let excess = |gas: u64| {
            if is_first {
                None
            } else {
                too_dear(gas.saturating_add(reserve))
            }
        };
        if has == 0 {
            rest.add(held.because(format!("nothing pays for its transfer: {refill}")));
            continue;
        }
        let obstacle = if plan.amounts.len() >= MAX_DENOMS {
            Some(format!("a plan moves at most {MAX_DENOMS} denominations"))
        } else if tried >= known.len() + MOST_TRIED {
            excess(gas).or(Some(format!(
                "a plan tries only {} denominations",
                known.len() + MOST_TRIED
            )))
        } else {
            excess(gas)
        };
        if let Some(why) = obstacle {
            rest.add(held.because(later(why)));
            continue;
        }
        let units = node
            .balance(address, format.denom(held.token.as_ref()), height)
            .await?;
        match gas_for(node, plan, &held.token)
            .await?
            .map(|more| more.saturating_add(gas))
        {
            Err(why) => rest.add(held.because(why)),
            Ok(all) if is_first && cost(all) > has => {
                let fee = native.write(cost(all));
                rest.add(held.because(format!("its transfer costs {fee}: {refill}")));
            }

            Ok(all) => {
                if let Some(why) = excess(all) {
                    rest.add(held.because(later(why)));
                    continue;
                }
                gas = all;
                plan.amounts.insert(held.token.clone(), units);
                let units = held.units.map(|total| total.saturating_sub(units));
                let why = "it cannot be spent now. If it is vesting, write another plan later";
                rest.add(Left { units, ..held }.because(why));
            }
        }
    }
    match too_dear(gas.saturating_add(padding)) {
        _ if gas == 0 => {}
        None => gas = gas.saturating_add(padding),
        Some(why) => rest.warnings.push(format!(
            "the plan has no gas for padding, because {why}. Whoever sees the signatures can make \
             the transaction fail. That costs its fee and moves nothing, and you would then sign a \
             new plan"
        )),
    }
    let fee = fee_for(gas, price);
    // The fee also comes out of a native asset that cannot be transferred.
    let stays = rest
        .left
        .iter_mut()
        .find(|left| left.is_at(rules) && left.token.is_none());
    let payer = plan
        .amounts
        .get_mut(&None)
        .or(stays.and_then(|left| left.units.as_mut()));
    if let Some(units) = payer
        && gas > 0
    {
        *units = units.saturating_sub(fee.into());
    }
    plan.amounts.retain(|_, units| *units > 0);
    let numbers = [
        ("account_number", account.account_number),
        ("sequence", account.sequence),
        ("gas", gas),
        ("fee", fee),
    ];
    plan.parameters
        .extend(numbers.map(|(name, number)| (name.to_owned(), number.to_string())));
    Ok(rest)
}
