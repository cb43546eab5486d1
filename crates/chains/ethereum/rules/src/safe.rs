//! Builds the transactions of the paying account, a Safe whose owners are the trustees' chain keys.
//!
//! The trustees approve one delegate call to `MultiSendCallOnly`, which sets a payment marker and
//! makes the payment. The courier contract accepts each marker only once, so nothing is paid twice,
//! no matter who sends the approvals.

use std::cell::RefCell;

use prost::Message;
use quorate_protocol::settlement::Delivery;

use super::abi::{self, Arg};
use super::batch;
use super::call::pack;
use super::contracts::{ACCOUNT_CREATION_HASH, COURIER, FACTORY, FALLBACK, MULTI_SEND, SAFE};
use super::{Amount, Call, CallError, ChainAddress, Template, Word, keccak};
use quorate_protocol::choice::Value;
use quorate_protocol::ids::TxId;
use quorate_protocol::wire::{MemberRecord, Reservation, RulesDocument, SignedMemberRecord};

const DOMAIN_TYPE: &str = "EIP712Domain(uint256 chainId,address verifyingContract)";

const SAFE_TX_TYPE: &str = "SafeTx(address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas,uint256 baseGas,uint256 gasPrice,address gasToken,address refundReceiver,uint256 nonce)";

const SETUP: &str = "setup(address[],uint256,address,bytes,address,address,uint256,address)";

const EXECUTE: &str =
    "execTransaction(address,uint256,bytes,uint8,uint256,uint256,uint256,address,address,bytes)";

/// The signed gas for the marker and `MultiSendCallOnly`, at the prices before Amsterdam. It is
/// part of every approval, so it cannot change. A sender adds what a network charges above it.
const MARK_GAS: u64 = 50_000;

/// The signed gas for each byte of the calls that change the owners. It cannot change either.
const HANDOVER_GAS: u64 = 400;

/// The number of payments whose approval messages are cached.
const REMEMBERED: usize = 16;

thread_local! {
    /// A cache of approval messages, indexed by nonce. Every node verifies t approvals of the same
    /// message, and building the message costs ten times as much as the rest of a decision.
    static KNOWN: RefCell<[Option<Known>; REMEMBERED]> = const { RefCell::new([const { None }; REMEMBERED]) };
}

/// A payment and its cached approval message.
struct Known {
    safe: Safe,
    reservation: Reservation,
    message: Vec<u8>,
}

/// The length of the part of a payload that sets the payment marker: 1 + 20 + 32 + 32 + 64 bytes.
pub(crate) const MARK_LEN: usize = 149;

/// The paying account, and what is paid from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Safe {
    /// The chain's id.
    pub chain_id: u64,
    /// Its address.
    pub account: ChainAddress,
    /// The gas that each payee is guaranteed to get.
    pub call_gas: u64,
    /// The function that is called with a voted number. Without a template, the trustees vote on
    /// whole calls.
    pub template: Option<Template>,
    /// The cluster's first nonce, if the Safe existed before the cluster.
    pub adopted_at: Option<u64>,
}

/// The call data with which `MultiSendCallOnly` makes all of these packed calls, or none.
pub fn multi_send(packed: &[u8]) -> Vec<u8> {
    abi::call("multiSend(bytes)", &[Arg::Bytes(packed)])
}

/// The `safeTxGas` with which the calls after the marker get this much gas.
pub fn signed_gas(call_gas: u64) -> u64 {
    // A call forwards only 63/64 of the remaining gas.
    (call_gas * 64).div_ceil(63) + MARK_GAS
}

/// A payment marker: an idempotency key that is stored on the chain, with the value stored under
/// it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// Keccak-256 of the `tx_id` that it is for.
    pub key: Word,
    /// Identifies the payment. On the chain the last 8 bytes hold the block number. Here they
    /// are 0.
    pub payment: Word,
}

impl Mark {
    /// Reads it out of a reservation's payload.
    pub fn of(payload: &[u8]) -> Option<Self> {
        let words = payload.get(MARK_LEN - 64..MARK_LEN)?;
        let (key, payment) = words.split_at(32);
        Some(Self {
            key: key.try_into().ok()?,
            payment: payment.try_into().ok()?,
        })
    }

    /// The marker with the Keccak-256 of a name as its key.
    pub fn named(name: &[u8], mut payment: Word) -> Self {
        payment[24..].fill(0);
        let key = keccak(&[name]);
        Self { key, payment }
    }

    /// The marker of the transaction that makes these packed calls.
    pub fn of_payment(tx_id: &TxId, again: Option<&TxId>, packed: &[u8]) -> Self {
        let payment = keccak(&[&keccak(&[tx_id.as_str().as_bytes()]), packed]);
        Self::named(again.unwrap_or(tx_id).as_str().as_bytes(), payment)
    }

    /// The call that sets this marker, packed for `MultiSendCallOnly`.
    pub fn packed(&self) -> Vec<u8> {
        pack(
            &COURIER.address,
            Amount(0),
            &[self.key, self.payment].concat(),
        )
    }

    /// The courier's storage slot for this marker and `account`.
    pub fn slot(&self, account: &ChainAddress) -> Word {
        keccak(&[&abi::address(account), &self.key])
    }

    /// Decodes the content of the slot into the block of the payment and whether it was this
    /// payment. Returns `None` if nothing was paid.
    pub fn read(&self, word: &Word) -> Option<(u64, bool)> {
        let (payment, block) = word.split_last_chunk::<8>()?;
        let block = u64::from_be_bytes(*block);
        (*word != [0; 32]).then(|| (block, payment == &self.payment[..24]))
    }
}

/// A transaction that the account executes once t owners approve it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SafeTx {
    /// The address that is called.
    pub to: ChainAddress,
    /// The call data.
    pub data: Vec<u8>,
    /// Whether this is a delegate call, which runs in the account's context.
    pub delegates: bool,
    /// The signed `safeTxGas`. The Safe runs the call only if it has this much gas left, and
    /// then gives it all that is left.
    pub gas: u64,
    /// It changes the account's owners or its threshold.
    pub changes_owners: bool,
    /// The account's nonce.
    pub nonce: u64,
}

impl Safe {
    /// The call that a value causes.
    ///
    /// # Errors
    /// [`CallError`] if the value cannot be used with this account.
    pub fn call(&self, value: &Value) -> Result<Call, CallError> {
        let call = match &self.template {
            Some(template) => template.call(value)?,
            None => Call::read(value)?,
        };
        call.check(&self.account)?;
        Ok(call)
    }

    /// The payload of a reservation: the marker and the payment, packed for `MultiSendCallOnly`.
    ///
    /// # Errors
    /// [`CallError`] if the value cannot be used with this account.
    pub fn payload(&self, tx_id: &TxId, value: &Value) -> Result<Vec<u8>, CallError> {
        let call = self.call(value)?;
        let packed = call.packed();
        let mark = Mark::of_payment(tx_id, call.again.as_ref(), &packed);
        Ok([mark.packed(), packed].concat())
    }

    /// The marker of the handover to the rules with this epoch and digest. An earlier cluster may
    /// have left its markers on an adopted Safe, but no two clusters have the same first nonce.
    pub fn handover_mark(&self, epoch: u64, digest: &Word) -> Mark {
        let name = match self.adopted_at {
            Some(nonce) => format!("rules:{epoch} from nonce {nonce}"),
            None => format!("rules:{epoch}"),
        };
        Mark::named(name.as_bytes(), *digest)
    }

    /// The payload with which the account calls itself to adopt the rules with this digest. All
    /// tries for one epoch use the same marker, so at most one takes effect.
    pub fn handover(&self, epoch: u64, digest: &Word, calls: &[Vec<u8>]) -> Vec<u8> {
        let mark = self.handover_mark(epoch, digest).packed();
        [mark, self.own_calls(calls)].concat()
    }

    pub(crate) fn own_calls(&self, calls: &[Vec<u8>]) -> Vec<u8> {
        let packed = |call: &Vec<u8>| pack(&self.account, Amount(0), call);
        calls.iter().flat_map(packed).collect()
    }

    /// The call data with which `MultiSendCallOnly` makes all of these calls to the account, or none.
    pub fn together(&self, calls: &[Vec<u8>]) -> Vec<u8> {
        multi_send(&self.own_calls(calls))
    }

    /// A transaction in which the account only calls itself. It signs no gas, so a failure reverts
    /// it and leaves its nonce unused.
    pub fn management(&self, calls: &[Vec<u8>], nonce: u64) -> SafeTx {
        SafeTx {
            to: MULTI_SEND.address,
            data: self.together(calls),
            delegates: true,
            gas: 0,
            changes_owners: true,
            nonce,
        }
    }

    /// The transaction of a recovery, and the marker that it sets. It signs no gas, so a call that
    /// reverts leaves the nonce unused. Trustees with different versions must build the same bytes.
    pub fn recovery(&self, calls: &[Call], nonce: u64) -> (SafeTx, Mark) {
        let calls = Vec::from_iter(calls.iter().flat_map(Call::packed));
        // No `tx_id` contains a space, so no payment has this marker.
        let name = [b"recovery ", &abi::number(nonce)[..], &calls].concat();
        let mark = Mark::named(&name, keccak(&[&name]));
        let tx = SafeTx {
            to: MULTI_SEND.address,
            data: multi_send(&[mark.packed(), calls].concat()),
            delegates: true,
            gas: 0,
            changes_owners: false,
            nonce,
        };
        (tx, mark)
    }

    /// The Safe transaction that executes a reservation. `calls` are empty unless it is for a batch.
    pub fn payment(&self, reservation: &Reservation, calls: &[u8]) -> SafeTx {
        let payload = &reservation.payload;
        let transaction = |packed: &[u8], call_gas| SafeTx {
            to: MULTI_SEND.address,
            data: multi_send(packed),
            delegates: true,
            gas: signed_gas(call_gas),
            changes_owners: false,
            nonce: reservation.nonce,
        };
        // After its marker, a batch's payload holds the gas and a hash instead of the calls.
        if let Some((gas, _)) = batch::reserved(payload) {
            return transaction(&[&payload[..MARK_LEN], calls].concat(), gas);
        }
        // A packed call begins with one byte for the operation, which the called address follows.
        match payload.get(MARK_LEN + 1..) {
            // A voted value may never call the account itself, so such a payload is a handover.
            Some(own) if own.starts_with(&self.account.0) => SafeTx {
                changes_owners: true,
                ..transaction(payload, self.call_gas + HANDOVER_GAS * own.len() as u64)
            },
            _ => transaction(payload, self.call_gas),
        }
    }

    /// The message whose Keccak-256 an owner signs to approve the payment of a reservation.
    pub fn approval(&self, reservation: &Reservation) -> Vec<u8> {
        let place = reservation.nonce as usize % REMEMBERED;
        let is_it = |known: &&Known| known.safe == *self && known.reservation == *reservation;
        let known = KNOWN.with_borrow(|all| {
            let known = all[place].as_ref().filter(is_it);
            known.map(|known| known.message.clone())
        });
        known.unwrap_or_else(|| {
            let tx = self.payment(reservation, &[]);
            let message = match batch::reserved(&reservation.payload) {
                Some((_, data_hash)) => self.message_with(&tx, data_hash),
                None => self.message(&tx),
            };
            let known = Known {
                safe: self.clone(),
                reservation: reservation.clone(),
                message: message.clone(),
            };
            KNOWN.with_borrow_mut(|all| all[place] = Some(known));
            message
        })
    }

    /// A transaction that uses up a nonce and does nothing else. The Safe app sends the same for
    /// "reject".
    pub fn cancellation(&self, nonce: u64) -> SafeTx {
        SafeTx {
            to: self.account,
            data: Vec::new(),
            delegates: false,
            gas: 0,
            changes_owners: false,
            nonce,
        }
    }

    /// The message whose Keccak-256 an owner signs to approve a transaction.
    pub fn message(&self, tx: &SafeTx) -> Vec<u8> {
        self.message_with(tx, keccak(&[&tx.data]))
    }

    fn message_with(&self, tx: &SafeTx, data_hash: Word) -> Vec<u8> {
        let domain = [
            keccak(&[DOMAIN_TYPE.as_bytes()]),
            abi::number(self.chain_id),
            abi::address(&self.account),
        ];
        let [none, nobody] = [[0; 32]; 2];
        let said = [
            keccak(&[SAFE_TX_TYPE.as_bytes()]),
            abi::address(&tx.to),
            none,
            data_hash,
            abi::number(tx.delegates),
            abi::number(tx.gas),
            none,
            none,
            nobody,
            nobody,
            abi::number(tx.nonce),
        ];
        let domain = keccak(&[domain.as_flattened()]);
        let said = keccak(&[said.as_flattened()]);
        // EIP-712 prescribes this prefix. The domain binds the signature to one chain and one account.
        [&[0x19, 0x01][..], &domain, &said].concat()
    }

    /// The hash that the chain's events name a transaction by.
    pub fn hash(&self, tx: &SafeTx) -> Word {
        keccak(&[&self.message(tx)])
    }

    /// The call data that makes the account execute a transaction. `approvals` are 65 bytes each,
    /// in ascending order of their signer's address.
    pub fn execution(&self, tx: &SafeTx, approvals: &[u8]) -> Vec<u8> {
        let [none, nobody] = [[0; 32]; 2].map(Arg::Word);
        let args = [
            Arg::Word(abi::address(&tx.to)),
            none.clone(),
            Arg::Bytes(&tx.data),
            Arg::Word(abi::number(tx.delegates)),
            Arg::Word(abi::number(tx.gas)),
            none.clone(),
            none,
            nobody.clone(),
            nobody,
            Arg::Bytes(approvals),
        ];
        abi::call(EXECUTE, &args)
    }

    /// What a node sends for a reservation, once t owners have approved it.
    pub fn approved_payment(
        &self,
        reservation: &Reservation,
        calls: &[u8],
        approvals: &[u8],
    ) -> Delivery {
        Delivery {
            is_batch: !calls.is_empty(),
            ..self.approved(&self.payment(reservation, calls), approvals)
        }
    }

    /// A transaction together with its approvals, as a node sends it.
    pub fn approved(&self, tx: &SafeTx, approvals: &[u8]) -> Delivery {
        Delivery {
            nonce: tx.nonce,
            call: self.execution(tx, approvals),
            gas: tx.gas,
            changes_owners: tx.changes_owners,
            is_batch: false,
        }
    }
}

/// The parameters from which an account is created. They determine its address, no matter who
/// creates it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Creation {
    /// Its owners, in the order of the members.
    pub owners: Vec<ChainAddress>,
    /// How many of them approve.
    pub threshold: u32,
    /// The Keccak-256 of the genesis without the account in it, so that no two clusters
    /// share one.
    pub salt: Word,
}

impl Creation {
    /// Reads the parameters from a genesis. Returns `None` if the cluster creates no such account.
    pub fn of(genesis: &RulesDocument) -> Option<Self> {
        let mut document = genesis.clone();
        document
            .chain
            .as_mut()
            .filter(|it| !it.adopted)?
            .account
            .clear();
        let owner = |signed: &SignedMemberRecord| {
            let record = MemberRecord::decode(&*signed.record).ok()?;
            ChainAddress::try_from(&*record.chain_address).ok()
        };
        Some(Self {
            owners: document.members.iter().map(owner).collect::<Option<_>>()?,
            threshold: document.threshold,
            salt: keccak(&[&document.encode_to_vec()]),
        })
    }

    /// The call of the account's first setup: owners, t, and nothing else.
    fn setup(&self) -> Vec<u8> {
        let owners: Vec<_> = self.owners.iter().map(abi::address).collect();
        let [none, nobody] = [[0; 32]; 2].map(Arg::Word);
        let args = [
            Arg::Words(&owners),
            Arg::Word(abi::number(self.threshold)),
            nobody.clone(),
            Arg::Bytes(&[]),
            Arg::Word(abi::address(&FALLBACK.address)),
            nobody.clone(),
            none,
            nobody,
        ];
        abi::call(SETUP, &args)
    }

    /// The call of the factory that makes the account.
    pub fn call(&self) -> Vec<u8> {
        let args = [
            Arg::Word(abi::address(&SAFE.address)),
            Arg::Bytes(&self.setup()),
            Arg::Word(self.salt),
        ];
        abi::call("createProxyWithNonce(address,bytes,uint256)", &args)
    }

    /// The address at which the factory creates the account.
    pub fn address(&self) -> ChainAddress {
        let salt = keccak(&[&keccak(&[&self.setup()]), &self.salt]);
        let made = keccak(&[&[0xff], &FACTORY.address.0, &salt, &ACCOUNT_CREATION_HASH]);
        let mut address = ChainAddress::ZERO;
        address.0.copy_from_slice(&made[12..]);
        address
    }
}
