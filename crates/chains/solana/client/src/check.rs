//! Tests what a payment needs, for `quorate chain check`.

use quorate_chain::polled::stale;
use quorate_chain::{ChainError, Finding, Setup};
use quorate_solana_rules::steps::{self, MINT_BYTES, Steps, TOKEN_ACCOUNT_BYTES};
use quorate_solana_rules::{
    Account, CLOCK, CREATOR, Message, Pubkey, TOKEN, TOKEN_2022, fee_at, sol,
};

use crate::account::Checked;
use crate::account::{account_of, verify};
use crate::rpc::{Commitment, MOST_UNITS, Node, Quote, key_of};
use crate::settings::SolanaSettings;

pub(crate) async fn check_chain(
    settings: &SolanaSettings,
    setup: &Setup<'_>,
    all: &mut Vec<Finding>,
) -> Result<(), ChainError> {
    let rules = setup.rules;
    let node = settings.connect(rules).await?;
    let (slot, account) = (node.final_slot().await?, account_of(rules)?);
    let compared = node.compare(slot).await;
    all.extend(Finding::of_endpoints(&node.endpoints, compared));
    all.push(Finding::new("network", Ok(rules.chain().chain_id.clone())));
    let payer = setup.wallet.as_ref().map(key_of);
    let [clock, wallet] = node
        .these([CLOCK, payer.unwrap_or(CLOCK)], Commitment::Finalized(0))
        .await?;
    all.push(Finding::new(
        "latest block",
        stale(clock.clock_seconds()).map_or(Ok(format!("slot {slot} is final")), Err),
    ));

    let (verified, rent) = (
        verify(&node, rules, Checked::InForce).await?,
        node.rent().await?,
    );
    let exists = verified.is.is_ok() || verified.is_warning;
    all.push(verified);
    if exists {
        all.push(Finding::new(
            "money",
            Ok(sol(node.balance(account.address, rent, None).await?)),
        ));
    }
    let Quote { price, doubt } = node.price(&[Account::marker_mint_address(rules)]).await?;
    all.push(match doubt {
        Some(why) => Finding::warning("priority fee", why),
        None => Finding::new(
            "priority fee",
            Ok(format!(
                "transactions start at {price} micro-lamports for a compute unit"
            )),
        ),
    });
    let (ceilings, one) = (
        settings.ceilings(rules)?,
        fee_at(price, rules.threshold()) + 2 * rent.of(TOKEN_ACCOUNT_BYTES),
    );
    let is = format!(
        "a payment to a new token account costs {} with its rent, chain.max_fee is {} and chain.max_daily_fees is {}",
        sol(one),
        sol(ceilings.max_fee),
        sol(ceilings.max_daily_fees)
    );
    all.push(Finding::new(
        "fee ceilings",
        match one <= ceilings.max_fee.min(ceilings.max_daily_fees) {
            true => Ok(is),
            false => Err(format!("{is}: raise those settings")),
        },
    ));

    let Some(payer) = payer else {
        let why = "there is none, so other nodes send the payments, and nothing is simulated here";
        all.push(Finding::warning("gas wallet", why.into()));
        return Ok(());
    };
    let (has, payments) = (
        format!("{payer} has {}", sol(wallet.lamports)),
        wallet.lamports.saturating_sub(rent.empty_account) / one,
    );
    all.push(Finding::new(
        "gas wallet",
        match payments {
            0..3 => Err(format!(
                "{has}: send it at least {}",
                sol(rent.empty_account + 20 * one)
            )),
            _ => Ok(format!("{has}, enough for {payments} such payments")),
        },
    ));
    if !exists || payments < 3 {
        return Ok(());
    }

    let signers = Vec::from_iter(
        account
            .keys
            .iter()
            .take(rules.threshold())
            .map(|(_, key)| *key),
    );
    let mut payment = Steps {
        multisig: account.address,
        signers,
        payer,
        all: Vec::new(),
    };
    let mut modern = payment.clone();
    payment.mark(
        (Account::marker_mint_address(rules), TOKEN),
        Pubkey([1; 32]),
        1,
    );
    payment.pay_sol(payer, Some(0));
    let seed = &account.seed;
    modern.all = steps::create_mint(
        payer,
        rent.of(MINT_BYTES),
        seed,
        account.address,
        TOKEN_2022,
    );
    modern.mark((CREATOR.with_seed(seed, TOKEN_2022), TOKEN_2022), payer, 1);
    let message = |it: Steps| {
        Message::new(payer, &it.all, Pubkey::default(), (0, MOST_UNITS))
            .map_err(ChainError::Settings)
    };
    let (payment, modern) = (message(payment)?, message(modern)?);
    all.push(Finding::new("simulation", match node.simulate(&payment).await? {
        Ok(()) => Ok("the network has transactions of version 1, and the token instructions that move SOL".into()),
        Err(why) => Err(format!(
            "a payment would fail ({why}). The network and the endpoint need transactions of version 1, and \
             the token instructions WithdrawExcessLamports and UnwrapLamports"
        )),
    }));
    all.push(match node.simulate(&modern).await? {
        Ok(()) => Finding::new("Token-2022", Ok("it accepts the multisig".into())),
        Err(why) => Finding::warning("Token-2022", format!("it does not accept the multisig ({why}), so such tokens could never leave the account. It needs version 11")),
    });
    all.push(Finding::new("sending", may_send(&node, &payment).await?));
    all.extend(Finding::of_rate_limits(&node.endpoints));
    Ok(())
}

/// Sends a message without signatures and without a blockhash, which no chain can execute. An endpoint
/// that takes transactions objects only to that.
async fn may_send(node: &Node, message: &Message) -> Result<Result<String, String>, ChainError> {
    let sent = node
        .send_expecting(&message.signed(|_| None), &["signature", "blockhash"])
        .await;
    match sent {
        Err(why) if why.meaning().is_none() => Err(why.into()),
        Err(why) if !why.is_verdict() => Ok(Err(format!(
            "{why}. Check that the endpoint's plan and key allow sendTransaction, or add another endpoint"
        ))),
        _ => Ok(Ok("an endpoint takes transactions".into())),
    }
}
