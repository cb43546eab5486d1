//! Describes the functions and events of contracts, so that a policy can set conditions on them
//! and a review can show them, without knowing a chain's types.

use std::collections::BTreeMap;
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
    /// How a review labels those parameters.
    pub labels: Vec<Label>,
}

impl Signature {
    /// Its name without the parameters.
    pub fn name(&self) -> &str {
        self.canonical.split('(').next().unwrap_or_default()
    }
}

/// What is known about a parameter or a tuple's field. An array's label is that of each item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label {
    /// An identifier, or empty.
    pub name: String,
    /// The kind of its type, or of its items' type.
    pub kind: ParameterKind,
    /// What the address book says that it counts: an asset's symbol, or the name of an address beside it.
    pub unit: Option<String>,
    /// The labels of a tuple's fields.
    pub fields: Vec<Label>,
}

/// A decoded argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Argument<'a> {
    /// An address.
    Address(Address),
    /// The decimal digits of an unsigned number.
    Number(String),
    /// Bytes of any length, which may be a call.
    Bytes(&'a [u8]),
    /// Bytes that are a list of calls.
    Calls(Vec<PackedCall<'a>>),
    /// The items of an array.
    Array(Vec<Self>),
    /// The fields of a tuple.
    Tuple(Vec<Self>),
    /// Any other value, as one line that is safe to show.
    Other(String),
}

/// One call of a list inside an argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackedCall<'a> {
    /// Whether the called code runs with all the rights of its caller.
    pub is_delegate: bool,
    /// The called address.
    pub to: Address,
    /// The native asset that is sent with it, in the smallest unit.
    pub units: u128,
    /// The call data.
    pub data: &'a [u8],
}

/// What a file says beside its calls. It is shown to the person who gave the file, and never signed.
#[derive(Clone, Debug, Default)]
pub struct OwnFile {
    /// As `Payment.own_file`.
    pub about: String,
    /// The functions that it names, by their contracts and selectors.
    pub functions: BTreeMap<(Address, [u8; 4]), Signature>,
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
    /// What the file says, if the order is one.
    pub file: Option<OwnFile>,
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

    /// The arguments, if `data` is exactly the encoding of a call of this function.
    fn arguments<'a>(&self, function: &Signature, data: &'a [u8]) -> Option<Vec<Argument<'a>>>;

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
