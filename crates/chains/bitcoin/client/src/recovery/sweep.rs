//! Builds the transactions of a recovery, and stores them in a plan as PSBTs.
//!
//! A signature covers only the amount of its own input. Without the previous transactions, a planner
//! could therefore understate other inputs in two plans, and turn the difference into a fee. If such
//! a transaction is pruned, each signer asks its own endpoint for the amount instead.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bitcoin::absolute::LockTime;
use bitcoin::transaction::Version;
use bitcoin::{Amount, OutPoint, Psbt, ScriptBuf, Sequence, Transaction, TxIn, TxOut};
use quorate_bitcoin_rules::{Account, DUST, MAX_DEPOSITS, btc};

/// As many inputs as an attempt can have, which nodes relay even with 20 of 20 keys.
pub(super) const MAX_INPUTS: usize = MAX_DEPOSITS + 1;

/// Where the amount of an input comes from.
#[derive(Clone, Copy)]
pub(super) enum Origin<'a> {
    /// The transaction that has created the coin.
    Proven(&'a Transaction),
    /// The planner's statement, in satoshis.
    Stated(u64),
}

/// One transaction that moves coins of the account to the recipient.
pub(super) struct Sweep {
    psbt: Psbt,
    pub(super) pays: u64,
    pub(super) fee: u64,
    /// The coins whose amounts the plan does not prove.
    pub(super) stated: Vec<(OutPoint, u64)>,
    /// What a trustee signs for each input.
    pub(super) digests: Vec<[u8; 32]>,
}

impl Sweep {
    /// An error is a human-readable reason.
    pub(super) fn new(
        account: &Account,
        coins: &[(OutPoint, Origin)],
        to: &ScriptBuf,
        pays: u64,
    ) -> Result<Self, String> {
        if !(1..=MAX_INPUTS).contains(&coins.len()) {
            return Err(format!("a transaction must have 1 to {MAX_INPUTS} inputs"));
        }
        let input = |it: &(OutPoint, _)| TxIn {
            previous_output: it.0,
            sequence: Sequence::ENABLE_RBF_NO_LOCKTIME,
            ..TxIn::default()
        };
        let tx = Transaction {
            version: Version::TWO,
            lock_time: LockTime::ZERO,
            input: coins.iter().map(input).collect(),
            output: vec![TxOut {
                value: Amount::from_sat(pays),
                script_pubkey: to.clone(),
            }],
        };
        let mut psbt = Psbt::from_unsigned_tx(tx).map_err(|it| it.to_string())?;
        let (script, mut amounts) = (account.address.script_pubkey(), Vec::new());
        let mut stated = Vec::new();
        for (input, &(at, origin)) in psbt.inputs.iter_mut().zip(coins) {
            let output = match origin {
                Origin::Proven(previous) => {
                    // Witnesses can be large, and a transaction's id does not cover them.
                    let kept = input.non_witness_utxo.insert(previous.clone());
                    kept.input.iter_mut().for_each(|it| it.witness.clear());
                    let output = previous.output.get(at.vout as usize).cloned();
                    output.filter(|_| previous.compute_txid() == at.txid)
                }
                Origin::Stated(satoshis) => {
                    stated.push((at, satoshis));
                    Some(TxOut {
                        value: Amount::from_sat(satoshis),
                        script_pubkey: script.clone(),
                    })
                }
            };
            let is_own = |it: &TxOut| it.script_pubkey == script && it.value <= Amount::MAX_MONEY;
            let Some(output) = output.filter(is_own) else {
                return Err(format!(
                    "it does not prove that {at} is a coin of the account"
                ));
            };
            amounts.push(output.value.to_sat());
            input.witness_utxo = Some(output);
            input.witness_script = Some(account.script.clone());
        }
        let has: u64 = amounts.iter().sum();
        if !(DUST..has).contains(&pays) {
            return Err(format!(
                "coins of {} cannot cover the payment and its fee",
                btc(has)
            ));
        }
        let digests = account.digests(&psbt.unsigned_tx, amounts.into_iter());
        Ok(Self {
            psbt,
            pays,
            fee: has - pays,
            stated,
            digests: digests.ok_or("an input cannot be signed")?,
        })
    }

    /// Takes only the coins and the amount from each PSBT, and requires the rest to be as built here.
    pub(super) fn read_all<'a>(
        texts: impl Iterator<Item = &'a String>,
        account: &Account,
        to: &ScriptBuf,
    ) -> Result<Vec<Self>, String> {
        let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
        for text in texts {
            let bytes = STANDARD
                .decode(String::from_iter(text.split_whitespace()))
                .ok();
            let psbt = bytes
                .and_then(|it| Psbt::deserialize(&it).ok())
                .ok_or("a PSBT cannot be read")?;
            let inputs = psbt.unsigned_tx.input.iter().zip(&psbt.inputs);
            let coins = inputs.map(|(it, known)| {
                let origin = match &known.non_witness_utxo {
                    Some(previous) => Origin::Proven(previous),
                    None => Origin::Stated(known.witness_utxo.as_ref()?.value.to_sat()),
                };
                Some((it.previous_output, origin))
            });
            let coins: Vec<_> = coins
                .collect::<Option<_>>()
                .ok_or("an input lacks its amount")?;
            if let Some((at, _)) = coins.iter().find(|it| !seen.insert(it.0)) {
                return Err(format!("it spends {at} twice"));
            }
            let pays = psbt
                .unsigned_tx
                .output
                .first()
                .map_or(0, |it| it.value.to_sat());
            let sweep = Self::new(account, &coins, to, pays)?;
            if sweep.psbt != psbt {
                return Err(
                    "a PSBT differs from the transfer of its coins to the recipient".into(),
                );
            }
            all.push(sweep);
        }
        Ok(all)
    }

    /// The PSBT in Base64, in lines that are short enough for email.
    pub(super) fn text(&self) -> String {
        self.psbt
            .serialize()
            .chunks(48)
            .map(|it| STANDARD.encode(it) + "\n")
            .collect()
    }

    /// The fee in satoshis for 1,000 vB.
    pub(super) fn rate(&self, account: &Account) -> u64 {
        let size = account.vsize(
            self.digests.len(),
            [self.tx().output[0].script_pubkey.len()],
        );
        self.fee.saturating_mul(1_000) / size
    }

    pub(super) fn tx(&self) -> &Transaction {
        &self.psbt.unsigned_tx
    }
}
