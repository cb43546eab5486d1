//! Arguments that many commands have.

use clap::Args;
use quorate_protocol::{NodeId, TxId};

/// A transaction, by position or by flag.
#[derive(Clone, Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct TxArg {
    /// The transaction
    #[arg(value_name = "TX", value_parser = parse_tx_id)]
    tx: Option<TxId>,

    /// The transaction: A-Z a-z 0-9 . _ : -, 1 to 128 characters
    #[arg(long, value_name = "TX", value_parser = parse_tx_id, allow_hyphen_values = true)]
    tx_id: Option<TxId>,
}

impl TxArg {
    /// The transaction given in one of the two ways.
    pub(crate) fn tx_id(&self) -> String {
        let given = self.tx.as_ref().or(self.tx_id.as_ref());
        // Clap requires exactly one of the two.
        given.map(TxId::to_string).unwrap_or_default()
    }
}

/// The same where a command also makes sense without.
#[derive(Clone, Debug, Args)]
#[group(multiple = false)]
pub(crate) struct OptionalTxArg {
    /// Only this transaction
    #[arg(value_name = "TX", value_parser = parse_tx_id)]
    tx: Option<TxId>,

    /// Only this transaction
    #[arg(long, value_name = "TX", value_parser = parse_tx_id, allow_hyphen_values = true)]
    tx_id: Option<TxId>,
}

impl OptionalTxArg {
    /// The transaction, if one was given.
    pub(crate) fn tx_id(&self) -> Option<String> {
        self.tx
            .as_ref()
            .or(self.tx_id.as_ref())
            .map(TxId::to_string)
    }
}

pub(crate) fn parse_tx_id(text: &str) -> Result<TxId, String> {
    TxId::new(text).map_err(|e| e.to_string())
}

pub(crate) fn parse_node_id(text: &str) -> Result<NodeId, String> {
    NodeId::new(text).map_err(|e| e.to_string())
}
