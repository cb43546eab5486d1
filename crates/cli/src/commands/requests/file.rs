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
use quorate_wire::v1::CallsOrder;
use quorate_wire::v1::request_item::What;

use super::count;
use crate::args::parse_tx_id;
use crate::failure::{Failure, Outcome};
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
    /// amount, asset, value, memo, chain_memo or account. Repeat the flag for each column
    #[arg(long, value_name = "NAME=HEADING", value_parser = heading)]
    column: Vec<(&'static str, String)>,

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

impl ReadArgs {
    /// The command that approves another copy of the file, and reads it in the same way.
    pub(super) fn approval(&self, account: Option<&str>) -> Command {
        let Self {
            sheet,
            column,
            id_prefix,
            asset,
            decimal_mark,
            round_down,
        } = self;
        let mark = decimal_mark.map(|mark| mark.name());
        let columns = Vec::from_iter(
            column
                .iter()
                .map(|(name, heading)| format!("{name}={heading}")),
        );
        match round_down {
            false => command!(
                on account,
                "quorate approve --file FILE --sheet {} --id-prefix {} --asset {} \
                 --decimal-mark {} --column {}",
                sheet, id_prefix, asset, mark, columns
            ),
            true => command!(
                on account,
                "quorate approve --file FILE --sheet {} --id-prefix {} --asset {} \
                 --decimal-mark {} --column {} --round-down",
                sheet, id_prefix, asset, mark, columns
            ),
        }
    }

    /// Reads a file, and returns its rows for each account with that account's node. A column named
    /// `account` counts more than QUORATE_ACCOUNT, and --account selects among its rows.
    pub(super) fn read(&self, path: &Path, remote: &RemoteArgs) -> Outcome<Vec<(Target, Sheet)>> {
        let trustee = remote.trustee();
        let several = trustee
            .as_ref()
            .ok()
            .filter(|it| !it.context.accounts.is_empty());
        let options = Options {
            worksheet: self.sheet.clone(),
            headings: self.column.clone(),
            id_prefix: self.id_prefix.as_ref().map(ToString::to_string),
            asset: self.asset.clone(),
            decimal_mark: self.decimal_mark,
            round_down: self.round_down,
            accounts: several
                .map(|it| it.context.account_names())
                .unwrap_or_default(),
        };
        let sheet = quorate_sheet::read(&bytes(path)?, &options)
            .map_err(|errors| invalid(path, &errors))?;
        let (trustee, parts) = (trustee?, sheet.by_account());
        if !parts.is_empty() && remote.account.is_none() && remote.endpoint.is_none() {
            return parts
                .into_iter()
                .map(|(name, it)| Ok((trustee.on(&name)?, it)))
                .collect();
        }
        let target = remote.choose(trustee)?;
        let sheet = sheet.only(target.context.account.as_deref().unwrap_or_default());
        Ok(vec![(
            target,
            sheet.map_err(|errors| invalid(path, &errors))?,
        )])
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
        let args = ReadArgs {
            sheet: Some("Ann's".into()),
            column: vec![("amount", "Sum $".into())],
            id_prefix: None,
            asset: Some("sat".into()),
            decimal_mark: None,
            round_down: true,
        };
        assert_eq!(
            args.approval(None).line(),
            r"quorate approve --file FILE --sheet 'Ann'\''s' --asset sat --column 'amount=Sum $' --round-down"
        );
    }
}
