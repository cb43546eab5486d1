//! Solana with SOL and one token. The model reads each message without the product's code. A
//! transaction expires with its blockhash, and fails if its payment marker is frozen. An endpoint
//! accepts any priority fee, but only the next block can take what was sent. The gas wallets never
//! run out.

use std::collections::BTreeMap;

use fastrand::Rng;
use prost::Message as _;
use quorate_engine::Sighting;
use quorate_protocol::Rules;
use quorate_protocol::attempt::{Attempt, AttemptId, Cause, Draft, Item, Plan, Task};
use quorate_protocol::multisig::{Order, SimulationKey, Wait};
use quorate_protocol::sends::Sent;
use quorate_protocol::wire::{ChainOutcome, Reservation, SolanaAttempt, SolanaToken};
use quorate_solana_rules::{
    Account, FeePayer, Marker, Planner, Prospect, Pubkey, TOKEN, View, fee_at,
};

use super::model::{
    Asker, Candidate, Candidates, Content, Market, Model, Tokens, seen, spoiled_fees,
};
use crate::calls::{self, Cost, MINT};
use crate::plan::account::FUNDS;

/// For how many blocks a blockhash is valid, and after how many a block is final.
const VALID_BLOCKS: u64 = 60;
const FINAL_BLOCKS: u64 = 2;

/// The answer of an endpoint that works, to a transaction that has expired or would fail.
const REJECTED: &str = "the simulation has failed";

const RENT: u64 = 2_000;

/// The amount of a transfer that takes everything.
const ALL: u64 = u64::MAX;

const DECIMALS: u8 = 6;

/// A transfer between two token accounts.
struct TokenTransfer {
    source: Pubkey,
    target: Pubkey,
    /// The owner for whom the message opens the target.
    payee: Pubkey,
    mint: Pubkey,
    amount: u64,
    decimals: u8,
}

/// What a message asks for.
#[derive(Default)]
struct Message {
    /// The height of its blockhash.
    height: u64,
    priority_fee: u64,
    units: u64,
    multisig: Pubkey,
    marker: Pubkey,
    minted: u64,
    freezes: bool,
    transfers: Vec<(Pubkey, u64)>,
    token_transfers: Vec<TokenTransfer>,
    /// The next authority of the marker mint.
    successor: Option<Pubkey>,
}

fn number(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |sum, it| sum << 8 | u64::from(*it))
}

fn decode(attempt: &Attempt) -> Option<Message> {
    let mut rest = &*attempt.built.transaction;
    let mut take = |count: usize| rest.split_off(..count);
    let head = take(42)?;
    let keys = take(32 * usize::from(head[41]))?.as_chunks::<32>().0;
    let key = |at: &u8| keys.get(usize::from(*at)).copied().map(Pubkey);
    let mut it = Message {
        height: number(&head[8..16]),
        priority_fee: number(take(8)?),
        units: number(&take(8)?[..4]),
        ..Message::default()
    };
    let mut last_owner = None;
    for [program, accounts, length @ ..] in take(4 * usize::from(head[40]))?.as_chunks::<4>().0 {
        match (take((*accounts).into())?, take(number(length) as usize)?) {
            // This opens an associated token account.
            ([_, _, owner, _, _, _], [1]) if key(program)? != TOKEN => last_owner = key(owner),
            _ if key(program)? != TOKEN => {}
            // These are MintTo, FreezeAccount, UnwrapLamports, TransferChecked and SetAuthority.
            ([_, marker, by, ..], [7, amount @ ..]) => {
                (it.marker, it.multisig, it.minted) = (key(marker)?, key(by)?, number(amount))
            }
            ([marker, ..], [10]) => it.freezes = key(marker)? == it.marker,
            ([_, to, ..], [45, amount @ ..]) => it
                .transfers
                .push((key(to)?, amount.strip_prefix(&[1]).map_or(ALL, number))),
            ([source, mint, target, ..], [12, amount @ .., decimals]) => {
                it.token_transfers.push(TokenTransfer {
                    source: key(source)?,
                    target: key(target)?,
                    payee: last_owner?,
                    mint: key(mint)?,
                    amount: number(amount),
                    decimals: *decimals,
                });
            }
            (_, [6, _, 1, next @ ..]) => it.successor = Pubkey::read(next),
            _ => {}
        }
    }
    Some(it)
}

fn address_of(rules: &Rules) -> Pubkey {
    rules.chain().account.parse().unwrap_or_default()
}

fn blockhash(height: u64) -> Pubkey {
    let mut hash = Pubkey::default();
    hash.0[..8].copy_from_slice(&height.to_le_bytes());
    hash
}

/// What a simulation finds, if the account can pay at most `funds`.
fn simulate(item: &Item, funds: Cost) -> Result<Prospect, Wait> {
    let cost = match Order::read(&item.payload) {
        _ if item.task == Task::Cancel => Cost::default(),
        Some(Order::Pay { value, .. }) => calls::cost(&value),
        Some(Order::HandOver { assets, .. }) if assets.contains(&MINT.to_string()) => funds,
        _ => Cost::default(),
    };
    if cost.native > funds.native || cost.tokens > funds.tokens {
        return Err(Wait::new(Cause::Funds, "the account has too little"));
    }
    let token = (cost.tokens > 0).then(|| SolanaToken {
        mint: MINT.0.into(),
        is_token_2022: false,
        decimals: DECIMALS.into(),
        amount: cost.tokens,
    });
    Ok(Prospect {
        tokens: Vec::from_iter(token),
        rent: RENT,
    })
}

#[derive(Default)]
pub(super) struct Solana {
    height: u64,
    balances: BTreeMap<Pubkey, u64>,
    /// The token accounts, by their owners.
    tokens: BTreeMap<Pubkey, Tokens>,
    /// The multisig that can set markers.
    authority: Pubkey,
    /// The frozen markers, each with its height.
    markers: BTreeMap<Pubkey, (Marker, u64)>,
    /// The marker of each payload, because deriving it is slow.
    addresses: BTreeMap<Vec<u8>, Pubkey>,
    sent: Vec<AttemptId>,
    planners: BTreeMap<usize, Planner>,
}

impl Solana {
    pub(super) fn new(rules: &Rules) -> Self {
        let authority = address_of(rules);
        Self {
            authority,
            balances: [(authority, FUNDS)].into(),
            ..Self::default()
        }
    }

    /// A payload's marker, if it was frozen up to a height.
    fn marker(&mut self, rules: &Rules, payload: &[u8], height: u64) -> Option<(Pubkey, Marker)> {
        let address = *self
            .addresses
            .entry(payload.into())
            .or_insert_with(|| Account::marker(rules, payload));
        Some((
            address,
            self.markers.get(&address).filter(|it| it.1 <= height)?.0,
        ))
    }

    /// A transaction that fails costs the account nothing, so it is left out.
    fn execute(&mut self, candidate: &Candidate) -> Option<(AttemptId, bool)> {
        let it = decode(&candidate.attempt).filter(|_| self.is_next(candidate))?;
        let mut balances = self.balances.clone();
        for (to, amount) in it.transfers {
            let has = balances.entry(it.multisig).or_default();
            let amount = if amount == ALL { *has } else { amount };
            *has = has.checked_sub(amount)?;
            *balances.entry(to).or_default() += amount;
        }
        let mut tokens = self.tokens.clone();
        for transfer in it.token_transfers {
            let is_valid = transfer.mint == MINT
                && transfer.decimals == DECIMALS
                && transfer.source == it.multisig.token_account(MINT, TOKEN)
                && transfer.target == transfer.payee.token_account(MINT, TOKEN);
            if !is_valid {
                return None;
            }
            let source = tokens.get_mut(&it.multisig)?;
            source.held = source.held.checked_sub(transfer.amount)?;
            tokens
                .entry(transfer.payee)
                .or_default()
                .receive(transfer.amount);
        }
        self.tokens = tokens;
        let marker = it
            .minted
            .checked_sub(1)
            .map_or(Marker::Cancelled, Marker::Paid);
        self.markers
            .extend(it.freezes.then_some((it.marker, (marker, self.height))));
        (self.balances, self.authority) = (balances, it.successor.unwrap_or(self.authority));
        Some((candidate.attempt.built.id, true))
    }
}

impl Model for Solana {
    fn usual_price(&self) -> u64 {
        10_000
    }

    fn least_fee(&self, rules: &Rules, price: u64) -> u64 {
        RENT + fee_at(price, rules.threshold())
    }

    fn address(&self, rules: &Rules) -> Vec<u8> {
        address_of(rules).0.into()
    }

    fn read(&self, attempt: &Attempt) -> Option<Content> {
        let it = decode(attempt)?;
        let in_tokens = it.token_transfers.iter().map(|transfer| {
            (
                [transfer.payee.0, transfer.mint.0].concat(),
                transfer.amount,
            )
        });
        Some(Content {
            outputs: it
                .transfers
                .iter()
                .map(|(to, amount)| (to.0.to_vec(), *amount))
                .chain(in_tokens)
                .collect(),
            fee: it.priority_fee,
            size: it.units,
        })
    }

    fn height(&self) -> u64 {
        self.height
    }

    fn is_next(&self, candidate: &Candidate) -> bool {
        decode(&candidate.attempt).is_some_and(|it| {
            (it.height..it.height + VALID_BLOCKS).contains(&self.height)
                && it.multisig == self.authority
                && !self.markers.contains_key(&it.marker)
        })
    }

    fn may_execute(&self, candidate: &Candidate, _: &Candidates) -> bool {
        self.is_next(candidate)
    }

    fn relay(&mut self, _: Market, candidate: &Candidate, _: &[u8]) -> Sent {
        if !self.is_next(candidate) {
            return Sent::Failed(REJECTED.into());
        }
        self.sent.push(candidate.attempt.built.id);
        Sent::Held
    }

    fn mine(
        &mut self,
        market: Market,
        private: Option<&Candidate>,
        all: &Candidates,
    ) -> Vec<(AttemptId, bool)> {
        self.height += 1;
        let sent = std::mem::take(&mut self.sent)
            .into_iter()
            .map(|id| &all[&id]);
        let paying = sent.filter(|it| {
            !market.is_empty && it.content.price() >= market.price.max(market.landing)
        });
        private
            .into_iter()
            .chain(paying)
            .filter_map(|it| self.execute(it))
            .collect()
    }

    fn drop_waiting(&mut self) {
        self.sent.clear();
    }

    fn deposit(&mut self, rules: &Rules, units: u64, times: u8) {
        *self.balances.entry(address_of(rules)).or_default() += units * u64::from(times);
    }

    fn balance(&self, rules: &Rules) -> u64 {
        self.balances.get(&address_of(rules)).copied().unwrap_or(0)
    }

    fn tokens(&self, rules: &Rules) -> Tokens {
        self.tokens
            .get(&address_of(rules))
            .copied()
            .unwrap_or_default()
    }

    fn tokens_mut(&mut self, rules: &Rules) -> Option<&mut Tokens> {
        Some(self.tokens.entry(address_of(rules)).or_default())
    }

    fn recover(&mut self, rules: &Rules, left: u64) -> Option<()> {
        self.balances
            .insert(address_of(rules), left.min(self.balance(rules)))
            .map(drop)
    }

    fn plan(&mut self, asker: &Asker<'_>) -> Plan {
        let (work, wallet) = (asker.work, Pubkey([200 + asker.place as u8; 32]));
        let funds = match asker.lie {
            Some(_) => Cost::default(),
            None => Cost {
                native: self.balance(&work.rules),
                tokens: self.tokens(&work.rules).held,
            },
        };
        let mut view = View {
            blockhash: blockhash(asker.height),
            price: asker.price,
            wallet: work.submits.then_some(FeePayer {
                address: wallet,
                spendable: u64::MAX,
            }),
            is_funded: work.submits,
            ..View::default()
        };
        for (&nonce, item) in &work.items {
            view.landed.extend(
                self.marker(&item.rules, &item.payload, asker.height)
                    .map(|it| (nonce, it.1)),
            );
            view.prospects
                .insert(SimulationKey::new(nonce, item.task), simulate(item, funds));
        }
        self.planners.entry(asker.place).or_default().plan(
            work,
            &view,
            asker.node_id,
            asker.ceilings,
            asker.now_ms,
        )
    }

    fn sent(&mut self, asker: &Asker<'_>, id: AttemptId, answer: Sent) {
        let planner = self.planners.entry(asker.place).or_default();
        match answer {
            Sent::Failed(why) if why == REJECTED => planner.rejected(id, why, asker.now_ms),
            other => planner.sent(id, other, asker.now_ms),
        }
    }

    fn look(
        &mut self,
        asker: &Asker<'_>,
        reservation: &Reservation,
        is_concluded: bool,
    ) -> Option<Sighting> {
        let mut find = |height| self.marker(&asker.work.rules, &reservation.payload, height);
        Some(match find(asker.height.saturating_sub(FINAL_BLOCKS)) {
            _ if asker.lie.is_some() => seen(ChainOutcome::Confirmed, b"made up", 0),
            Some((at, Marker::Paid(_))) => seen(ChainOutcome::Confirmed, &at.0, 0),
            Some((at, _)) if is_concluded || asker.is_given_up(reservation.nonce) => {
                seen(ChainOutcome::Cancelled, &at.0, 0)
            }
            // The real client waits until a lagging endpoint must have the marker.
            None if is_concluded && find(u64::MAX).is_some() => return None,
            _ => Sighting::Unused { final_block: None },
        })
    }

    fn spoil(
        &mut self,
        asker: &Asker<'_>,
        rng: &mut Rng,
        honest: Option<Draft>,
    ) -> Option<Vec<Draft>> {
        let Draft { nonces, parameters } = honest?;
        let mut it = SolanaAttempt::decode(&*parameters).ok()?;
        // An attempt that names the liar can be completed only in private.
        if rng.bool() {
            let others = asker
                .work
                .rules
                .members()
                .filter(|it| it.node_id != *asker.node_id);
            it.signers = others
                .take(it.signers.len())
                .map(|it| it.node_id.to_string())
                .collect();
        }
        if rng.u32(0..8) == 0 {
            it.blockhash = blockhash(u32::MAX.into()).0.into();
        }
        if let Some(token) = it.tokens.first_mut() {
            match rng.u32(0..8) {
                0 => token.amount /= 2,
                1 => token.amount += 1,
                2 => token.decimals += 1,
                3 => it.tokens.clear(),
                _ => {}
            }
        }
        let draft = |priority_fee| Draft {
            nonces: nonces.clone(),
            parameters: SolanaAttempt {
                priority_fee,
                ..it.clone()
            }
            .encode_to_vec(),
        };
        Some(spoiled_fees(rng, it.priority_fee).map(draft).collect())
    }

    fn forget(&mut self, place: usize) {
        self.planners.remove(&place);
    }
}
