//! `quorate export` writes the confirmed payments as CSV, xlsx or JSON. It holds one page at a
//! time, so its memory does not grow with the history.

mod statement;
mod workbook;

use std::fs::Permissions;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use quorate_export::{DAY_MS, Zone, export_entries, export_header, export_row};
use quorate_invoice::Finding;
use quorate_wire::v1::{
    AccountSummary, GetAccountStatementRequest, ListPaymentsRequest, ListPaymentsResponse, Payment,
    PaymentScope,
};
use serde_json::{Value, json};

use super::{count, payments_json};
use crate::accounts::{AccountsArgs, own_file, read_each};
use crate::client::Client;
use crate::doctor::upkeep::wrong_decimals;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{self, Out, message_json};
use crate::reasons;
use crate::remote::RemoteArgs;

const EXAMPLES: &str = "\
Examples:
  quorate export --from 2026-03-01 --to 2026-03-31 -o march-paid.csv
  quorate export --from 2026-03-01 --to 2026-03-31 --time-zone America/Los_Angeles -o march.xlsx
  quorate export --payee acme --asset USDC -o acme.xlsx
  quorate export --all-accounts -o all.csv         with the further column `account`
  quorate export --json | jq -r '.payments[].transaction_hash'
  quorate export --statement --from 2026-03-01 --to 2026-03-31 -o march.xlsx

The export has the CONFIRMED ballots of any age, newest first. Dates are in UTC unless you give
--time-zone, and are compared with the time of the block. A CSV cell that a spreadsheet would run as
a formula gets an apostrophe in front. The file is written only if the whole export succeeds.

A payment that the chain has undone gets a warning, and a row `UNDONE ID` without an amount. In JSON
it is listed under `undone`. It counts as a payment only if it was paid again. A payment whose
transaction neither the node nor an endpoint has any more gets a warning, and INCOMPLETE in its row.

A statement also has the opening and closing balances, the deposits, the fees, and money that has left
without an approval. What these do not explain, and what no endpoint has any more, gets a line of its
own. See docs/pay/statements.md.

With several accounts, the payments go into one file, and each statement into its own, such as
march.bitcoin.xlsx.";

/// The node may have to ask the chain about each payment of a page, within the timeout.
const PAGE: u32 = 250;

/// Export the confirmed payments or an account statement as CSV, xlsx or JSON
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ExportArgs {
    /// Write an account statement with balances, deposits, payments and fees
    #[arg(long, requires = "from", conflicts_with_all = ["payee", "asset", "all_accounts"])]
    statement: bool,

    /// The first day to include
    #[arg(long, value_name = "YYYY-MM-DD", value_parser = day_ms)]
    from: Option<u64>,

    /// The last day to include
    #[arg(long, value_name = "YYYY-MM-DD", value_parser = day_ms)]
    to: Option<u64>,

    /// The time zone in which the days begin, such as Europe/Berlin. It adds the columns `local_date`
    /// and `time_zone` [default: UTC, without these columns]
    #[arg(long, value_name = "ZONE", value_parser = Zone::named)]
    time_zone: Option<Zone>,

    /// Include only the payee with this name, or else those whose name or address contains the text
    #[arg(long, value_name = "TEXT")]
    payee: Option<String>,

    /// Include only this asset: ETH, or a token's symbol or address
    #[arg(long)]
    asset: Option<String>,

    /// Write to this file instead of standard output
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,

    /// The format. The default is that of a file named *.json or *.xlsx, JSON for standard output
    /// with --json, and otherwise CSV
    #[arg(long, value_enum)]
    format: Option<Format>,

    #[command(flatten)]
    nodes: AccountsArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    Csv,
    Json,
    Xlsx,
}

/// The start of a day in UTC, in milliseconds since the Unix epoch.
fn day_ms(text: &str) -> Result<u64, String> {
    quorate_date::read_day(text)
        .ok_or_else(|| "give a date that exists, from 1970 on, such as 2026-03-31".into())
}

pub(crate) async fn run(args: ExportArgs, out: Out) -> Outcome {
    if args.to.is_some() && args.from > args.to {
        return Err(Failure::usage("--from is later than --to").hint("swap the two dates"));
    }
    let path = args.output.as_deref().filter(|it| *it != Path::new("-"));
    let extension = path.map(|it| {
        it.extension()
            .unwrap_or_default()
            .to_string_lossy()
            .to_lowercase()
    });
    let format = match (args.format, extension.as_deref()) {
        (Some(Format::Xlsx), None) | (None, Some("xls" | "xlsm" | "xlsb" | "ods")) => {
            return Err(
                Failure::usage("a workbook can only be written to an xlsx file")
                    .hint("name one, as in -o paid.xlsx"),
            );
        }
        (Some(format), _) => format,
        (None, Some("json")) => Format::Json,
        (None, Some("xlsx")) => Format::Xlsx,
        (None, None) if out.is_json() => Format::Json,
        (None, _) => Format::Csv,
    };
    if !args.statement {
        return write_export(&args, &args.nodes, path, format, out).await;
    }
    // Statements on standard output follow --format, whatever --json says.
    let out = match path {
        Some(_) => out,
        None => Out::new(format == Format::Json),
    };
    // The balances of different accounts do not add up, so each has its own statement.
    let write_one = async |remote: &RemoteArgs| {
        let path = path.map(|path| own_file(path, out)).transpose()?;
        write_export(&args, &remote.clone().into(), path.as_deref(), format, out).await
    };
    read_each(&args.nodes.remote, out, write_one).await
}

/// Writes one export to `path`, or to standard output.
async fn write_export(
    args: &ExportArgs,
    nodes: &AccountsArgs,
    path: Option<&Path>,
    format: Format,
    out: Out,
) -> Outcome {
    let is_json = format == Format::Json;
    let zone = args.time_zone.clone().unwrap_or_default();
    let request = ListPaymentsRequest {
        scope: PaymentScope::History.into(),
        from_ms: args.from.map_or(0, |day| zone.start_of(day)),
        until_ms: args.to.map_or(0, |day| zone.start_of(day + DAY_MS)),
        payee: args.payee.clone().unwrap_or_default(),
        asset: args.asset.clone().unwrap_or_default(),
        confirmed_only: true,
        chain_details: true,
        page_size: PAGE,
        ..ListPaymentsRequest::default()
    };
    let mut source = Source {
        clients: nodes
            .targets(out)
            .await?
            .iter()
            .map(Client::connect)
            .collect::<Outcome<_>>()?,
        names_accounts: nodes.covers_all(),
        zone: args.time_zone.clone(),
    };
    keep_accounts_with(&mut source, &request.asset).await?;
    warn_of_unknown_names(&source, &request, out).await?;
    for client in &source.clients {
        let account = client
            .account()
            .map(|it| format!("account {it}: "))
            .unwrap_or_default();
        for why in wrong_decimals(client).await {
            out.note(format!("warning: {account}{why}, and export again"));
        }
    }
    let client = source.clients.first().filter(|_| args.statement);
    let statement = client.map(|client| statement::Wanted {
        client,
        period: GetAccountStatementRequest {
            from_ms: request.from_ms,
            until_ms: request.until_ms,
        },
        zone: args.time_zone.as_ref(),
        out,
        shows_progress: path.is_some(),
    });
    let Some(path) = path else {
        let print = |bytes: &[u8]| {
            output::write_file(bytes);
            Ok(())
        };
        match statement {
            Some(wanted) if out.section_account().is_some() => statement::print(wanted).await?,
            Some(wanted) => {
                let summary = statement::export(wanted, is_json, print).await?;
                let totals = statement::totals(&summary);
                totals
                    .iter()
                    .filter(|_| !is_json && !output::is_closed())
                    .for_each(|it| out.note(it));
            }
            None => export(&source, request, is_json, print).await?.warn(out),
        }
        return Ok(());
    };

    let cannot = |e| Failure::failed(format!("cannot write {}: {e}", path.display()));
    if path.exists() && !path.is_file() {
        let message = format!("{} is not a regular file", path.display());
        return Err(Failure::usage(message).hint("name a file, or leave out -o"));
    }
    let directory = path.parent().filter(|it| *it != Path::new(""));
    let directory = directory.unwrap_or(Path::new("."));
    let mut file = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o666))
        .tempfile_in(directory)
        .map_err(cannot)?;
    let write = async {
        let file = file.as_file_mut();
        let write = |bytes: &[u8]| (&*file).write_all(bytes).map_err(cannot);
        let summary = match (statement, format) {
            (None, Format::Xlsx) => {
                return workbook::export(&source, request, directory, file).await;
            }
            (None, _) => return export(&source, request, is_json, write).await,
            (Some(wanted), Format::Xlsx) => workbook::statement(wanted, directory, file).await?,
            (Some(wanted), _) => statement::export(wanted, is_json, write).await?,
        };
        Ok(Exported {
            summary: Some(summary),
            ..Exported::default()
        })
    };
    let exported = tokio::select! {
        exported = write => exported?,
        // Returning removes the temporary file.
        Ok(()) = tokio::signal::ctrl_c() => {
            return Err(Failure::failed("the export was interrupted, and no file was written"));
        }
    };
    file.as_file().sync_all().map_err(cannot)?;
    file.persist(path).map_err(|e| cannot(e.error))?;
    if format == Format::Xlsx {
        out.line("Add up the column for_sums. In the column amount, long amounts are text so that they stay exact.");
    }
    if let Some(summary) = &exported.summary {
        let (totals, path) = (statement::totals(summary), path.display().to_string());
        totals.iter().for_each(|it| out.line(it));
        out.line(format!("statement exported to {path}"));
        out.json_pretty(
            &json!({ "file": path, "summary": message_json("AccountSummary", summary) }),
        );
        return Ok(());
    }
    exported.warn(out);
    let (number, path) = (count(exported.paid, "payment"), path.display());
    out.line(format!("{number} exported to {path}"));
    out.json_pretty(&json!({ "file": path.to_string(), "exported": exported.paid, "undone": payments_json(&exported.undone) }));
    Ok(())
}

/// The nodes whose payments are exported, one after the other.
struct Source {
    clients: Vec<Client>,
    names_accounts: bool,
    /// The zone of the further columns, if the user has named one.
    zone: Option<Zone>,
}

/// Adds to a payment or a line in JSON what a zone adds to a row of the other formats.
fn add_local_date(json: &mut Value, zone: Option<&Zone>, time_ms: u64) {
    if let Some(zone) = zone {
        json["local_date"] = zone.date(time_ms).unwrap_or_default().into();
        json["time_zone"] = zone.name().into();
    }
}

/// Leaves out the accounts that do not know an asset, and fails if none knows it.
async fn keep_accounts_with(source: &mut Source, asset: &str) -> Outcome {
    if asset.is_empty() {
        return Ok(());
    }
    // This period is empty, so a node only checks the filter.
    let probe = ListPaymentsRequest {
        asset: asset.into(),
        confirmed_only: true,
        until_ms: 1,
        ..ListPaymentsRequest::default()
    };
    let mut refusal = None;
    for client in std::mem::take(&mut source.clients) {
        match client
            .list_payments(probe.clone())
            .await
            .map_err(|it| it.on_account(client.account()))
        {
            Err(it) if it.reason() == Some(reasons::UNKNOWN_ASSET) => {
                refusal = Some(it.ending(Exit::Usage))
            }
            answer => answer.map(|_| source.clients.push(client))?,
        }
    }
    refusal
        .filter(|_| source.clients.is_empty())
        .map_or(Ok(()), Err)
}

/// A mistyped name matches nothing, and an empty export could be taken to mean "never paid".
async fn warn_of_unknown_names(source: &Source, filter: &ListPaymentsRequest, out: Out) -> Outcome {
    if filter.payee.is_empty() && filter.asset.is_empty() {
        return Ok(());
    }
    let (mut payees, mut assets) = (Vec::new(), Vec::new());
    for client in &source.clients {
        let book = client
            .get_address_book()
            .await
            .map_err(|it| it.on_account(client.account()))?;
        let wanted = filter.payee.trim().to_lowercase();
        let names = Vec::from_iter(book.payees.iter().map(|it| it.name.to_lowercase()));
        let similar = names.iter().find(|it| it.contains(&wanted));
        // Another account may have a payee with exactly this name.
        if let Some((account, name)) = client.account().zip(similar)
            && source.names_accounts
            && !wanted.is_empty()
            && !names.contains(&wanted)
        {
            out.note(format!(
                "warning: {account} has no payee {wanted:?}, so its rows include {name}"
            ));
        }
        payees.extend(book.payees.into_iter().flat_map(|it| [it.name, it.address]));
        assets.extend(book.assets.into_iter().flat_map(|it| [it.symbol, it.token]));
    }
    for (wanted, known) in [(&filter.payee, payees), (&filter.asset, assets)] {
        let name = wanted.trim().to_lowercase();
        if !name.is_empty() && known.iter().all(|it| it.to_lowercase() != name) {
            out.note(format!(
                "warning: `quorate addresses` does not list {wanted:?}. Check its spelling before \
                 you rely on this export"
            ));
        }
    }
    Ok(())
}

/// What an export has found.
#[derive(Default)]
struct Exported {
    paid: usize,
    undone: Vec<Payment>,
    /// The warnings about amounts that are left out.
    doubts: Vec<String>,
    /// How many payments lack details, and the warning about the first of them.
    incomplete: usize,
    first_incomplete: Option<String>,
    /// The totals, if it is a statement.
    summary: Option<AccountSummary>,
}

impl Exported {
    fn warn(&self, out: Out) {
        self.doubts.iter().for_each(|it| out.note(it));
        if let Some(first) = &self.first_incomplete {
            out.note(format!(
                "warning: details are missing for {}. Look for INCOMPLETE in the rows. Another \
                 trustee's node may have them. If your endpoints no longer do, your operator can add \
                 one with the full history. The newest is {first}",
                count(self.incomplete, "payment")
            ));
        }
        for it in &self.undone {
            out.note(format!("warning: {}: {}", it.tx_id, it.advice));
        }
    }
}

/// Writes all pages as text.
async fn export(
    source: &Source,
    request: ListPaymentsRequest,
    is_json: bool,
    mut write: impl FnMut(&[u8]) -> Outcome,
) -> Outcome<Exported> {
    let zone = source.zone.as_ref();
    let mut bytes = match is_json {
        true => b"{\"payments\":[".to_vec(),
        false => export_header(source.names_accounts, zone),
    };
    let mut comma = "";
    let exported = each_page(source, request, |page, account| {
        if is_json {
            for payment in &page.payments {
                let mut json = message_json("Payment", payment);
                if let Some(account) = account {
                    json["account"] = account.into();
                }
                add_local_date(&mut json, zone, payment.block_time_ms);
                bytes.extend(format!("{comma}\n{json}").bytes());
                comma = ",";
            }
        } else {
            let entries = export_entries(page);
            bytes.extend(entries.flat_map(|entry| export_row(&entry, account, zone)));
        }
        write(&std::mem::take(&mut bytes))
    })
    .await?;
    let end = match &exported.undone[..] {
        _ if !is_json => String::new(),
        [] => "\n]}\n".to_owned(),
        undone => format!("\n],\"undone\":{}}}\n", payments_json(undone)),
    };
    write(end.as_bytes())?;
    Ok(exported)
}

async fn each_page(
    source: &Source,
    mut request: ListPaymentsRequest,
    mut take: impl FnMut(ListPaymentsResponse, Option<&str>) -> Outcome,
) -> Outcome<Exported> {
    let mut exported = Exported::default();
    for client in &source.clients {
        while !output::is_closed() {
            let page = client
                .list_payments(request.clone())
                .await
                .map_err(|it| it.on_account(client.account()))?;
            request.page_token.clone_from(&page.next_page_token);
            exported.paid += page.payments.len();
            for it in &page.payments {
                if it.movements.iter().any(|it| it.amount.is_empty()) {
                    let warning = format!("warning: {}: {}", it.tx_id, it.description);
                    exported.doubts.push(warning);
                }
                let mut warnings = it.warnings.iter();
                if let Some(warning) = warnings.find(|it| it.reason == Finding::DetailsMissing) {
                    exported.incomplete += 1;
                    let first = || format!("{}: {}", it.tx_id, warning.message);
                    exported.first_incomplete.get_or_insert_with(first);
                }
            }
            exported.undone.extend_from_slice(&page.undone);
            take(
                page,
                source
                    .names_accounts
                    .then(|| client.account().unwrap_or_default()),
            )?;
            if request.page_token.is_empty() {
                break;
            }
        }
    }
    Ok(exported)
}
