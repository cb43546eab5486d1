//! The assets and sample files of a local cluster that pays on the development ledger.

use quorate_crypto::file::create_private_dir;
use quorate_protocol::NodeId;
use quorate_wire::v1::LedgerAsset;

use super::layout::Layout;
use crate::failure::{Failure, Outcome};
use crate::files::write_atomically;

/// The sample spreadsheet.
pub(crate) const INVOICES: &str = include_str!("samples/invoices.csv");

/// An address that is in no address book, so the sample policy refuses to pay it.
pub(crate) const THIEF: &str = "dev:thief";

/// The account starts with a million dollars and a million euros.
pub(super) fn assets() -> Vec<LedgerAsset> {
    let asset = |symbol: &str| LedgerAsset {
        symbol: symbol.to_owned(),
        decimals: 2,
        balance: "100000000".to_owned(),
    };
    vec![asset("USD"), asset("EUR")]
}

/// Writes the spreadsheet, and gives each trustee an address book and a policy.
pub(super) fn write_samples(layout: &Layout, trustees: &[NodeId]) -> Outcome {
    for node_id in trustees {
        let data = layout.node(node_id).data();
        create_private_dir(&data).map_err(Failure::failed)?;
        write_atomically(
            &data.join("address-book.toml"),
            include_bytes!("samples/address-book.toml"),
        )?;
        write_atomically(
            &data.join("policy.toml"),
            include_bytes!("samples/policy.toml"),
        )?;
    }
    write_atomically(&layout.invoices(), INVOICES.as_bytes())
}
