//! Shows the first rows of a file in a terminal, and asks what each column holds.

use quorate_invoice::quoted;
use quorate_review::{Basis, Offer, used_columns};
use quorate_sheet::{COLUMNS, Choice, Options, Preview};
use quorate_wire::v1::{RequestAct, SaveUsedColumnsRequest};

use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::prompt;

/// How many rows are shown.
const SHOWN_ROWS: usize = 5;

/// What a person types for a column that is not read.
const UNREAD: &str = "none";

fn print(out: Out, preview: &Preview, choice: &Choice) {
    let plain = |text: &String| text.replace(char::is_control, " ");
    let mut table = out.table(&Vec::from_iter(
        choice.iter().map(|name| name.unwrap_or(UNREAD)),
    ));
    for row in [&preview.headings]
        .into_iter()
        .chain(preview.rows.iter().take(SHOWN_ROWS))
    {
        table.add_row(row.iter().map(plain));
    }
    out.line(table);
}

fn ask_each(out: Out, preview: &Preview, choice: &mut Choice) -> Outcome {
    let expected = format!("one of {}, or {UNREAD}", COLUMNS.join(", "));
    out.note(format!(
        "A column holds {expected}. An empty answer keeps the one in brackets."
    ));
    for (heading, name) in preview.headings.iter().zip(choice) {
        let offered = *name;
        let question = format!(
            "What does {} hold? [{}]",
            quoted(heading),
            offered.unwrap_or(UNREAD)
        );
        *name = prompt::until_valid(out, &question, &expected, |answer| match answer {
            "" => Some(offered),
            UNREAD => Some(None),
            _ => COLUMNS.into_iter().find(|known| *known == answer).map(Some),
        })?;
    }
    Ok(())
}

fn ask_text(out: Out, question: &str) -> Outcome<String> {
    prompt::until_valid(out, question, "a name", |answer| {
        (!answer.is_empty()).then(|| answer.to_owned())
    })
}

/// Asks which column is paid, if the choice has none and several could be.
fn ask_for_amount(out: Out, preview: &Preview, choice: &mut Choice) -> Outcome {
    let candidates = preview.amount_candidates(choice);
    if choice.contains(&Some("amount")) || choice.contains(&Some("value")) || candidates.len() < 2 {
        return Ok(());
    }
    out.line("Several columns have numbers, and only one is paid:");
    let heading = |column: usize| preview.headings[column].replace(char::is_control, " ");
    let mut table = out.table(&["column", "sum"]);
    for figures in &candidates {
        let sum = figures.written(str::to_owned);
        let sum = sum.unwrap_or("not all cells are amounts".to_owned());
        table.add_row([heading(figures.column), sum]);
    }
    out.line(table);
    let question = "Which column do you pay? Type its heading.";
    let column = prompt::until_valid(out, question, "one of these headings", |answer| {
        let words = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_lowercase));
        let mut columns = candidates.iter().map(|figures| figures.column);
        columns.find(|column| words(&heading(*column)) == words(answer))
    })?;
    preview.pay(choice, column);
    Ok(())
}

/// What a person has said about the columns of a file.
pub(super) struct Answer {
    pub(super) options: Options,
    /// Whether several columns could have been the amount.
    pub(super) had_alternatives: bool,
    /// What the node is to remember once the file has been used.
    pub(super) used: SaveUsedColumnsRequest,
}

/// Returns `None` if there is nothing to ask.
pub(super) async fn ask(
    client: &Client,
    preview: &Preview,
    options: &Options,
    act: RequestAct,
    out: Out,
) -> Outcome<Option<Answer>> {
    let session = client.session(&|_, _| ());
    let offer = session.offer_columns(preview, options, act).await;
    let Offer { mut choice, basis } = client.explained(offer)?;
    out.line(match basis {
        Basis::Headings => return Ok(None),
        Basis::Used => "Your company has last read a file with this header as follows.",
        Basis::Likely => "The columns of this file are not certain, so check what they hold.",
    });
    loop {
        ask_for_amount(out, preview, &mut choice)?;
        print(out, preview, &choice);
        if prompt::agrees(out, "Is that right?") {
            break;
        }
        ask_each(out, preview, &mut choice)?;
    }
    let mut chosen = preview.options(&choice, options).map_err(Failure::usage)?;
    let has = |name| choice.contains(&Some(name));
    if !has("asset") && !has("value") && chosen.asset.is_none() {
        chosen.asset = Some(ask_text(out, "Which asset do all rows pay? (--asset)")?);
    }
    if !has("id") && !has("invoice") && chosen.name.is_none() && chosen.id_prefix.is_none() {
        let question = "What is the name of the run? Another name pays the file again. (--name)";
        chosen.name = Some(ask_text(out, question)?);
    }
    Ok(Some(Answer {
        options: chosen,
        had_alternatives: preview.amount_candidates(&choice).len() > 1,
        used: used_columns(preview, &choice, act),
    }))
}

/// Has the node remember the columns that a request or an approval has used.
pub(super) async fn remember(client: &Client, used: Option<SaveUsedColumnsRequest>, out: Out) {
    if let Some(used) = used
        && client
            .session(&|_, _| ())
            .remember_columns(used)
            .await
            .is_err()
    {
        out.note("warning: your node could not remember this choice of columns");
    }
}
