//! Command-line arguments and value parsers that many commands share.

use clap::Args;
use quorate_protocol::TxId;

/// A transaction id, given either as a positional argument or with `--tx-id`.
#[derive(Clone, Debug, Args)]
#[group(required = true, multiple = false)]
pub struct TxArg {
    /// The transaction id
    #[arg(value_name = "TX", value_parser = parse_tx_id)]
    tx: Option<TxId>,

    /// The transaction id, as a flag: 1 to 128 characters from A-Z a-z 0-9 . _ : -
    #[arg(long, value_name = "TX", value_parser = parse_tx_id, allow_hyphen_values = true)]
    tx_id: Option<TxId>,
}

impl TxArg {
    /// The transaction id, whichever way it was given.
    pub fn tx_id(&self) -> String {
        let given = self.tx.as_ref().or(self.tx_id.as_ref());
        // Clap requires exactly one of the two.
        given.map(TxId::to_string).unwrap_or_default()
    }
}

/// A transaction id for commands that also work without one.
#[derive(Clone, Debug, Args)]
#[group(multiple = false)]
pub struct OptionalTxArg {
    /// Show only this transaction
    #[arg(value_name = "TX", value_parser = parse_tx_id)]
    tx: Option<TxId>,

    /// Show only this transaction (the same as the positional argument)
    #[arg(long, value_name = "TX", value_parser = parse_tx_id, allow_hyphen_values = true)]
    tx_id: Option<TxId>,
}

impl OptionalTxArg {
    /// The transaction, if one was given.
    pub fn tx_id(&self) -> Option<String> {
        self.tx
            .as_ref()
            .or(self.tx_id.as_ref())
            .map(TxId::to_string)
    }
}

/// Parses a transaction id on the command line.
pub fn parse_tx_id(text: &str) -> Result<TxId, String> {
    TxId::new(&quorate_invoice::id::typed(text)).map_err(|e| e.to_string())
}
