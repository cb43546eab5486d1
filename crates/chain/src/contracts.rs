//! Describes the functions and events of contracts, so that a policy can set conditions on them
//! and a review can show them, without knowing a chain's types.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_engine::policy::Word;
use quorate_http::Endpoint;
use quorate_protocol::payment::{Address, Denomination, PaymentFormat};
use quorate_protocol::wire::{CallsOrder, ItemError};
use quorate_protocol::{Rules, Value};

use crate::api::{ChainError, Doubt};
use crate::source::DepositSource;

/// A function or an event.
#[derive(Clone, Debug)]
pub struct Signature {
    /// Its one spelling without names or spaces.
    pub canonical: String,
    /// The bytes with which the function's call data begins.
    pub selector: [u8; 4],
    /// How many bytes its encoded arguments can have, without the indexed ones.
    pub len: RangeInclusive<usize>,
    /// Its parameters.
    pub params: Vec<Parameter>,
}

/// What a policy can write for a parameter, apart from a literal value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParameterKind {
    /// A payee, a token or a list.
    Address,
    /// An amount, or bounds.
    Number,
    /// Nothing else.
    Other,
}

/// One parameter.
#[derive(Clone, Debug)]
pub struct Parameter {
    /// Its name, which may be empty.
    pub name: String,
    /// The chain's name for its type.
    pub type_name: String,
    /// The kind of that type.
    pub kind: ParameterKind,
    /// The bits of a word that the type uses, or why it cannot have a condition.
    pub mask: Result<Word, String>,
    /// Whether an event has it in a topic, and not in its data.
    pub is_indexed: bool,
    /// The index of its topic, or of its first word in the data.
    pub at: usize,
}

/// Which events of a contract are paid, and how.
pub struct Watch {
    /// The endpoints of the source chain.
    pub endpoints: Vec<Endpoint>,
    /// Their CA certificates. The default is the system's.
    pub ca_path: Option<PathBuf>,
    /// How many endpoints must give the same answer.
    pub agree: usize,
    /// The source chain.
    pub chain_id: u64,
    /// The contract.
    pub contract: Address,
    /// Its event.
    pub event: Signature,
    /// The first block whose events are paid.
    pub from_block: u64,
    /// The values that these parameters must have.
    pub only: Vec<(Parameter, Word)>,
    /// The parameter that names the payee.
    pub payee: Parameter,
    /// The parameter that holds the amount.
    pub amount: Parameter,
    /// The decimals of that amount.
    pub decimals: u32,
    /// How the cluster's own chain writes payments.
    pub format: Arc<dyn PaymentFormat>,
    /// The asset that is paid there.
    pub asset: Denomination,
    /// Whether that token is minted instead of transferred.
    pub mints: bool,
}

/// Calls that were encoded from what a person has written.
#[derive(Clone, Debug, Default)]
pub struct Encoded {
    /// The calls as a batch has them.
    pub calls: Vec<u8>,
    /// The value of the one call, if the order is not a batch.
    pub single: Option<Value>,
    /// The functions that the order names, as `Attachment.functions` has them.
    pub functions: Vec<String>,
    /// What is doubtful about the order.
    pub warnings: Vec<Doubt>,
}

/// The notation of a chain's contracts. A `String` error is a human-readable reason.
pub trait Contracts: Sync {
    /// Encodes an order whose contracts are given as addresses.
    ///
    /// # Errors
    /// A stable reason, and a text that names each call and argument that is wrong.
    fn encode(&self, rules: &Rules, order: &CallsOrder) -> Result<Encoded, ItemError>;

    /// The functions that every node knows, with the names of their parameters.
    fn built_in(&self) -> &'static [&'static str];

    /// The arguments as text, if `data` is exactly the encoding of a call of this function. `name`
    /// writes an address.
    fn arguments(
        &self,
        function: &Signature,
        data: &[u8],
        name: &dyn Fn(&Address) -> String,
    ) -> Option<Vec<String>>;

    /// Parses a text such as `transfer(address to, uint256 amount)`.
    fn function(&self, text: &str) -> Result<Signature, String>;

    /// Parses a text such as `Deposit(address indexed to, uint256 amount)`.
    fn event(&self, text: &str) -> Result<Signature, String>;

    /// Parses the address of a contract.
    fn address(&self, text: &str) -> Result<Address, String>;

    /// Encodes a literal value, if it is valid for the parameter's type.
    fn word(&self, parameter: &Parameter, text: &str) -> Option<Word>;

    /// Prepares to read a contract's events. Nothing is sent yet.
    fn watch(&self, watch: Watch) -> Result<Box<dyn DepositSource>, ChainError>;
}
