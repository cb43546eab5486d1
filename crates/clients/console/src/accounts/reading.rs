//! Runs a command that only reads once for each account, if the user has named none.

use std::path::{Path, PathBuf};

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesOrdered;
use serde_json::json;

use super::{Results, warn_of_missed};
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::operator::OperatorArgs;
use crate::output::{Out, Section};
use crate::reasons;
use crate::remote::{RemoteArgs, Target};

/// Calls `read` with the flags as they are, if they select one account. Otherwise it calls `read`
/// for every account, as if `--account` had named that account.
///
/// # Errors
/// As [`in_sections`].
pub async fn read_each(
    remote: &RemoteArgs,
    out: Out,
    read: impl AsyncFn(&RemoteArgs) -> Outcome,
) -> Outcome {
    // If no node is named, `read` says so, after any mistake in its own input.
    let trustees = remote.named().unwrap_or_default();
    read_at(&trustees, remote, out, read).await
}

/// Like [`read_each`], for a command that takes `--all`.
///
/// # Errors
/// As [`in_sections`].
pub async fn read_each_as_operator(
    operator: &OperatorArgs,
    out: Out,
    read: impl AsyncFn(&OperatorArgs) -> Outcome,
) -> Outcome {
    let read_one = async |remote: &RemoteArgs| {
        let chosen = OperatorArgs {
            all: operator.all,
            remote: remote.clone(),
        };
        read(&chosen).await
    };
    read_at(&operator.nodes()?, &operator.remote, out, read_one).await
}

async fn read_at(
    trustees: &[Target],
    remote: &RemoteArgs,
    out: Out,
    read: impl AsyncFn(&RemoteArgs) -> Outcome,
) -> Outcome {
    let names = remote.accounts_to_cover(trustees);
    if names.is_empty() {
        return Box::pin(read(remote)).await;
    }
    let read_one = async |name: &str| {
        let chosen = RemoteArgs {
            account: Some(name.to_owned()),
            ..remote.clone()
        };
        read(&chosen).await
    };
    let warnings = join_all(trustees.iter().map(|trustee| warn_of_missed(trustee, out)));
    let (outcome, _) = tokio::join!(in_sections(&names, out, read_one), warnings);
    outcome
}

/// Reads all accounts at the same time, and prints each account's output under its name. An
/// account that does not have what the command asks about is left out.
///
/// # Errors
/// When an account fails. The others are still printed. "Not found" is the failure only if every
/// account has said so, because somebody could otherwise pay again what a silent account has paid.
pub async fn in_sections(
    names: &[String],
    out: Out,
    read: impl AsyncFn(&str) -> Outcome,
) -> Outcome {
    let mut reads = FuturesOrdered::new();
    for name in names {
        reads.push_back(Section::collect(name, Box::pin(read(name))));
    }
    let mut results = Results::new(true);
    let mut absences = Vec::new();
    while let Some((section, outcome)) = reads.next().await {
        let is_empty = section.text.is_empty() && section.json.is_none();
        match outcome {
            Err(failure) if failure.is_absence() && is_empty => absences.push(failure),
            outcome => print(section, outcome, &mut results, out),
        }
    }
    if absences.len() == names.len()
        && let Some(failure) = absences.pop()
    {
        let searched = names.join(", ");
        let message = format!(
            "{}. These accounts were searched: {searched}",
            failure.message()
        );
        return Err(failure.reworded(message));
    }
    results.end(out)
}

fn print(section: Section, outcome: Outcome, results: &mut Results, out: Out) {
    let account = section.account.as_str();
    if !section.text.is_empty() {
        out.line(format!("account {}\n{}", out.bold(account), section.text));
    }
    for note in &section.notes {
        out.note(format!("account {account}: {note}"));
    }
    let mut json = section.json.unwrap_or_else(|| json!({}));
    if let Err(failure) = outcome {
        json["error"] = failure.to_json();
        results.fail(Some(account), failure);
    }
    results.add(Some(account), Ok(json));
}

/// The directory for this account's files. Among several accounts, each has a subdirectory.
pub fn own_dir(dir: &Path, out: Out) -> PathBuf {
    match out.section_account() {
        Some(account) => dir.join(account),
        None => dir.to_owned(),
    }
}

/// The file for this account's output. Among several accounts, `march.csv` becomes
/// `march.NAME.csv`, so that no account overwrites the file of another.
///
/// # Errors
/// When several accounts would write to standard output, to a pipe or to a device.
pub fn own_file(file: &Path, out: Out) -> Outcome<PathBuf> {
    let Some(account) = out.section_account() else {
        return Ok(file.to_owned());
    };
    if file == Path::new("-") || (file.exists() && !file.is_file()) {
        let message = format!(
            "{} cannot take the files of several accounts",
            file.display()
        );
        return Err(Failure::named(reasons::ACCOUNT_REQUIRED, message)
            .hint("name a regular file, or one account with --account"));
    }
    let mut name = file.file_stem().unwrap_or_default().to_owned();
    name.push(format!(".{account}"));
    if let Some(extension) = file.extension() {
        name.push(".");
        name.push(extension);
    }
    Ok(file.with_file_name(name))
}

/// The file for the proof of an id. It keeps its name if no other account can have such a proof.
///
/// # Errors
/// As [`own_file`].
pub async fn proof_file(file: &Path, client: &Client, tx_id: &str, out: Out) -> Outcome<PathBuf> {
    if out.section_account().is_none() || client.is_unknown_elsewhere(tx_id).await {
        return Ok(file.to_owned());
    }
    own_file(file, out)
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::failure::Exit;

    /// Looks an id up on accounts that behave as their names say.
    async fn look_up(names: [&str; 2]) -> (Value, Option<Exit>) {
        let out = Out::new(true);
        let read = async |name: &str| match name {
            "lacks" => Err(Failure::new(Exit::NotFound, "unknown")),
            "down" => Err(Failure::new(Exit::Unavailable, "silent")),
            _ => {
                out.json_pretty(&json!({ "file": own_file(Path::new("out/a.proof"), out)? }));
                // The other account prints before this one has ended.
                tokio::task::yield_now().await;
                Ok(())
            }
        };
        let names = names.map(str::to_owned);
        let (printed, outcome) = Section::collect("", in_sections(&names, out, read)).await;
        let accounts = printed.json.unwrap_or_default()["accounts"].clone();
        (accounts, outcome.err().map(|failure| failure.exit()))
    }

    #[tokio::test]
    async fn each_account_has_its_own_entry_and_its_own_file() {
        let entry = |name| json!({ "account": name, "file": format!("out/a.{name}.proof") });
        assert_eq!(
            look_up(["x", "y"]).await,
            (json!([entry("x"), entry("y")]), None)
        );
        assert_eq!(look_up(["lacks", "y"]).await, (json!([entry("y")]), None));

        let (accounts, exit) = look_up(["down", "y"]).await;
        assert_eq!(accounts[0]["error"]["message"], "silent");
        assert_eq!(accounts[1], entry("y"));
        assert_eq!(exit, Some(Exit::Unavailable));
    }

    #[tokio::test]
    async fn an_id_is_not_found_only_if_every_account_says_so() {
        for (names, expected) in [
            (["lacks", "lacks"], Exit::NotFound),
            (["lacks", "down"], Exit::Unavailable),
            (["down", "lacks"], Exit::Unavailable),
        ] {
            let (_, exit) = look_up(names).await;
            assert_eq!(exit, Some(expected), "{names:?}");
        }
    }
}
