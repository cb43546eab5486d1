//! Words the facts of a message for people in finance. The rest of the message stays as it is.

use quorate_invoice::Status;
use quorate_protocol::message::{Fact, Message, Part};
use quorate_protocol::wire::{InputOption, ItemError};

/// A message without flags and names of states.
pub(super) fn message(message: &Message) -> String {
    message.parts().into_iter().map(part).collect()
}

/// Why an item is refused.
pub(super) fn error(error: &ItemError) -> String {
    message(&Message::new(&error.message, &error.mentions))
}

/// One part of a message. The match names every fact, so that a new one cannot be overlooked.
pub(super) fn part(part: Part<'_>) -> String {
    match part.fact {
        None | Some(Fact::Call(_) | Fact::Address(_) | Fact::DeclineReason(_)) => {
            part.text.to_owned()
        }
        Some(Fact::Subject(tx_id)) if tx_id.is_empty() => "this payment".to_owned(),
        // A page has always shown the reference before the message.
        Some(Fact::Subject(_)) => "it".to_owned(),
        Some(Fact::Status(name)) => status(name).to_owned(),
        Some(Fact::Lookup(payment)) => match &*payment.account {
            "" => format!("the page of {}", payment.tx_id),
            account => format!("the page of {} on the account {account}", payment.tx_id),
        },
        Some(Fact::Input(option)) => field(*option).unwrap_or(part.text).to_owned(),
        Some(Fact::Heading(column)) => format!(
            "the choice “{}” above its column",
            super::columns::title(column)
        ),
        Some(Fact::Command(line)) => format!("ask your operator to run `{line}`"),
        Some(Fact::Diagnosis(_)) => "a check by your operator".to_owned(),
        Some(Fact::TimeMs(time_ms)) => {
            super::zone::mentioned(*time_ms).unwrap_or_else(|| part.text.to_owned())
        }
    }
}

/// A state as it follows the word "is".
pub(super) fn status(name: &str) -> &str {
    match Status::named(name) {
        Status::Open => "open",
        Status::Released | Status::Collecting => "under way",
        Status::ThresholdReached | Status::Submitted => "being paid",
        Status::Confirmed => "paid",
        Status::Failed => "failed",
        Status::Declined => "declined",
        Status::Expired => "expired",
        Status::Cancelled => "cancelled",
        Status::Superseded => "superseded",
        Status::AbortedByzantine | Status::AbortedSplit | Status::AbortedTimeout => "stopped",
        Status::Unknown => name,
    }
}

/// What the forms call an option, unless it comes from a later version.
fn field(option: i32) -> Option<&'static str> {
    Some(match InputOption::try_from(option).ok()? {
        InputOption::Unspecified => return None,
        InputOption::ChainMemo => "the field “Chain memo”",
        InputOption::Gas => "the field “Gas”",
        InputOption::Asset => "the field “Asset”",
        InputOption::IdPrefix => "the field “Name of the run”",
        InputOption::Worksheet => "the field “Worksheet”",
        InputOption::Headings => "the menus above the columns",
        InputOption::DecimalMark => "the number format",
        InputOption::RoundDown => "tick “Round down”",
    })
}

#[cfg(test)]
mod tests {
    use quorate_protocol::{command, compose};
    use quorate_sheet::Options;

    use super::*;

    #[test]
    fn a_message_loses_its_commands_and_states_but_keeps_its_references() {
        let said = compose!(
            "OPEN is already ",
            Message::status("THRESHOLD_REACHED"),
            ", so see ",
            Message::lookup("OPEN", None),
            " or ",
            Message::input(InputOption::RoundDown)
        );
        assert_eq!(
            message(&said),
            "OPEN is already being paid, so see the page of OPEN or tick “Round down”"
        );
        // The same words stay as they are if a person has typed them.
        assert_eq!(message(&Message::from(&said.text)), said.text);
    }

    #[test]
    fn advice_names_its_account() {
        let again = command!(on Some("base"), "quorate request --again {}", "q1--gas");
        assert_eq!(
            message(&Message::run(&again)),
            "ask your operator to run `quorate request --again q1--gas --account base`"
        );
        assert_eq!(
            message(&Message::lookup("q1--gas", Some("base"))),
            "the page of q1--gas on the account base"
        );
    }

    fn first_error(file: &str) -> Message {
        quorate_sheet::read(file.as_bytes(), &Options::default()).unwrap_err()[0].with_place()
    }

    #[test]
    fn the_errors_of_a_file_name_fields_instead_of_flags() {
        for file in [
            "a,b,c\n1,2,3",
            "id,payee,amount\na,acme,1",
            "payee,amount,asset\nacme,1,ETH",
            "id;payee;amount;asset\na;acme;1,250;ETH",
        ] {
            let error = first_error(file);
            assert!(error.text.contains("--"), "{error:?}");
            assert!(!message(&error).contains("--"), "{error:?}");
        }
    }

    #[test]
    fn a_heading_that_looks_like_a_flag_is_quoted_as_it_is() {
        let shown = message(&first_error("id,payee,amount,q1--assets\na,acme,1,ETH"));
        assert!(shown.contains("q1--assets"), "{shown}");
        assert!(shown.ends_with("name it with the field “Asset”"), "{shown}");
    }
}
