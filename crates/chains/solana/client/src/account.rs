//! Creates the multisig and the marker mint, and verifies what somebody has created.

use quorate_chain::rpc::RpcError;
use quorate_chain::{ChainError, Finding};
use quorate_protocol::{Rules, command};
use quorate_signer::AccountKey;
use quorate_solana_rules::steps::{self, MINT_BYTES, MULTISIG_BYTES};
use quorate_solana_rules::{Account, Payment, Pubkey, Stored, TOKEN, WRAPPED_SOL};

use crate::rpc::{Commitment, Node, has_called, key_of};

pub(crate) fn account_of(rules: &Rules) -> Result<&Account, RpcError> {
    Account::of(rules)
        .ok_or_else(|| RpcError::Unavailable("the rules name no Solana account".into()))
}

/// Why the account cannot pay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Missing,
    OtherKeys,
    OtherAuthority,
    /// Markers exist that the replicated log does not explain.
    Used,
}

impl Fault {
    fn what(self) -> &'static str {
        match self {
            Self::Missing => "the account does not exist yet, or is not final",
            Self::OtherKeys => "the multisig does not have the keys and the threshold of the rules",
            Self::OtherAuthority => "the multisig does not control the marker mint",
            Self::Used => "the marker mint has markers that this node's log does not explain",
        }
    }

    pub(crate) fn advice(self, account_name: Option<&str>) -> String {
        let advice = match self {
            Self::Missing => {
                let create = command!(on account_name, "quorate chain create --config FILE");
                format!("one trustee runs {create}. Send no money until then")
            }
            _ => "send no money, and follow \"When the account is wrong\" in docs/chains/solana.md"
                .into(),
        };
        format!("{}: {advice}", self.what())
    }

    fn of_proposal(self) -> String {
        let advice = match self {
            Self::Missing => "If that is still so in a minute, propose the change again",
            Self::OtherKeys => "Somebody else could take the money, so tell the other trustees",
            Self::OtherAuthority | Self::Used => {
                "Follow \"When the account is wrong\" in docs/chains/solana.md"
            }
        };
        format!("{}. {advice}", self.what())
    }
}

/// Judges the multisig and the marker mint. A handover may have given the mint to the `successor`.
pub(crate) fn fault_of(
    account: &Account,
    [multisig, mint]: [&Stored; 2],
    successor: Option<Pubkey>,
    is_new: bool,
) -> Option<Fault> {
    if multisig.data.is_empty() || mint.data.is_empty() {
        return Some(Fault::Missing);
    }
    // Anybody can create an account at these addresses, so their contents must be checked.
    if !multisig.is_multisig(account) {
        return Some(Fault::OtherKeys);
    }
    match mint.marker_mint() {
        Some(mint) if is_new && mint.supply > 0 => Some(Fault::Used),
        Some(mint) if mint.authority == account.address || Some(mint.authority) == successor => {
            None
        }
        _ => Some(Fault::OtherAuthority),
    }
}

/// Which account is verified.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Checked {
    InForce,
    Proposal,
    /// That of a proposal, without the history of a marker mint that is already in use. Endpoints prune
    /// that history, and a trustee could make it too long to read in order to block its own removal.
    Destination,
}

/// Verifies the final state of an account. Before a handover, the marker mint belongs to the previous one.
pub(crate) async fn verify(
    node: &Node,
    rules: &Rules,
    checked: Checked,
) -> Result<Finding, ChainError> {
    let is_proposed = checked != Checked::InForce;
    let account = account_of(rules)?;
    let mint = Account::marker_mint_address(rules);
    let founder = Account::founder(rules);
    let [multisig, stored] = node
        .these([account.address, mint], Commitment::Finalized(0))
        .await?;
    // The token accounts of an earlier multisig have a later one as their delegate, with removed keys.
    let mut earlier = rules.previous().into_iter().flat_map(Rules::history);
    if is_proposed && earlier.any(|old| old.chain().account == rules.chain().account) {
        return Ok(Finding::new(
            "account",
            Err("these rules return to the multisig of an earlier epoch".into()),
        ));
    }
    let is_new = is_proposed && founder.epoch() == rules.epoch();
    let holder = match rules.previous() {
        Some(previous) if is_proposed && !is_new => Account::of(previous),
        _ => None,
    };
    if let Some(fault) = fault_of(
        account,
        [&multisig, &stored],
        holder.map(|holder| holder.address),
        is_new,
    ) {
        let why = if is_proposed {
            fault.of_proposal()
        } else {
            fault.advice(node.account_name.as_deref())
        };
        return Ok(Finding::new("account", Err(why)));
    }
    let right = format!(
        "{} has the trustees' keys, and can take deposits",
        account.address
    );
    if checked == Checked::Destination && !is_new {
        return Ok(Finding::new("account", Ok(right)));
    }
    // Whoever controlled the mint first could have frozen markers. The history of a mint that has
    // made a thousand payments is too long to read, and was checked when it was new.
    // Anybody can make the history of an unused mint that long.
    let has_supply = stored.marker_mint().is_some_and(|mint| mint.supply > 0);
    let has_paid = !is_new && has_supply;
    let (history, is_complete) = node.oldest(mint, if has_paid { 1 } else { 200 }).await?;
    let data = steps::mint_data(account_of(founder)?.address);
    let mut is_proven = !is_complete && has_paid;
    for landed in history.iter().take(20) {
        let called = node
            .endpoints
            .first(|server| has_called(server, &landed.signature, (TOKEN, mint), &data));
        is_proven = is_proven || called.await?;
    }
    let why = "the endpoint does not show that the multisig has controlled the marker mint since its \
               creation. Check with an endpoint that has the full history, and send no money if that fails too";
    Ok(match is_proven {
        true => Finding::new("account", Ok(right)),
        false if has_supply => Finding::warning(
            "account",
            format!("{} has the trustees' keys, but {why}", account.address),
        ),
        false => Finding::new("account", Err(why.into())),
    })
}

/// Why the handover to these rules could not move one of its tokens.
pub(crate) async fn unmovable(node: &Node, rules: &Rules) -> Result<Option<String>, ChainError> {
    let old = account_of(rules.previous().map_or(rules, |previous| previous))?.address;
    let payee = account_of(rules)?.address;
    let mints = rules
        .chain()
        .handover_assets
        .iter()
        .filter_map(|asset| asset.parse().ok());
    let payments = Vec::from_iter(mints.map(|address| Payment {
        payee,
        mint: Some(address),
        amount: 0,
    }));
    let refusal = node
        .inspect(old, node.rent().await?, &payments)
        .await?
        .into_iter()
        .find_map(Result::err);
    Ok(refusal.map(|doubt| {
        format!(
            "the handover would fail, because {}: leave that token behind with `rules change --leave`, or name the other tokens with `rules propose --move`",
            doubt.detail
        )
    }))
}

/// Creates whatever is missing of the multisig, the marker mint and the token accounts.
pub(crate) async fn create(
    node: &Node,
    rules: &Rules,
    wallet: &AccountKey,
    mints: &[Pubkey],
) -> Result<Vec<Finding>, ChainError> {
    let account = account_of(rules)?;
    let payer = key_of(wallet);
    let rent = node.rent().await?;
    let (seed, mint) = Account::marker_mint(rules);
    let [multisig, stored] = node
        .these([account.address, mint], Commitment::Confirmed)
        .await?;
    let mut all = Vec::new();
    if multisig.data.is_empty() {
        all.extend(steps::create_multisig(
            payer,
            rent.of(MULTISIG_BYTES),
            account,
        ));
        all.push(steps::open(payer, account.address, (WRAPPED_SOL, TOKEN)));
    }
    if stored.data.is_empty() && Account::founder(rules).chain().account == rules.chain().account {
        all.extend(steps::create_mint(
            payer,
            rent.of(MINT_BYTES),
            &seed,
            account.address,
            TOKEN,
        ));
    }
    let mut found = Vec::new();
    if !all.is_empty() {
        found.push(Finding::new(
            "creation",
            Ok(format!("transaction {}", node.execute(wallet, &all).await?)),
        ));
    }
    let mut opened = Vec::new();
    for (address, stored) in mints
        .iter()
        .zip(node.accounts(mints, Commitment::Confirmed).await?)
    {
        let mint = stored.mint(*address).map_err(ChainError::Settings)?;
        let own = mint.account(account.address);
        if node.these([own], Commitment::Finalized(0)).await?[0]
            .units()
            .is_none()
        {
            opened.push(steps::open(
                payer,
                account.address,
                (*address, mint.program),
            ));
        }
        found.push(Finding::new(
            "token account",
            Ok(format!(
                "{own} holds the account's {address}. Give this token account to no exchange, \
                 because a sender that takes it for a wallet loses the money"
            )),
        ));
    }
    // Each new account takes up to seven of a transaction's 64 instructions.
    for some in opened.chunks(8) {
        node.execute(wallet, some).await?;
    }
    Ok(found)
}
