//! Derives the multisig, the marker mint and the payment markers from the rules.
//!
//! None of these addresses has a private key. Whoever held one could approve a delegate of the
//! address's tokens before it became a multisig.

use prost::Message as _;
use quorate_protocol::multisig::Order;
use quorate_protocol::wire::{MemberRecord, RulesDocument};
use quorate_protocol::{NodeId, Rules};

use crate::address::{Pubkey, TOKEN};

/// The token program's limit.
pub const MAX_KEYS: usize = 11;

/// The base of the derived addresses. Its secret key is public, so that any trustee can create an
/// account. It has no power over an account that exists, and nodes verify what was created.
pub const CREATOR: Pubkey = Pubkey::known(b"J7ZE5xFoE8UoP63fQdNeQcr5YoC3xzhvYBS12Q4csHUF");

/// The secret key of [`CREATOR`].
pub const CREATOR_SECRET: [u8; 32] = *b"quorate.solana.public.creator.v1";

/// The multisig of one epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The members' keys, in the order of the members.
    pub keys: Vec<(NodeId, Pubkey)>,
    /// How many of them must sign.
    pub threshold: u8,
    /// The seed of the address.
    pub seed: String,
    /// The address.
    pub address: Pubkey,
}

fn seed_of(parts: &[&[u8]]) -> String {
    blake3::hash(&parts.concat()).to_hex()[..32].into()
}

impl Account {
    /// The account that follows from a document. Messages name no network, so the seed does.
    pub fn derive(document: &RulesDocument) -> Option<Self> {
        let chain = document.chain.as_ref()?;
        let threshold = document.threshold.try_into().ok()?;
        let key = |record: &[u8]| {
            let record = MemberRecord::decode(record).ok()?;
            Some((
                NodeId::new(&record.node_id).ok()?,
                Pubkey::read(&record.chain_address)?,
            ))
        };
        let keys: Vec<_> = document
            .members
            .iter()
            .map(|member| key(&member.record))
            .collect::<Option<_>>()?;
        let names = format!(
            "quorate.solana.account.v1\0{}\0{}\0{}\0",
            chain.chain_id, document.cluster_name, chain.start
        );
        let seed = seed_of(&[
            names.as_bytes(),
            &[threshold],
            &Vec::from_iter(keys.iter().flat_map(|(_, key)| key.0)),
        ]);
        Some(Self {
            address: CREATOR.with_seed(&seed, TOKEN),
            keys,
            threshold,
            seed,
        })
    }

    /// A member's key.
    pub fn key(&self, member: &NodeId) -> Option<Pubkey> {
        let (_, key) = self.keys.iter().find(|(node_id, _)| node_id == member)?;
        Some(*key)
    }

    /// The member that has this key.
    pub fn member(&self, key: Pubkey) -> Option<&NodeId> {
        let (member, _) = self.keys.iter().find(|(_, listed)| *listed == key)?;
        Some(member)
    }

    /// The keys of exactly t members that are named in ascending order.
    pub fn signers(&self, names: &[String]) -> Option<Vec<Pubkey>> {
        let is_valid = names.len() == usize::from(self.threshold)
            && names.is_sorted_by(|one, next| one < next);
        is_valid.then(|| {
            names
                .iter()
                .map(|name| self.key(&NodeId::new(name).ok()?))
                .collect()
        })?
    }

    /// The epoch whose account was the first authority of the marker mint. A handover takes the mint
    /// along, and an account without a handover gets a new one.
    pub fn founder(mut rules: &Rules) -> &Rules {
        while let Some(old) = rules.previous().filter(|previous| {
            previous.chain().account == rules.chain().account
                || !rules.chain().handover_assets.is_empty()
        }) {
            rules = old;
        }
        rules
    }

    /// The seed and the address of the marker mint.
    pub fn marker_mint(rules: &Rules) -> (String, Pubkey) {
        let seed = seed_of(&[
            b"quorate.solana.mint.v1\0",
            Self::founder(rules).chain().account.as_bytes(),
        ]);
        let address = CREATOR.with_seed(&seed, TOKEN);
        (seed, address)
    }

    /// The address of the marker mint.
    pub fn marker_mint_address(rules: &Rules) -> Pubkey {
        let (_seed, address) = Self::marker_mint(rules);
        address
    }

    /// The owner of a payload's marker, for which nobody has a key. All tries of an id share it.
    pub fn marker_owner(rules: &Rules, payload: &[u8]) -> Pubkey {
        let name = match Order::read(payload) {
            Some(Order::Pay { tx_id, .. }) => tx_id.user_id().to_string(),
            _ => format!("rules:{}", blake3::hash(payload)),
        };
        let parts = [
            b"quorate.solana.marker.v1\0",
            &rules.cluster_id().0[..],
            name.as_bytes(),
        ];
        Pubkey(blake3::hash(&parts.concat()).into())
    }

    /// The payment marker of a reserved payload.
    pub fn marker(rules: &Rules, payload: &[u8]) -> Pubkey {
        Self::marker_owner(rules, payload).token_account(Self::marker_mint_address(rules), TOKEN)
    }
}
