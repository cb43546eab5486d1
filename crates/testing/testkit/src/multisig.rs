//! Gives a [`Cluster`] what it needs on Bitcoin, Cosmos and Solana.
//!
//! The rules of these chains verify chain signatures themselves, so the chain keys are real keys. As
//! in the rest of the fake scheme, a secret key follows from a public name.

use bitcoin::{OutPoint, ScriptBuf, WPubkeyHash, hashes::Hash as _};
use ed25519_dalek::Signer as _;
use prost::Message as _;
use quorate_bitcoin_rules::{digests, txid_of};
use quorate_protocol::Value;
use quorate_protocol::attempt::{Attempt, Draft};
use quorate_protocol::multisig::FIRST_START;
use quorate_protocol::statement::{AttemptBody, AttemptSignatureBody, KeyRole};
use quorate_protocol::wire::{
    BitcoinPayment, ChainKind, ChainTarget, CosmosNetwork, PayloadEncoding, SignedStatement,
};

use crate::scheme::{ed25519_key, sign};
use crate::{Cluster, Options, data};

const NETWORK: &str = "regtest";

/// A made-up coin. Number 0 is the root of [`Options::bitcoin`].
pub fn coin(number: u64) -> OutPoint {
    OutPoint::new(txid_of(blake3::hash(&number.to_be_bytes()).into()), 1)
}

/// A payment on regtest to the P2WPKH address that repeats the byte `payee`.
pub fn bitcoin_payment(payee: u8, satoshis: u64) -> Value {
    let payment = BitcoinPayment {
        script: ScriptBuf::new_p2wpkh(&WPubkeyHash::from_byte_array([payee; 20])).into(),
        satoshis,
        network: NETWORK.into(),
    };
    data(&payment.encode_to_vec())
}

impl Options {
    /// The same with payments on Bitcoin's regtest, one confirmation, and [`coin`] 0 as the root.
    pub fn bitcoin(mut self) -> Self {
        self.chain = ChainTarget {
            kind: ChainKind::Bitcoin.into(),
            chain_id: NETWORK.into(),
            encoding: PayloadEncoding::BitcoinPayment.into(),
            confirmations: 1,
            start: coin(0).to_string(),
            ..ChainTarget::default()
        };
        self
    }

    /// The same with payments on a Cosmos SDK chain.
    pub fn cosmos(mut self) -> Self {
        let network = CosmosNetwork {
            prefix: "cosmos".into(),
            denom: "uatom".into(),
            symbol: "ATOM".into(),
            decimals: 6,
        };
        self.chain = ChainTarget {
            kind: ChainKind::Cosmos.into(),
            chain_id: "test-1".into(),
            encoding: PayloadEncoding::CosmosPayment.into(),
            confirmations: 1,
            start: FIRST_START.into(),
            cosmos: Some(network),
            ..ChainTarget::default()
        };
        self
    }

    /// The same with payments on Solana.
    pub fn solana(mut self) -> Self {
        self.chain = ChainTarget {
            kind: ChainKind::Solana.into(),
            chain_id: quorate_solana_rules::NETWORKS[1].1.into(),
            encoding: PayloadEncoding::SolanaPayment.into(),
            confirmations: 1,
            start: FIRST_START.into(),
            ..ChainTarget::default()
        };
        self
    }
}

impl Cluster {
    /// The next epoch's document, which changes only the starting point.
    pub fn restarted(&self, start: &str) -> Vec<u8> {
        let rules = self.rules();
        rules.amended_from(rules.records(), self.t(), rules.settings(), (start, &[]))
    }

    /// Member `i` proposes an attempt. Its numbers start at 1 in each epoch.
    pub fn attempt(&self, i: usize, number: u64, draft: Draft) -> SignedStatement {
        self.say(i, &AttemptBody { number, draft })
    }

    /// What the chain key of member `i` returns for an attempt.
    ///
    /// # Panics
    /// If the cluster does not pay through attempts.
    pub fn sign_attempt(&self, i: usize, attempt: &Attempt) -> Vec<u8> {
        let digests = match attempt.rules.chain().kind() {
            ChainKind::Solana => {
                let key = ed25519_key(self.key(i, KeyRole::Node));
                return key.sign(&attempt.built.transaction).to_bytes().into();
            }
            ChainKind::Cosmos => vec![attempt.built.id],
            _ => digests(attempt).expect("an attempt on Bitcoin"),
        };
        let signer = self.chain_address(i).expect("a chain key");
        let compact = |digest| sign(&signer, digest).into_iter().take(64);
        digests.into_iter().flat_map(compact).collect()
    }

    /// The statement in which member `i` publishes [`Self::sign_attempt`].
    pub fn attempt_signature(&self, i: usize, attempt: &Attempt) -> SignedStatement {
        let body = AttemptSignatureBody {
            attempt: attempt.built.id,
            signatures: self.sign_attempt(i, attempt),
        };
        self.say(i, &body)
    }
}
