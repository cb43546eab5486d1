//! Reads the spreadsheet or the batch that `quorate request` and `quorate approve` are given.

use std::fmt::Display;
use std::io::Read as _;
use std::path::Path;

use clap::Args;
use quorate_invoice::amount::Mark;
use quorate_protocol::advice::Command;
use quorate_protocol::command;
use quorate_review::MAX_BATCH_FILE_LEN;
use quorate_sheet::{COLUMNS, MAX_FILE_LEN, Note, Options, Sheet};
use quorate_wire::v1::request_item::What;
use quorate_wire::v1::{CallsOrder, RequestAct, SaveUsedColumnsRequest};

use super::columns::{self, Answer};
use super::count;
use crate::args::parse_tx_id;
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::remote::{RemoteArgs, Target};

/// The most errors of a file that are printed.
const SHOWN: usize = 50;

/// The flags that say how a file is read.
#[derive(Debug, Args)]
#[group(id = "reading", requires = "file", multiple = true)]
pub(super) struct ReadArgs {
    /// Read this worksheet of the file
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,

    /// Read a column under your own heading, such as payee=Vendor. NAME is id, invoice, payee,
    /// payee_name, amount, asset, value, memo, chain_memo or account. Repeat the flag for each
    /// column. Names beside the addresses are read only with payee_name=HEADING
    #[arg(long, value_name = "NAME=HEADING", value_parser = heading)]
    column: Vec<(&'static str, String)>,

    /// Do not read the column with this heading, such as an ID that holds the numbers of employees.
    /// Repeat the flag for each column
    #[arg(long, value_name = "HEADING")]
    ignore_column: Vec<String>,

    /// Name the run. A file without ids also gets its ids from this name, unless you give --id-prefix
    #[arg(long, value_name = "TEXT")]
    name: Option<String>,

    /// Name the batch of a file without ids, such as a CSV Airdrop file. All trustees must use the
    /// same name, and another name pays the file again
    #[arg(long, value_name = "BATCH", value_parser = parse_tx_id)]
    id_prefix: Option<quorate_protocol::TxId>,

    /// The asset of every row, for a file without that column, such as a wallet's payment list
    #[arg(long, value_name = "ASSET")]
    asset: Option<String>,

    /// Say whether the file writes 1,250.50 (point) or 1.250,50 (comma)
    #[arg(long, value_name = "point|comma")]
    decimal_mark: Option<Mark>,

    /// Round down the amounts that have more decimals than their asset. The review shows each of them
    #[arg(long)]
    round_down: bool,
}

fn heading(text: &str) -> Result<(&'static str, String), String> {
    let (name, heading) = text.split_once('=').unwrap_or_default();
    let name = COLUMNS
        .into_iter()
        .find(|it| it.eq_ignore_ascii_case(name.trim()));
    name.map(|name| (name, heading.to_owned())).ok_or_else(|| {
        format!(
            "write NAME=HEADING, such as payee=Vendor. NAME is one of {}",
            COLUMNS.join(", ")
        )
    })
}

/// A file, with the rows of each account and the node of that account.
pub(super) struct ReadFile {
    pub(super) parts: Vec<(Target, Sheet)>,
    /// How the approvers are told to read their copies.
    pub(super) options: Options,
    /// The columns that a person has chosen.
    pub(super) used: Option<SaveUsedColumnsRequest>,
}

fn column_flags(options: &Options) -> Vec<String> {
    let headings = options.headings.iter();
    Vec::from_iter(headings.map(|(name, heading)| format!("{name}={heading}")))
}

/// The command that approves another copy of a file, and reads it in the same way.
pub(super) fn approval(
    options: &Options,
    id_prefix: &Option<String>,
    account: Option<&str>,
) -> Command {
    let Options {
        worksheet,
        ignored,
        asset,
        ..
    } = options;
    let mark = options.decimal_mark.map(|mark| mark.name());
    let columns = column_flags(options);
    match options.round_down {
        false => command!(
            on account,
            "quorate approve --file FILE --sheet {} --id-prefix {} --asset {} \
             --decimal-mark {} --column {} --ignore-column {}",
            worksheet, id_prefix, asset, mark, columns, ignored
        ),
        true => command!(
            on account,
            "quorate approve --file FILE --sheet {} --id-prefix {} --asset {} \
             --decimal-mark {} --column {} --ignore-column {} --round-down",
            worksheet, id_prefix, asset, mark, columns, ignored
        ),
    }
}

/// The command that requests a file with these options.
fn request(options: &Options, account: Option<&str>) -> Command {
    let Options {
        worksheet,
        name,
        id_prefix,
        ignored,
        asset,
        ..
    } = options;
    let mark = options.decimal_mark.map(|mark| mark.name());
    let columns = column_flags(options);
    match options.round_down {
        false => command!(
            on account,
            "quorate request --file FILE --sheet {} --name {} --id-prefix {} --asset {} \
             --decimal-mark {} --column {} --ignore-column {}",
            worksheet, name, id_prefix, asset, mark, columns, ignored
        ),
        true => command!(
            on account,
            "quorate request --file FILE --sheet {} --name {} --id-prefix {} --asset {} \
             --decimal-mark {} --column {} --ignore-column {} --round-down",
            worksheet, name, id_prefix, asset, mark, columns, ignored
        ),
    }
}

/// Asks a person about the columns if they are not certain, or if the trustee has chosen others before.
async fn choose_columns(
    bytes: &[u8],
    options: &Options,
    act: RequestAct,
    trustee: &Target,
    remote: &RemoteArgs,
    out: Out,
) -> Outcome<Option<Answer>> {
    let Some(preview) = quorate_sheet::preview(bytes, options) else {
        return Ok(None);
    };
    let any_account = || trustee.each_account().into_iter().next();
    let target = remote
        .choose(trustee.clone())
        .or_else(|failure| any_account().ok_or(failure))?;
    let client = Client::connect(&target)?;
    let Some(answer) = columns::ask(&client, &preview, options, act, out).await? else {
        return Ok(None);
    };
    let chosen = &answer.options;
    let account = target.account().filter(|_| remote.names_an_account());
    let script = match act {
        RequestAct::Request => request(chosen, account),
        _ => {
            let of_name = || chosen.name.as_deref().map(quorate_invoice::id::prefix_for);
            approval(chosen, &chosen.id_prefix.clone().or_else(of_name), account)
        }
    };
    out.line(format!(
        "A script uses no remembered choice, and needs these flags: {script}"
    ));
    Ok(Some(answer))
}

impl ReadArgs {
    fn options(&self) -> Options {
        Options {
            worksheet: self.sheet.clone(),
            headings: self.column.clone(),
            ignored: self.ignore_column.clone(),
            id_prefix: self.id_prefix.as_ref().map(ToString::to_string),
            name: self
                .name
                .as_deref()
                .map(str::trim)
                .filter(|name| !name.is_empty())
                .map(str::to_owned),
            asset: self.asset.clone(),
            decimal_mark: self.decimal_mark,
            round_down: self.round_down,
            ..Options::default()
        }
    }

    /// Reads a file. A column named `account` counts more than QUORATE_ACCOUNT, and --account selects
    /// among its rows. With such a column, the accounts that it does not name get a part without rows.
    pub(super) async fn read(
        &self,
        path: &Path,
        act: RequestAct,
        remote: &RemoteArgs,
        is_person: bool,
        out: Out,
    ) -> Outcome<ReadFile> {
        let trustee = remote.trustee();
        let several = trustee
            .as_ref()
            .ok()
            .filter(|it| !it.context.accounts.is_empty());
        let mut options = Options {
            accounts: several
                .map(|it| it.context.account_names())
                .unwrap_or_default(),
            is_account_chosen: remote.account.is_some(),
            ..self.options()
        };
        let bytes = bytes(path)?;
        let mut answer = None;
        if is_person
            && self.column.is_empty()
            && self.ignore_column.is_empty()
            && let Ok(trustee) = &trustee
        {
            answer = choose_columns(&bytes, &options, act, trustee, remote, out).await?;
        }
        if let Some(answer) = &answer {
            options.clone_from(&answer.options);
        }
        let sheet =
            quorate_sheet::read(&bytes, &options).map_err(|errors| invalid(path, &errors))?;
        // An approver who is handed the requester's choice would repeat a mistake in it.
        if answer
            .as_ref()
            .is_some_and(|answer| answer.had_alternatives)
        {
            options.headings.clear();
            options.ignored.clear();
        }
        let used = answer.map(|answer| answer.used);
        let trustee = trustee?;
        let mut named = sheet.by_account();
        if named.is_empty() || remote.account.is_some() || remote.endpoint.is_some() {
            let target = remote.choose(trustee)?;
            let sheet = sheet.only(target.context.account.as_deref().unwrap_or_default());
            let parts = vec![(target, sheet.map_err(|errors| invalid(path, &errors))?)];
            return Ok(ReadFile {
                parts,
                options,
                used,
            });
        }
        for account in &options.accounts {
            if named.iter().all(|(name, _)| name != account) {
                named.push((account.clone(), sheet.without_rows()));
            }
        }
        let parts = named
            .into_iter()
            .map(|(name, sheet)| Ok((trustee.on(&name)?, sheet)));
        let parts = parts.collect::<Outcome<_>>()?;
        Ok(ReadFile {
            parts,
            options,
            used,
        })
    }
}

/// Reads a file, but not much more of it than the reader accepts.
pub(super) fn bytes(path: &Path) -> Outcome<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(MAX_FILE_LEN as u64 + 1).read_to_end(&mut bytes))
        .map_err(|e| Failure::usage(format!("cannot read {}: {e}", path.display())))?;
    Ok(bytes)
}

/// The order for a Transaction Builder file, which the node reads.
pub(super) fn batch(path: &Path, gas: u64) -> Outcome<What> {
    let builder_file = bytes(path)?;
    let why = match builder_file.len() {
        0 => "is empty",
        1..=MAX_BATCH_FILE_LEN => {
            return Ok(What::Calls(CallsOrder {
                calls: Vec::new(),
                builder_file,
                gas,
            }));
        }
        _ => "is larger than the 1 MiB that a Transaction Builder file may have",
    };
    Err(Failure::named(
        "BAD_BATCH_FILE",
        format!("{} {why}", path.display()),
    ))
}

/// Lists errors or doubts, each on a new line.
pub(super) fn lines(all: &[impl Display]) -> String {
    let mut text: String = all
        .iter()
        .take(SHOWN)
        .map(|it| format!("\n  {it}"))
        .collect();
    if all.len() > SHOWN {
        text += &format!("\n  and {} more", all.len() - SHOWN);
    }
    text
}

/// The failure that lists the errors of a file.
pub(super) fn invalid(path: &Path, errors: &[Note]) -> Failure {
    let text = format!(
        "{} has {}:{}",
        path.display(),
        count(errors.len(), "error"),
        lines(errors)
    );
    Failure::usage(text)
        .hint("correct the file or the flags, and repeat the command. Nothing was signed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flags_can_be_pasted_into_a_shell() {
        let options = Options {
            worksheet: Some("Ann's".into()),
            headings: vec![("amount", "Sum $".into())],
            asset: Some("sat".into()),
            round_down: true,
            ..Options::default()
        };
        assert_eq!(
            approval(&options, &None, None).line(),
            r"quorate approve --file FILE --sheet 'Ann'\''s' --asset sat --column 'amount=Sum $' --round-down"
        );
    }
}
