//! Reads what a payment depends on: the payee, the mint, and the token accounts of both sides.

use std::collections::{BTreeMap, BTreeSet};

use quorate_chain::Doubt;
use quorate_chain::rpc::RpcError;
use quorate_invoice::Finding;
use quorate_solana_rules::steps::{MULTISIG_BYTES, TOKEN_ACCOUNT_BYTES};
use quorate_solana_rules::{
    Mint, Payment, Pubkey, SYSTEM, Stored, TOKEN, TOKEN_2022, WRAPPED_SOL, sol,
};

use crate::rpc::{Commitment, Node, Rent};

/// A token, with the account's and the payee's accounts for it.
struct TokenAccounts {
    mint: Mint,
    source: Pubkey,
    target: Pubkey,
}

/// What the extension `ImmutableOwner` adds to each associated account of Token-2022.
const IMMUTABLE_OWNER_BYTES: u64 = 5;

/// A payment that can be made correctly, if the account has the money.
#[derive(Clone, Debug)]
pub(crate) struct Payable {
    pub(crate) mint: Option<Mint>,
    /// The rent for a token account that the payee does not have yet.
    pub(crate) rent: u64,
    /// What the account holds of the asset.
    pub(crate) balance: u64,
    /// Why the payee may still get nothing.
    pub(crate) doubt: Option<Doubt>,
}

/// The SOL that a multisig can pay, given itself and its wrapped SOL account.
pub(crate) fn spendable(multisig: &Stored, wrapped: &Stored, rent: Rent) -> u64 {
    let own = multisig.lamports.saturating_sub(rent.of(MULTISIG_BYTES));
    own.saturating_add(
        wrapped
            .lamports
            .saturating_sub(rent.of(TOKEN_ACCOUNT_BYTES)),
    )
}

/// Only a wallet is known to be safe. Other addresses stay payable, because a vault is not a wallet.
fn doubt_about(payee: Pubkey, stored: &Stored) -> Option<Doubt> {
    let is_multisig =
        [TOKEN, TOKEN_2022].contains(&stored.owner) && stored.data.len() as u64 == MULTISIG_BYTES;
    if !is_multisig && (stored.owner != SYSTEM || !stored.data.is_empty()) {
        let why = format!(
            "{payee} is not a wallet, but an account of the program {}, so the money may be lost. \
             Ask the payee for the address of its wallet or vault",
            stored.owner
        );
        return Some(Doubt::new(Finding::NotAWallet, why));
    }
    (is_multisig || payee.is_keyless()).then(|| {
        let why = format!(
            "no private key controls {payee}. That is right for the vault of a multisig, but \
             otherwise the address is mistyped. If it is new to you, send a small amount first"
        );
        Doubt::new(Finding::KeylessPayee, why)
    })
}

fn doubt_about_token(mint: &Mint) -> Option<Doubt> {
    let why = format!(
        "the token {} has extension {} of Token-2022, which Quorate does not know, so the payee may \
         get another amount. Ask its issuer, or send a small amount first",
        mint.address, mint.unknown_extension?
    );
    Some(Doubt::new(Finding::PartlySimulated, why))
}

impl Node {
    async fn by_address(
        &self,
        addresses: impl Iterator<Item = Pubkey>,
    ) -> Result<BTreeMap<Pubkey, Stored>, RpcError> {
        let addresses = Vec::from_iter(BTreeSet::from_iter(addresses));
        let all = self.accounts(&addresses, Commitment::Confirmed).await?;
        Ok(addresses.into_iter().zip(all).collect())
    }

    /// Inspects payments from a multisig, with two requests for every hundred addresses.
    pub(crate) async fn inspect(
        &self,
        multisig: Pubkey,
        rent: Rent,
        payments: &[Payment],
    ) -> Result<Vec<Result<Payable, Doubt>>, RpcError> {
        let wrapped = multisig.token_account(WRAPPED_SOL, TOKEN);
        let named = Vec::from_iter(
            payments
                .iter()
                .flat_map(|payment| [Some(payment.payee), payment.mint])
                .flatten(),
        );
        let mut all = self
            .by_address(named.into_iter().chain([multisig, wrapped]))
            .await?;
        let read = |payment: &Payment| {
            let mint = payment.mint.map(|mint| all[&mint].mint(mint)).transpose();
            mint.map(|mint| {
                mint.map(|mint| TokenAccounts {
                    mint,
                    source: mint.account(multisig),
                    target: mint.account(payment.payee),
                })
            })
        };
        let tokens = Vec::from_iter(payments.iter().map(read));
        let accounts = Vec::from_iter(
            tokens
                .iter()
                .flatten()
                .flatten()
                .flat_map(|token| [token.source, token.target]),
        );
        all.extend(self.by_address(accounts.into_iter()).await?);

        let judge = |(payment, token): (&Payment, Result<Option<TokenAccounts>, String>)| {
            let payee = &all[&payment.payee];
            let refuse = |why| Doubt::new(Finding::UnpayablePayee, why);
            payee.check_payee(payment.payee).map_err(refuse)?;
            let Some(TokenAccounts {
                mint,
                source,
                target,
            }) = token.map_err(|why| Doubt::new(Finding::UnpayableToken, why))?
            else {
                if payee.lamports.saturating_add(payment.amount) < rent.empty_account {
                    return Err(refuse(format!(
                        "{} is a new address, which cannot receive less than {}",
                        payment.payee,
                        sol(rent.empty_account)
                    )));
                }
                return Ok(Payable {
                    doubt: doubt_about(payment.payee, payee),
                    mint: None,
                    rent: 0,
                    balance: spendable(&all[&multisig], &all[&wrapped], rent),
                });
            };
            let source = &all[&source];
            let target = &all[&target];
            if source.is_frozen() {
                return Err(Doubt::new(
                    Finding::UnpayableToken,
                    format!(
                        "the issuer of {} has frozen the account's tokens",
                        mint.address
                    ),
                ));
            }
            target.check_target(payment.payee, &mint).map_err(refuse)?;
            // A new account of Token-2022 needs the extensions that the account's own has.
            let least_bytes = match mint.program == TOKEN_2022 {
                true => TOKEN_ACCOUNT_BYTES + IMMUTABLE_OWNER_BYTES,
                false => TOKEN_ACCOUNT_BYTES,
            };
            let bytes = (source.data.len() as u64).max(least_bytes);
            let has_account = target.units().is_some();
            let rent = if has_account { 0 } else { rent.of(bytes) };
            Ok(Payable {
                doubt: doubt_about(payment.payee, payee).or_else(|| doubt_about_token(&mint)),
                mint: Some(mint),
                rent,
                balance: source.units().unwrap_or(0),
            })
        };
        Ok(payments.iter().zip(tokens).map(judge).collect())
    }

    /// What a multisig holds of an asset, even if it cannot be paid.
    pub(crate) async fn balance(
        &self,
        multisig: Pubkey,
        rent: Rent,
        mint: Option<Pubkey>,
    ) -> Result<u64, RpcError> {
        let Some(mint) = mint else {
            let [own, wrapped] = self
                .these(
                    [multisig, multisig.token_account(WRAPPED_SOL, TOKEN)],
                    Commitment::Confirmed,
                )
                .await?;
            return Ok(spendable(&own, &wrapped, rent));
        };
        let both = self
            .these(
                [TOKEN, TOKEN_2022].map(|program| multisig.token_account(mint, program)),
                Commitment::Confirmed,
            )
            .await?;
        Ok(both.iter().find_map(Stored::units).unwrap_or(0))
    }
}
