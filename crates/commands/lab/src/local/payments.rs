//! The assets and sample files of a local cluster.

use quorate_crypto::file::create_private_dir;
use quorate_protocol::NodeId;
use quorate_wire::v1::LedgerAsset;

use super::layout::{Layout, NodeLayout};
use crate::failure::{Failure, Outcome};
use crate::files::write_atomically;

/// The sample spreadsheet.
pub(crate) const INVOICES: &str = include_str!("samples/invoices.csv");

/// An address that is in no address book, so the sample policy refuses to pay it.
pub(crate) const THIEF: &str = "dev:thief";

/// The ledger's account starts with a million dollars and a million euros.
pub(super) fn assets() -> Vec<LedgerAsset> {
    let asset = |symbol: &str| LedgerAsset {
        symbol: symbol.to_owned(),
        decimals: 2,
        balance: "100000000".to_owned(),
    };
    vec![asset("USD"), asset("EUR")]
}

/// Gives a trustee an address book with a chain's example payees, unless it already has one.
pub(super) fn write_address_book(node: &NodeLayout, [acme, globex, _]: [&str; 3]) -> Outcome {
    let file = node.data().join("address-book.toml");
    if file.exists() {
        return Ok(());
    }
    create_private_dir(&node.data()).map_err(Failure::failed)?;
    write_atomically(
        &file,
        format!("[payees]\nacme = {acme:?}\nglobex = {globex:?}\n").as_bytes(),
    )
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
