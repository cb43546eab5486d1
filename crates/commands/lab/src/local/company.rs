//! The trustees, assets, payees and files of the sample company of `quorate dev --company`.

use quorate_chain_ledger::LEDGER_WITH_0X;
use quorate_crypto::file::create_private_dir;
use quorate_protocol::wire::ChainTarget;
use quorate_protocol::{NodeId, Rules};
use quorate_wire::v1::LedgerAsset;

use super::layout::Layout;
use crate::failure::{Failure, Outcome};
use crate::files::write_atomically;

/// In the order of their ids. The pages open as the first.
pub(crate) const TRUSTEES: [&str; 3] = ["anna", "ben", "clara"];

/// The symbol, the decimals and the opening balance of each asset. The history uses only some of
/// them, and the others are there for a newcomer's own spreadsheet.
const ASSETS: [(&str, u32, u128); 5] = [
    ("USDC", 6, 420_000),
    ("USDT", 6, 60_000),
    ("ETH", 18, 40),
    ("EUR", 2, 85_000),
    ("USD", 2, 120_000),
];

/// An employee, with a net salary in USDC.
pub(crate) struct Employee {
    pub(crate) name: &'static str,
    pub(crate) cents: u64,
    /// How many months ago the first salary was due.
    pub(crate) joined: u32,
    /// How many months ago the last salary was due.
    pub(crate) left: u32,
}

const fn employee(name: &'static str, cents: u64, joined: u32, left: u32) -> Employee {
    Employee {
        name,
        cents,
        joined,
        left,
    }
}

/// The one who has joined this month is in no address book yet.
pub(crate) const STAFF: [Employee; 8] = [
    employee("Amara Nwosu", 614_000, 12, 0),
    employee("Diego Ferreira", 487_550, 12, 0),
    employee("Hana Sato", 530_000, 12, 0),
    employee("Jonas Weber", 421_825, 12, 2),
    employee("Mei Lin", 568_040, 12, 0),
    employee("Priya Raman", 455_000, 2, 0),
    employee("Tomasz Kowal", 396_075, 12, 0),
    employee("Yusuf Demir", 432_000, 0, 0),
];

/// A supplier that sends an invoice every month.
pub(crate) struct Supplier {
    pub(crate) name: &'static str,
    /// What its invoice numbers begin with.
    pub(crate) series: &'static str,
    pub(crate) service: &'static str,
    pub(crate) asset: &'static str,
    /// This month's amount, and then those of the months before.
    pub(crate) amounts: [&'static str; 4],
}

pub(crate) const SUPPLIERS: [Supplier; 4] = [
    Supplier {
        name: "Acme Hosting",
        series: "AH",
        service: "Servers",
        asset: "USDC",
        amounts: ["1342.18", "1296.40", "1206.75", "1184.20"],
    },
    Supplier {
        name: "Harbour Legal",
        series: "HL",
        service: "Legal advice",
        asset: "USDC",
        amounts: ["2150", "9480", "1375.50", "5275"],
    },
    Supplier {
        name: "Lindqvist Design",
        series: "LD",
        service: "Design work",
        asset: "EUR",
        amounts: ["3120", "1840", "4150", "2890"],
    },
    Supplier {
        name: "Okafor Freight",
        series: "OF",
        service: "Shipping",
        asset: "USDC",
        amounts: ["918.06", "1522.90", "764.32", "1037.64"],
    },
];

/// Whether these are the rules of the sample company.
pub(crate) fn is_company(rules: &Rules) -> bool {
    rules.chain().chain_id == LEDGER_WITH_0X
}

/// A payee's address. It is a hash of the name, so nobody has a key for it.
pub(crate) fn wallet(name: &str) -> String {
    let hash = blake3::hash(name.as_bytes());
    format!("0x{}", hex::encode(&hash.as_bytes()[..20]))
}

pub(super) fn trustees() -> Vec<NodeId> {
    let ids = TRUSTEES.iter().filter_map(|name| NodeId::new(name).ok());
    ids.collect()
}

/// Gives the ledger the company's assets, and lets it pay Ethereum's addresses.
pub(super) fn open_account(chain: &mut ChainTarget) {
    LEDGER_WITH_0X.clone_into(&mut chain.chain_id);
    let assets = ASSETS.map(|(symbol, decimals, whole)| LedgerAsset {
        symbol: symbol.to_owned(),
        decimals,
        balance: (whole * 10_u128.pow(decimals)).to_string(),
    });
    chain.ledger_assets = assets.into();
}

/// Gives each trustee an address book and a policy.
pub(super) fn write_files(layout: &Layout) -> Outcome {
    let known = STAFF.iter().filter(|employee| employee.joined > 0);
    let employees = known.map(|employee| employee.name);
    let names = employees.chain(SUPPLIERS.iter().map(|supplier| supplier.name));
    let lines = names.map(|name| format!("{name:?} = {:?}\n", wallet(name)));
    let book = format!("[payees]\n{}", String::from_iter(lines));
    for node_id in trustees() {
        let data = layout.node(&node_id).data();
        create_private_dir(&data).map_err(Failure::failed)?;
        write_atomically(&data.join("address-book.toml"), book.as_bytes())?;
        write_atomically(
            &data.join("policy.toml"),
            include_bytes!("samples/company-policy.toml"),
        )?;
    }
    Ok(())
}
