//! `quorate addresses` shows this trustee's address book and the account's balances, and stops
//! payees that people have proposed.

mod import;

use clap::Args;
use quorate_wire::v1::{GetAddressBookResponse, PayeeProposal, StopPayeeRequest};

use crate::accounts::{AccountsArgs, stop_on_each};
use crate::client::Client;
use crate::failure::Outcome;
use crate::operator::as_operator;
use crate::output::{Out, Tone, message_json};
use crate::scope::Scope;

const EXAMPLES: &str = "\
Examples:
  quorate addresses
  quorate addresses --json | jq .assets
  quorate addresses --import safe-address-book.csv --into data/address-book.toml
  quorate addresses --proposed
  quorate addresses --stop 5f1c0e7a9b3d2468 --reason \"Acme knows nothing of it\"

The address book is the file address-book.toml in the node's data directory. The node reads it
again when it changes. Each trustee keeps its own, and checks every address itself:

  [payees]
  acme = \"0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed\"

  [tokens.USDC]
  address = \"0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48\"
  decimals = 6";

/// Show the balances, and this trustee's names for payees and tokens
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, mut_arg("all_accounts", |it| it.conflicts_with("import")))]
pub(crate) struct AddressesArgs {
    #[command(flatten)]
    import: import::ImportArgs,

    /// List the payees that people have proposed or added on the pages
    #[arg(long, conflicts_with = "import")]
    proposed: bool,

    /// Stop the proposed payee with this id, on whichever account has it. An operator can also remove an added payee
    #[arg(long, value_name = "ID", conflicts_with_all = ["import", "proposed"])]
    stop: Option<String>,

    /// The reason to show to your colleagues: one line of at most 256 bytes
    #[arg(long, value_name = "TEXT", requires = "stop")]
    reason: Option<String>,

    #[command(flatten)]
    nodes: AccountsArgs,
}

impl AddressesArgs {
    pub(crate) fn scope(&self) -> Scope {
        Scope::all_unless(self.import.import.is_some())
    }
}

pub(crate) async fn run(args: AddressesArgs, out: Out) -> Outcome {
    if let Some(path) = &args.import.import {
        return import::run(path, &args.import, &args.nodes.remote, out).await;
    }
    if let Some(id) = args.stop {
        let reason = args.reason.unwrap_or_default();
        let request = StopPayeeRequest { id, reason };
        let remote = &args.nodes.remote;
        let trustee = remote.trustee()?;
        let trustee = as_operator(trustee.clone()).unwrap_or(trustee);
        // The id is random, so only one account has it.
        let stop = async |client: &Client| client.stop_payee(request.clone()).await;
        let answer = stop_on_each(remote, vec![trustee], stop)
            .await?
            .any(|_| ())?;
        print_proposals(out, answer.proposal.as_slice());
        out.json_pretty(&message_json("StopPayeeResponse", &answer));
        return Ok(());
    }
    if args.proposed {
        let ask = async |it: &Client| it.list_payee_proposals(Default::default()).await;
        let shown = args.nodes.show(out, ask, |_, list| {
            print_proposals(out, &list.proposals);
            if !list.obstacle.is_empty() {
                out.line(&list.obstacle);
            }
            message_json("ListPayeeProposalsResponse", &list)
        });
        return shown.await;
    }
    let show = |_: &Client, book| {
        print(out, &book);
        message_json("GetAddressBookResponse", &book)
    };
    args.nodes.show(out, Client::get_address_book, show).await
}

/// Prints lines and not a table, which could wrap an address.
fn print_proposals(out: Out, all: &[PayeeProposal]) {
    if all.is_empty() {
        out.line("nobody has proposed a payee");
    }
    for it in all {
        let state = it.state().as_str_name().replace("PAYEE_STATE_", "");
        out.line(format!("{}  {state}  {}  {:?}", it.id, it.address, it.name));
        let people = match it.confirmed_by.as_str() {
            "" => it.proposed_by.clone(),
            second => format!("{} and {second}", it.proposed_by),
        };
        out.line(format!("  Signed by {people}. {}", it.detail));
    }
}

fn print(out: Out, book: &GetAddressBookResponse) {
    out.line(format!("address book on the node: {}", book.path));
    if book.assets.is_empty() {
        out.line("this cluster does not vote on payments, so it has no assets");
    } else {
        let mut table = out.table(&["asset", "token", "decimals", "balance"]);
        for asset in &book.assets {
            let balance = match asset.balance_error.as_str() {
                "" => asset.balance.clone(),
                error => format!("unknown: {error}"),
            };
            let decimals = asset.decimals.to_string();
            table.add_row([&asset.symbol, &asset.token, &decimals, &balance]);
        }
        out.line(table);
    }
    if book.payees.is_empty() {
        out.line("the address book has no payees: `quorate addresses --help` shows how to add one");
    } else {
        let mut table = out.table(&["payee", "address"]);
        for payee in &book.payees {
            let origin = if payee.added {
                " (added by people)"
            } else {
                ""
            };
            table.add_row([&format!("{}{origin}", payee.name), &payee.address]);
        }
        out.line(table);
    }
    for payee in book
        .payees
        .iter()
        .filter(|it| !it.former_addresses.is_empty())
    {
        out.line(format!(
            "{} had the address {} before. Limits and exports still count the payments to it.",
            payee.name,
            payee.former_addresses.join(" and ")
        ));
    }
    for warning in &book.warnings {
        out.line(out.paint(Tone::Bad, format!("warning: {warning}")));
    }
}
