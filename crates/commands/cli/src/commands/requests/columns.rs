//! Shows the first rows of a file in a terminal, and asks what each column holds.

use quorate_invoice::quoted;
use quorate_sheet::{COLUMNS, Choice, Options, Preview};
use quorate_wire::v1::{GetAddressBookRequest, GetColumnChoiceRequest, SaveColumnChoiceRequest};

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

/// Returns the options that the person has chosen, or `None` if there is nothing to ask.
pub(super) async fn ask(
    client: &Client,
    preview: &Preview,
    options: &Options,
    out: Out,
) -> Outcome<Option<Options>> {
    let node = client.session(&|_, _| ()).client;
    let headings = preview.headings.clone();
    // An older node remembers nothing, and the review reports any other failure.
    let remembered = node
        .get_column_choice(GetColumnChoiceRequest { headings })
        .await;
    let remembered = remembered
        .ok()
        .and_then(|found| preview.choice(&found.columns));
    let read = preview.read_by(options);
    if preview.is_certain && remembered.as_ref().is_none_or(|choice| *choice == read) {
        return Ok(None);
    }
    let mut choice = match remembered {
        Some(choice) => {
            out.line("Your company has last read a file with this header as follows:");
            choice
        }
        None => {
            let book = node
                .get_address_book(GetAddressBookRequest::default())
                .await;
            out.line("The columns of this file are not certain. They seem to hold:");
            preview.likely(options, &client.explained(book)?)
        }
    };
    loop {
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
    let saved = node.save_column_choice(SaveColumnChoiceRequest {
        headings: preview.headings.clone(),
        columns: Vec::from_iter(
            choice
                .iter()
                .map(|name| name.unwrap_or_default().to_owned()),
        ),
    });
    if saved.await.is_err() {
        out.note("warning: your node could not remember this choice");
    }
    Ok(Some(chosen))
}
