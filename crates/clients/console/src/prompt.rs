//! Asks the user questions on a terminal.

use std::fmt::Display;
use std::io::{IsTerminal as _, stdin};
use std::str::FromStr;

use crate::failure::{Failure, Outcome};
use crate::output::Out;

/// Returns `None` at the end of the input.
fn line() -> Option<String> {
    Some(stdin().lines().next()?.ok()?.trim().to_owned())
}

/// Asks a question that only "y" or "yes" affirms.
pub fn agrees(out: Out, question: &str) -> bool {
    out.note(format!("{question} [y/N]"));
    line().is_some_and(|answer| matches!(answer.to_lowercase().as_str(), "y" | "yes"))
}

/// Asks until `read` accepts the answer, which may be empty. `expected` describes a valid answer.
///
/// # Errors
/// Fails at the end of the input.
pub fn until_valid<T>(
    out: Out,
    question: &str,
    expected: &str,
    read: impl Fn(&str) -> Option<T>,
) -> Outcome<T> {
    loop {
        out.note(question);
        let answer = line()
            .ok_or_else(|| Failure::failed("the command was cancelled, and nothing was signed"))?;
        if let Some(value) = read(&answer) {
            return Ok(value);
        }
        out.note(format!(
            "{answer:?} is not a valid answer. Type {expected}, or press Ctrl-C to stop."
        ));
    }
}

/// Returns the value of a flag. If the flag is missing, asks until the answer is valid.
///
/// # Errors
/// Names the flag if nobody can be asked.
pub fn or_ask<T: FromStr<Err: Display>>(
    out: Out,
    given: Option<T>,
    flag: &str,
    question: &str,
) -> Outcome<T> {
    if let Some(given) = given {
        return Ok(given);
    }
    while can_ask(out) {
        out.note(format!("{question} ({flag})"));
        match line() {
            None => break,
            Some(answer) if answer.is_empty() => out.note("This question needs an answer."),
            Some(answer) => match answer.parse() {
                Ok(value) => return Ok(value),
                Err(why) => out.note(format!("That is not valid: {why}")),
            },
        }
    }
    Err(
        Failure::usage(format!("{flag} is missing. {question}")).hint(format!(
            "add {flag}, or run the command in a terminal to be asked"
        )),
    )
}

/// Whether a person is there to answer. With `--json`, that person would have seen no review.
pub fn can_ask(out: Out) -> bool {
    !out.is_json() && stdin().is_terminal()
}

/// Asks a question, unless `yes` has answered it.
///
/// # Errors
/// Fails if the user says no, or cannot be asked.
pub fn confirm(out: Out, question: &str, yes: bool) -> Outcome {
    if yes {
        return Ok(());
    }
    if !can_ask(out) {
        let message = "the command cannot ask for confirmation without a terminal or with --json";
        return Err(Failure::named("NOT_CONFIRMED", message).hint(
            "read the review, which is printed without --json, and then repeat the command with \
             --yes. Nothing was signed",
        ));
    }
    match agrees(out, question) {
        true => Ok(()),
        false => Err(Failure::failed(
            "the command was cancelled, and nothing was signed",
        )),
    }
}
