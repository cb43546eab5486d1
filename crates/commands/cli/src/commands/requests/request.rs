//! `quorate request` asks the trustees to approve one value, a batch of calls, or every row of a
//! spreadsheet.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use quorate_invoice::Finding;
use quorate_protocol::request::MAX_LIFETIME_MS;
use quorate_protocol::{TxId, command};
use quorate_review::{Choices, Entry, Mode, NoticeKind, Plan, has_threshold, is_unconfirmed};
use quorate_sheet::Options;
use quorate_wire::v1::choice::Kind;
use quorate_wire::v1::request_item::What;
use quorate_wire::v1::{
    CallOrder, CallsOrder, Choice, Payment, PaymentOrder, RequestAct, RequestItem, RunId,
};
use serde_json::{Value, json};

use super::file::{self, ReadArgs};
use super::review::Part;
use super::{correction, payments_json, progress, review};
use crate::args::parse_tx_id;
use crate::client::Client;
use crate::commands::vote;
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::remote::RemoteArgs;

const EXAMPLES: &str = "\
Examples:
  quorate request inv-17 --pay acme --amount \"1250.50 USDC\" --memo \"March hosting\"
  quorate request --file march.csv --name \"Suppliers, March\" --expires 14d
  quorate request --file corrected.csv --name \"Suppliers, March\" --replace-run
  quorate request --file bills.xlsx --sheet April --column invoice=Number --column payee=Vendor
  quorate request --file airdrop.csv --id-prefix grants-2026-03
  quorate request --invoice INV/2026/0001 --pay acme --amount \"80 USDC\"
  quorate request stake-4 --call 0xVAULT --function 'deposit(uint256,address)' --args 25e6,0xSAFE
  quorate request bip-218 --batch bip-218.json
  quorate request release-3 --data @release.sha256
  quorate request tx_001 --value 42
  quorate request --again inv-17
  quorate request inv-18 --pay bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4 --amount \"0.05 BTC\"
  quorate request --replace inv-18
  quorate request inv-19 --pay cosmos1… --amount \"12 ATOM\" --chain-memo 104729

A request is not an approval, so your own trustee must still run `quorate approve`. It is safe to
repeat the command, because what is already requested or paid does not change.

A file is CSV or xlsx with at most 20,000 rows. It has the columns id, payee, amount and asset, or
the columns id and value. The columns memo, chain_memo and account are optional.
Nothing is requested unless the whole file is valid. docs/pay/spreadsheets.md says how a file is read.
A file that has the name or an id of one of your trustee's runs is compared with that run, as
docs/pay/runs.md describes.

A batch is a file from Safe's Transaction Builder, with at most 256 calls in 48 KiB. Its calls run
in order, and a revert undoes all of them. docs/pay/calls.md says how it is read and reviewed.

The command asks you to confirm a file, a batch, and a single request that has a warning. Without
a terminal it fails instead, unless you give --yes. A spreadsheet with hidden rows, doubtful ids or
a doubtful number format is refused even with --yes.";

/// Ask the trustees to approve a payment, contract calls, a value, or every row of a spreadsheet
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
#[command(group = ArgGroup::new("what").required(true).args(["pay", "call", "batch", "value", "data", "file", "again", "replace"]))]
pub(crate) struct RequestArgs {
    /// The transaction id, such as an invoice number. An id is paid at most once
    #[arg(value_name = "ID", value_parser = parse_tx_id, required_unless_present_any = ["file", "invoice", "again", "replace"], conflicts_with = "reading")]
    id: Option<TxId>,

    /// Derive the id from the payee and this invoice number, as for a file's column named invoice
    #[arg(long, value_name = "NUMBER", requires = "pay", conflicts_with_all = ["id", "file", "value", "data", "reading", "calls"])]
    invoice: Option<String>,

    #[command(flatten)]
    value: ValueArgs,

    /// Repeat this FAILED payment on Ethereum, as ID.2 unless you give an id. Both attempts share a
    /// payment marker, so only one can be paid
    #[arg(long, value_name = "ID", value_parser = parse_tx_id, conflicts_with_all = ["invoice", "amount", "chain_memo", "reading", "function", "call_data", "gas"])]
    again: Option<TxId>,

    /// Repeat this FAILED payment on Bitcoin, Cosmos or Solana, as replace:ID. This pays twice if the failure was faked,
    /// so check the account in an independent block explorer first
    #[arg(long, value_name = "ID", value_parser = parse_tx_id, conflicts_with_all = ["id", "invoice", "amount", "chain_memo", "reading", "function", "call_data", "gas"])]
    replace: Option<TxId>,

    /// Request every row of this CSV or xlsx file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["id", "memo", "amount", "chain_memo", "function", "call_data", "gas"])]
    file: Option<PathBuf>,

    #[command(flatten)]
    reading: ReadArgs,

    /// If the file corrects an earlier run, cancel that run's changed and dropped rows first. Its
    /// unchanged rows keep their approvals
    #[arg(long, requires = "file", conflicts_with_all = ["add_to_run", "id", "invoice", "again", "replace"])]
    replace_run: bool,

    /// If the file differs from an earlier run, cancel nothing. The old rows can then be paid as well as
    /// the new ones
    #[arg(long, requires = "file", conflicts_with_all = ["id", "invoice", "again", "replace"])]
    add_to_run: bool,

    /// A description for the other trustees: one line of at most 256 bytes
    #[arg(long, value_name = "TEXT")]
    memo: Option<String>,

    /// How long the request stays open, such as 30m, 12h or 7d. The limit is 90d
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = lifetime_ms)]
    expires: u64,

    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    remote: RemoteArgs,
}

/// The flags that exclude the parts of one call.
const NO_CALL: [&str; 4] = ["pay", "batch", "value", "data"];

/// The flags that describe one value.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("recipient").args(["pay", "call"]), group = ArgGroup::new("calls").args(["call", "batch"]))]
pub(crate) struct ValueArgs {
    /// The payee: a name from the address book, or an address
    #[arg(long, value_name = "PAYEE", requires = "amount")]
    pay: Option<String>,

    /// The amount and its asset, such as "1250.50 USDC", "0.1 ETH", "0.05 BTC" or "5000 sat"
    #[arg(long, value_parser = amount, requires = "recipient", conflicts_with_all = ["value", "data", "batch"])]
    amount: Option<(String, String)>,

    /// On Cosmos, the memo of the chain's transaction, by which an exchange finds its customer. It is
    /// public, and is part of what trustees approve
    #[arg(long, value_name = "TEXT", requires = "pay", conflicts_with_all = ["value", "data", "calls"])]
    chain_memo: Option<String>,

    /// On Ethereum, the contract to call: a name or a token's symbol from the address book, or an
    /// address. --amount sends ether with the call
    #[arg(long, value_name = "CONTRACT")]
    call: Option<String>,

    /// The function to call, with its parameter types, such as 'deposit(uint256,address)'
    #[arg(long, value_name = "NAME(TYPES)", requires = "call", conflicts_with_all = NO_CALL)]
    function: Option<String>,

    /// The function's arguments, separated by commas. Write an array as [a,b], a tuple as (a,b) and
    /// a number as 25000000 or 25e6. Put a string in quotes if it contains a comma
    #[arg(long, value_name = "A,B", requires = "function", allow_hyphen_values = true, conflicts_with_all = NO_CALL)]
    args: Option<String>,

    /// The encoded call in hexadecimal, instead of --args
    #[arg(long, value_name = "HEX", requires = "call", conflicts_with = "args", conflicts_with_all = NO_CALL)]
    call_data: Option<String>,

    /// On Ethereum, a file from Safe's Transaction Builder, whose calls are made together
    #[arg(long, value_name = "FILE")]
    batch: Option<PathBuf>,

    /// The gas of a batch, from 100000 to 10000000 [default: the simulated gas and a half]. With
    /// --call, it makes a batch of that one call
    #[arg(long, requires = "calls", conflicts_with_all = ["pay", "value", "data"], value_parser = clap::value_parser!(u64).range(100_000..=10_000_000))]
    gas: Option<u64>,

    /// A plain number, 0 to 18446744073709551615
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true, value_parser = vote::number)]
    value: Option<u64>,

    /// Up to 1024 bytes, given in hexadecimal or as @FILE for a file's content
    #[arg(long, value_name = "HEX|@FILE")]
    data: Option<String>,
}

/// Splits an amount from its asset. The node parses both.
fn amount(text: &str) -> Result<(String, String), String> {
    let text = text.trim();
    // Without a space, "10x…" could be the amount 1 of a token at 0x….
    let joined = || {
        let (number, asset) = text.split_at(text.find(char::is_alphabetic)?);
        (asset.chars().all(char::is_alphabetic)).then_some((number, asset))
    };
    match text.rsplit_once(char::is_whitespace).or_else(joined) {
        Some((number, asset)) if !number.is_empty() => Ok((number.trim().into(), asset.into())),
        _ => Err("give a number and an asset, such as \"1250.50 USDC\" or \"0.05 BTC\"".into()),
    }
}

fn lifetime_ms(text: &str) -> Result<u64, String> {
    quorate_protocol::words::read_duration(text)
        .filter(|ms| (1..=MAX_LIFETIME_MS).contains(ms))
        .ok_or_else(|| "give a duration from 1s to 90d, such as 30m, 12h or 7d".into())
}

impl ValueArgs {
    fn call(&self, to: String) -> Outcome<What> {
        let digits = self.call_data.as_deref().unwrap_or_default().trim();
        let data = hex::decode(digits.strip_prefix("0x").unwrap_or(digits)).map_err(|why| {
            Failure::named(
                "BAD_CALL_DATA",
                format!("--call-data is not hexadecimal: {why}"),
            )
        })?;
        let amount = self
            .amount
            .as_ref()
            .map(|(number, asset)| format!("{number} {asset}"));
        let call = CallOrder {
            to,
            amount: amount.unwrap_or_default(),
            function: self.function.clone().unwrap_or_default(),
            args: self.args.clone().unwrap_or_default(),
            data,
        };
        Ok(What::Calls(CallsOrder {
            calls: vec![call],
            builder_file: Vec::new(),
            gas: self.gas.unwrap_or(0),
        }))
    }

    /// The value, if one is given.
    pub(crate) fn what(&self) -> Outcome<Option<What>> {
        if let Some(path) = &self.batch {
            return file::batch(path, self.gas.unwrap_or(0)).map(Some);
        }
        if let Some(to) = self.call.clone() {
            return self.call(to).map(Some);
        }
        let value = |kind| Some(What::Value(Choice { kind: Some(kind) }));
        let order = |(payee, (amount, asset))| {
            What::Order(PaymentOrder {
                payee,
                amount,
                asset,
                chain_memo: self.chain_memo.clone().unwrap_or_default(),
            })
        };
        Ok(match (&self.data, self.value) {
            (Some(data), _) => value(Kind::Data(vote::data(data)?)),
            (_, Some(number)) => value(Kind::Number(number)),
            (None, None) => self.pay.clone().zip(self.amount.clone()).map(order),
        })
    }
}

impl RequestArgs {
    /// The item that the flags describe.
    fn item(&self) -> Outcome<RequestItem> {
        let invoice = self.value.pay.as_ref().zip(self.invoice.as_ref());
        let derived = invoice.map(|(payee, number)| quorate_invoice::id::of_invoice(payee, number));
        Ok(RequestItem {
            tx_id: self
                .id
                .as_ref()
                .map(TxId::to_string)
                .or(derived)
                .unwrap_or_default(),
            what: match &self.replace {
                Some(failed) => Some(What::Replace(failed.to_string())),
                None => self.value.what()?,
            },
            memo: self.memo.clone().unwrap_or_default(),
        })
    }
}

/// Reviews a file, until it has no errors and leaves nothing open that a person could be asked.
async fn review_file(args: &RequestArgs, path: &Path, out: Out) -> Outcome<(Vec<Part>, Options)> {
    let mut choices = Choices {
        is_person: !args.yes && crate::prompt::can_ask(out),
        mode: match (args.replace_run, args.add_to_run) {
            (true, _) => Some(Mode::Replace),
            (false, true) => Some(Mode::Add),
            (false, false) => None,
        },
        ..Choices::default()
    };
    let read = args.reading.read(
        path,
        RequestAct::Request,
        &args.remote,
        choices.is_person,
        out,
    );
    let read = read.await?;
    loop {
        let mut parts = Part::of_file(&read.parts, RequestAct::Request, &choices, out).await?;
        correction::check_run(&parts)?;
        if parts.iter().any(|part| !part.plan.skipped.is_empty()) {
            let errors = parts
                .iter()
                .flat_map(|part| part.sheet.iter().flat_map(|sheet| part.plan.errors(sheet)));
            let mut errors = Vec::from_iter(errors);
            quorate_sheet::Note::sort_by_row(&mut errors);
            return Err(file::invalid(path, &errors));
        }
        if !choices.is_person || !correction::ask(out, &parts, &mut choices)? {
            correction::check_mode(&parts)?;
            for part in &mut parts {
                part.plan
                    .note_columns(part.client.session(&|_, _| ()), read.used.as_ref())
                    .await;
            }
            return Ok((parts, read.options));
        }
    }
}

async fn review_item(args: &RequestArgs, out: Out) -> Outcome<Vec<Part>> {
    let mut items = [args.item()?];
    let client = Client::connect(&args.remote.target()?)?;
    if let Some(failed) = &args.again {
        crate::repeats::repeat(&client, failed, &mut items[0]).await?;
    }
    let parts = Part::of_items(client, RequestAct::Request, &items, out).await?;
    match parts.iter().find_map(|part| part.plan.skipped.first()) {
        Some(refused) => Err(Failure::named(
            &refused.error.reason,
            &refused.error.message,
        )),
        None => Ok(parts),
    }
}

pub(crate) async fn run(args: RequestArgs, out: Out) -> Outcome {
    let (parts, options) = match &args.file {
        Some(path) => Box::pin(review_file(&args, path, out)).await?,
        None => (review_item(&args, out).await?, Options::default()),
    };
    let is_file = args.file.is_some() || args.value.batch.is_some();
    let yes = args.yes || !is_file && !needs_confirmation(&parts[0].plan, out);
    review::confirm(out, &parts, "Create", yes).await?;
    correction::cancel_outdated(out, &parts).await?;
    correction::mark_late_rows(out, &parts).await?;
    let mut results = Part::results(&parts, &args.remote);
    let mut run = None;
    for part in &parts {
        results.add(
            part.client.account(),
            create(part, &args, &options, &mut run, out).await,
        );
    }
    results.end(out)
}

async fn create(
    part: &Part,
    args: &RequestArgs,
    options: &Options,
    run: &mut Option<RunId>,
    out: Out,
) -> Outcome<Value> {
    let Part { client, plan, .. } = part;
    let new: Vec<_> = plan.entries.iter().map(Entry::item).collect();
    let answer = client
        .session(&progress(out, "requesting"))
        .create_in(run.clone(), &new, args.expires, &mut plan.run.clone())
        .await;
    let answer = answer.or_else(|it| client.interrupted(it))?;
    run.clone_from(&answer.run);
    if answer.created > 0 {
        super::columns::remember(client, plan.columns.clone(), out).await;
    }

    let (created, known) = (
        answer.created as usize,
        plan.done.iter().map(|it| &it.payment),
    );
    let paid = known.clone().filter(|it| has_threshold(it)).count();
    let unconfirmed = known.clone().filter(|it| is_unconfirmed(it)).count();
    let requested = (new.len() + known.len()).saturating_sub(created + paid);
    out.line(format!(
        "{}{created} requested, {requested} already requested, {}",
        part.label(),
        super::answer::already_paid(paid, unconfirmed)
    ));
    if created > 0 {
        let is_in_file = part
            .sheet
            .iter()
            .flat_map(|it| &it.rows)
            .any(|it| it.account.is_some());
        // A file that names its accounts is approved on all of them at once.
        let account = if is_in_file { None } else { client.account() };
        let has_file = args.file.is_some() || args.value.batch.is_some();
        let approve = match &part.sheet {
            Some(sheet) => file::approval(options, &sheet.id_prefix, account),
            None if has_file => {
                command!(on account, "quorate approve {} --batch FILE", new[0].tx_id)
            }
            None => {
                let digest = needed_digest(&plan.entries[0].payment);
                command!(on account, "quorate approve {} --digest {}", new[0].tx_id, digest)
            }
        };
        let copy = if has_file {
            " with its own copy of the file"
        } else {
            ""
        };
        out.line(format!(
            "A request is not an approval. Each trustee can now run {approve}{copy}."
        ));
    }
    let json = json!({
        "created": created,
        "already_requested": requested,
        "already_paid": paid,
        "payments": payments_json(answer.payments.iter().chain(known).filter(|_| out.is_json())),
    });
    Ok(review::add_to(json, plan))
}

/// The digest with which an approval must name a request, if another request has the same id.
fn needed_digest(payment: &Payment) -> Option<String> {
    let mut warnings = payment.warnings.iter();
    let competes = warnings.any(|warning| warning.reason == Finding::CompetingRequest);
    competes.then(|| hex::encode(&payment.digest))
}

/// Whether a single request has a warning that must be confirmed.
fn needs_confirmation(plan: &Plan, out: Out) -> bool {
    // Scripts rely on making such requests without --yes, so these stop only a person.
    const FOR_A_PERSON: [Finding; 8] = [
        Finding::AccountUnchecked,
        Finding::AmbiguousAmount,
        Finding::DeclinedBefore,
        Finding::LimitWait,
        Finding::MixedScripts,
        Finding::OtherValueDeclined,
        Finding::RequesterLeft,
        Finding::SimilarId,
    ];
    let mut warnings = plan
        .notices
        .iter()
        .filter(|it| it.kind == NoticeKind::Warning);
    warnings.any(|notice| {
        crate::prompt::can_ask(out) || FOR_A_PERSON.iter().all(|finding| notice.reason != *finding)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_amount_needs_its_asset() {
        let split = |number: &str, asset: &str| Ok((number.into(), asset.into()));
        assert_eq!(amount(" 1,250.50  USDC"), split("1,250.50", "USDC"));
        assert_eq!(amount("0.1ETH"), split("0.1", "ETH"));
        for wrong in ["12", "ETH", "10xab12", "1e18"] {
            assert!(amount(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_a_competing_request_needs_its_digest() {
        let mut payment = Payment {
            digest: vec![0xab],
            ..Payment::default()
        };
        assert_eq!(needed_digest(&payment), None);
        payment
            .warnings
            .push(Finding::CompetingRequest.warning("another value"));
        assert_eq!(needed_digest(&payment).as_deref(), Some("ab"));
    }

    #[test]
    fn a_lifetime_has_a_unit_and_a_limit() {
        assert_eq!(lifetime_ms("12h"), Ok(43_200_000));
        for wrong in ["7", "0d", "91d", "18446744073709551615d"] {
            assert!(lifetime_ms(wrong).is_err(), "{wrong}");
        }
    }
}
