//! A model of the Safe and of the courier contract that stores its payment markers. No matter who
//! sends a call, the account executes only what t owners have signed for exactly this nonce.

use std::collections::{BTreeMap, BTreeSet};

use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::contracts::{COURIER, MULTI_SEND};
use quorate_ethereum_rules::repair::SafeState;
use quorate_ethereum_rules::{ChainAddress, Safe, SafeTx, Word, keccak};
use quorate_protocol::Rules;
use quorate_testkit::fake_approval;

use crate::world::chain::Mined;

/// How long an approval is.
const APPROVAL: usize = 65;

/// In the order of the account's list, and its threshold.
type Owners = (Vec<ChainAddress>, usize);

pub(super) fn owners_of(rules: &Rules) -> Owners {
    (
        rules.members().filter_map(|m| m.chain_address).collect(),
        rules.threshold(),
    )
}

/// An account, as the chain has it.
#[derive(Debug)]
pub(in crate::world) struct Account {
    pub(super) safe: Safe,
    /// From each block on; never empty.
    owners: Vec<(u64, Owners)>,
    /// What has used its nonces up: the first one's is 0.
    pub(super) done: Vec<Mined>,
    /// What the courier keeps: the payment and its block, by thing.
    marks: BTreeMap<Word, Word>,
    /// Payees that take nothing.
    pub(super) refusing: BTreeSet<ChainAddress>,
}

impl Account {
    pub(super) fn owners(&self) -> &Owners {
        &self.owners[self.owners.len() - 1].1
    }

    /// The account of these rules, if trustees own one.
    pub(super) fn of(rules: &Rules) -> Option<Self> {
        Some(Self {
            safe: rules.safe()?.clone(),
            owners: vec![(0, owners_of(rules))],
            done: Vec::new(),
            marks: BTreeMap::new(),
            refusing: BTreeSet::new(),
        })
    }

    pub(super) fn next_nonce(&self) -> u64 {
        self.done.len() as u64
    }

    /// What the chain shows to somebody who knows these rules.
    pub(super) fn state(&self, rules: &Rules) -> SafeState {
        let (owners, threshold) = self.owners().clone();
        let next = self.safe.handover_mark(rules.epoch() + 1, &[0; 32]);
        SafeState {
            nonce: self.next_nonce(),
            owners: quorate_ethereum_rules::Owners(owners),
            threshold,
            is_handed_on: self.marks.contains_key(&next.key),
        }
    }

    /// What a call would have the account do at a nonce, and its hash, if t of these owners have
    /// signed just that, ascending by who signed.
    pub(super) fn read(
        &self,
        call: &[u8],
        nonce: u64,
        (owners, t): &Owners,
    ) -> Option<(SafeTx, Word)> {
        let (tx, approvals) = read_execution(call, nonce)?;
        let message = self.safe.message(&tx);
        let signed = approvals.as_chunks::<APPROVAL>().0.iter().map(|approval| {
            owners
                .iter()
                .find(|owner| fake_approval(owner, &message) == approval)
        });
        let signed: Vec<_> = signed.take(*t).collect::<Option<_>>()?;
        let approved = signed.len() == *t && signed.is_sorted_by(|before, next| before < next);
        approved.then(|| (tx, keccak(&[&message])))
    }

    /// Somebody sends a call. What t owners do not want reverts, and is as if it had not been.
    pub(super) fn take(&mut self, call: &[u8], block: u64, poor: bool) -> Option<Mined> {
        let nonce = self.next_nonce();
        let (tx, hash) = self.read(call, nonce, self.owners())?;
        let packed = read_multi_send(&tx);
        // A repair sets no marker.
        let foreign = packed
            .and_then(read_packed)
            .is_none_or(|(to, ..)| to != COURIER.address);
        let payload = packed.map_or_else(|| tx.data.clone(), <[u8]>::to_vec);
        let payload = self.as_batch(&payload, &tx).unwrap_or(payload);
        let payee = packed.and_then(|packed| self.pay(packed, block, poor));
        let mut outputs = BTreeMap::<Vec<u8>, u64>::new();
        let first = payee.and(packed).and_then(read_packed);
        for (to, amount, ..) in
            std::iter::successors(first, |it| read_packed(it.3)).filter(|it| it.1 > 0)
        {
            *outputs.entry(to.0.into()).or_default() += u64::try_from(amount).unwrap_or(u64::MAX);
        }
        let mined = Mined {
            nonce,
            payload,
            tx_hash: hash.to_vec(),
            succeeded: foreign || payee.is_some(),
            block,
            foreign,
            payee,
            outputs: outputs.into_iter().collect(),
        };
        self.done.push(mined.clone());
        Some(mined)
    }

    /// The reserved form of packed calls, if they are a marker and several payments.
    fn as_batch(&self, packed: &[u8], tx: &SafeTx) -> Option<Vec<u8>> {
        let (.., calls) = read_packed(packed)?;
        let (to, mut amount, _, mut rest) = read_packed(calls)?;
        if rest.is_empty() || to == self.safe.account {
            return None;
        }
        while let Some((_, more, _, after)) = read_packed(rest) {
            (amount, rest) = (amount + more, after);
        }
        let (marker, amount) = (
            &packed[..packed.len() - calls.len()],
            u64::try_from(amount).ok()?,
        );
        Some(crate::calls::batch_payload(marker, amount, &tx.data))
    }

    /// Makes the calls of a multi-send, or none of them: gives whom it has paid.
    fn pay(&mut self, mut packed: &[u8], block: u64, poor: bool) -> Option<ChainAddress> {
        let mut marks = BTreeMap::new();
        let (mut payee, mut owners) = (None, None);
        while !packed.is_empty() {
            let (to, amount, data, rest) = read_packed(packed)?;
            packed = rest;
            if to == COURIER.address {
                let (thing, payment) = data.split_first_chunk::<32>()?;
                let mut mark: Word = payment.try_into().ok()?;
                mark[24..].copy_from_slice(&block.to_be_bytes());
                let taken = self.marks.contains_key(thing);
                if taken || marks.insert(*thing, mark).is_some() {
                    return None;
                }
            } else if to == self.safe.account {
                // A lack of funds stands in for any reason why a handover can fail.
                manage(owners.get_or_insert_with(|| self.owners().clone()), data)
                    .filter(|()| !poor)?;
                payee = marks
                    .keys()
                    .next()
                    .and_then(|it| ChainAddress::try_from(&it[..20]).ok());
            } else if self.refusing.contains(&to) || poor && amount > 0 {
                return None;
            } else {
                payee = Some(to);
            }
        }
        self.marks.extend(marks);
        self.owners.extend(owners.map(|owners| (block, owners)));
        payee
    }

    /// The value of a payment marker at a block.
    pub(super) fn mark(&self, thing: &Word, block: u64) -> Word {
        let there = self.marks.get(thing).filter(|mark| block_of(mark) <= block);
        there.copied().unwrap_or_default()
    }

    /// Drops the blocks from this height on, and returns their transactions, the last one first.
    pub(super) fn undo(&mut self, from: u64) -> Vec<Mined> {
        self.marks.retain(|_, mark| block_of(mark) < from);
        self.owners.retain(|(since, _)| *since < from.max(1));
        let stays = self.done.partition_point(|mined| mined.block < from);
        self.done.drain(stays..).rev().collect()
    }
}

/// What a Safe does when it calls itself; none where it reverts.
fn manage((owners, threshold): &mut Owners, call: &[u8]) -> Option<()> {
    let (last, args) = call.get(4..)?.as_chunks::<32>().0.split_last()?;
    let place = |owner: &Word| owners.iter().position(|known| known.0 == owner[12..]);
    match args {
        [] => {}
        [new] if place(new).is_none() => owners.insert(0, ChainAddress::try_from(&new[12..]).ok()?),
        [before, old] if place(before) == place(old)?.checked_sub(1) => {
            owners.remove(place(old)?);
        }
        _ => return None,
    }
    *threshold = number(last).filter(|t| (1..=owners.len()).contains(t))?;
    Some(())
}

fn block_of(mark: &Word) -> u64 {
    let block = mark.last_chunk().copied().unwrap_or_default();
    u64::from_be_bytes(block)
}

/// A word of a call's arguments.
fn word(args: &[u8], at: usize) -> Option<&Word> {
    args.get(32 * at..)?.first_chunk()
}

/// A word that is a small number.
fn number(word: &[u8]) -> Option<usize> {
    let (high, low) = word.split_last_chunk::<4>()?;
    let small = high.iter().all(|byte| *byte == 0);
    small.then(|| u32::from_be_bytes(*low) as usize)
}

/// The bytes that the word at this place points to.
fn bytes(args: &[u8], at: usize) -> Option<&[u8]> {
    let place = args.get(number(word(args, at)?)?..)?;
    place.get(32..)?.get(..number(word(place, 0)?)?)
}

/// What `execTransaction` is called with, and its signatures.
fn read_execution(call: &[u8], nonce: u64) -> Option<(SafeTx, &[u8])> {
    let args = call.get(4..)?;
    let none = [1, 5, 6, 7, 8].iter();
    if !none.copied().all(|at| word(args, at) == Some(&[0; 32])) {
        return None;
    }
    let tx = SafeTx {
        changes_owners: false,
        to: ChainAddress::try_from(&word(args, 0)?[12..]).ok()?,
        data: bytes(args, 2)?.to_vec(),
        delegates: number(word(args, 3)?)? == 1,
        gas: number(word(args, 4)?)? as u64,
        nonce,
    };
    Some((tx, bytes(args, 9)?))
}

/// The calls of a multi-send in the account's name, if it is one.
fn read_multi_send(tx: &SafeTx) -> Option<&[u8]> {
    let is_one = tx.delegates && tx.to == MULTI_SEND.address;
    bytes(tx.data.get(4..).filter(|_| is_one)?, 0)
}

/// The first of packed calls: to whom, what it pays, with what; and the others.
fn read_packed(packed: &[u8]) -> Option<(ChainAddress, u128, &[u8], &[u8])> {
    let (head, rest) = packed.split_at_checked(85)?;
    let to = ChainAddress::try_from(&head[1..21]).ok()?;
    let amount = u128::from_be_bytes(*head[..53].last_chunk()?);
    let (data, rest) = rest.split_at_checked(number(&head[53..])?)?;
    Some((to, amount, data, rest))
}
