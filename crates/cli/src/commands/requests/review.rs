//! Has the node review a list of items, and shows the result.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

use quorate_sheet::{MAX_FILE_LEN, Sheet, SheetError};
use quorate_wire::v1::request_item::What;
use quorate_wire::v1::{Payment, RequestItem, ReviewRequest, ReviewResponse};
use serde_json::{Value, json};

use super::{CHUNK, count, progress, show};
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::output::{Out, Tone, message_json};

/// The most errors of a file, and the most warnings of one kind, that are printed.
const SHOWN: usize = 50;

/// Reads a spreadsheet.
pub(super) fn read_sheet(path: &Path) -> Outcome<Sheet> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(MAX_FILE_LEN as u64 + 1).read_to_end(&mut bytes))
        .map_err(|e| Failure::usage(format!("cannot read {}: {e}", path.display())))?;
    quorate_sheet::read(&bytes).map_err(|errors| invalid_file(path, &errors))
}

/// The failure that lists the errors of a file.
pub(super) fn invalid_file(path: &Path, errors: &[SheetError]) -> Failure {
    let mut text = format!("{} has {}:", path.display(), count(errors.len(), "error"));
    for error in errors.iter().take(SHOWN) {
        text += &format!("\n  {error}");
    }
    if errors.len() > SHOWN {
        text += &format!("\n  and {} more", errors.len() - SHOWN);
    }
    Failure::usage(text).hint("correct the file and repeat the command. Nothing was signed")
}

/// The item for exactly the value of a payment.
pub(super) fn exact(payment: &Payment, memo: &str) -> RequestItem {
    RequestItem {
        tx_id: payment.tx_id.clone(),
        what: payment.value.clone().map(What::Value),
        memo: memo.to_owned(),
    }
}

/// Reviews any number of items. The response has one review for each.
pub(super) async fn review(
    client: &Client,
    items: &[RequestItem],
    out: Out,
) -> Outcome<ReviewResponse> {
    let bar = progress(out, "checking", items.len());
    let mut all = ReviewResponse::default();
    for chunk in items.chunks(CHUNK) {
        let (items, earlier) = (chunk.to_vec(), all.totals);
        let part = client.review(ReviewRequest { items, earlier }).await?;
        let is_whole = part.reviews.len() == chunk.len()
            && (part.reviews.iter()).all(|it| it.payment.is_some() || it.error.is_some());
        if !is_whole {
            return Err(Failure::failed("the node has not reviewed every item"));
        }
        all.reviews.extend(part.reviews);
        // Both already include the earlier parts.
        (all.totals, all.warnings) = (part.totals, part.warnings);
        bar.inc(chunk.len() as u64);
    }
    Ok(all)
}

/// Prints the payments, the totals and the warnings of a review.
pub(super) fn print(out: Out, payments: &[Payment], review: &ReviewResponse) {
    show::print_table(out, payments);
    for total in review.totals.iter().filter(|total| total.count > 0) {
        let balance = match total.balance.as_str() {
            "" => "unknown",
            known => known,
        };
        let sum = out.bold(format!("{} {}", total.amount, total.asset));
        out.line(format!(
            "total: {sum} in {} (balance {balance}, committed to other payments {})",
            count(total.count as usize, "payment"),
            total.committed
        ));
    }
    print_warnings(out, payments);
    for warning in &review.warnings {
        out.line(out.paint(Tone::Warn, format!("warning: {}", warning.message)));
    }
}

/// Prints warnings by kind, so that many of one kind cannot hide one of another kind.
pub(super) fn print_warnings(out: Out, payments: &[Payment]) {
    let mut kinds = BTreeMap::<_, Vec<_>>::new();
    for payment in payments {
        for warning in &payment.warnings {
            let line = format!("warning: {}: {}", payment.tx_id, warning.message);
            kinds.entry(&warning.reason).or_default().push(line);
        }
        for signal in &payment.signals {
            let line = format!("signal: {}: {}", payment.tx_id, signal.message);
            kinds.entry(&signal.reason).or_default().push(line);
        }
        if let Some(ruling) = payment.policy.as_ref().filter(|it| it.result != "allow") {
            let label = if ruling.enforced {
                "policy"
            } else {
                "policy (only reported)"
            };
            kinds
                .entry(&ruling.result)
                .or_default()
                .push(format!("{label}: {}: {}", payment.tx_id, ruling.message));
        }
    }
    for (reason, mut lines) in kinds {
        // A first spreadsheet has this signal in every row, which would bury the other warnings.
        let shown = if reason == "FIRST_PAYMENT" { 5 } else { SHOWN };
        if lines.len() > shown {
            let more = lines.split_off(shown).len();
            lines.push(format!("warning: {reason} also applies to {more} more"));
        }
        out.line(out.paint(Tone::Warn, lines.join("\n")));
    }
}

/// Adds the totals of a review, and the warnings about them, to a command's JSON.
pub(super) fn with_totals(mut json: Value, review: &ReviewResponse) -> Value {
    let totals = review.totals.iter().map(|it| message_json("Total", it));
    let warnings = review.warnings.iter().map(|it| message_json("Warning", it));
    json["totals"] = json!(totals.collect::<Vec<_>>());
    json["warnings"] = json!(warnings.collect::<Vec<_>>());
    json
}
