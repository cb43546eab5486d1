//! Records what people and programs are told about each payment, and compares that with the chain.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use quorate_wire::v1::{ProspectKind, Refund};
use serde_json::Value;

use super::stage::{Payment, items};
use crate::common::Run;

const STOP_COMMANDS: [&str; 4] = ["decline", "withdraw", "cancel", "give-up"];

/// With these words, a release without prospects says that a stop has not ended the payment.
const WARNINGS: [&str; 2] = ["still be paid", "can still pay"];

/// What one entrance has said about an id.
#[derive(Clone)]
pub(super) struct Answer {
    pub(super) id: String,
    /// The entrance and its trustee, such as "the page at bob".
    pub(super) source: String,
    /// This is UNSPECIFIED if the answer has no prospect.
    pub(super) kind: ProspectKind,
    pub(super) refund: Refund,
    /// The account that a command has named.
    account: Option<String>,
    is_of_stop: bool,
    /// Whether a stop has succeeded with neither a prospect nor a warning.
    is_silent: bool,
}

impl Answer {
    /// `kind` and `refund` are the names of the protobuf values, without their prefixes.
    pub(super) fn new(id: &str, source: &str, kind: &str, refund: &str) -> Self {
        Self {
            id: id.into(),
            source: source.into(),
            kind: ProspectKind::from_str_name(&format!("PROSPECT_KIND_{kind}")).unwrap_or_default(),
            refund: Refund::from_str_name(&format!("REFUND_{refund}")).unwrap_or_default(),
            account: None,
            is_of_stop: false,
            is_silent: false,
        }
    }

    /// Reads a `PaymentOutcome` in JSON.
    pub(super) fn of_outcome(id: &str, source: &str, outcome: &Value) -> Self {
        let word = |field: &str| outcome["prospect"][field].as_str().unwrap_or_default();
        Self::new(id, source, word("kind"), word("refund"))
    }

    pub(super) fn word(&self) -> &'static str {
        match self.kind {
            ProspectKind::Unspecified => "nothing of its prospect",
            kind => quorate_protocol::prospect::kind_word(kind),
        }
    }

    /// Why this answer was wrong, in view of what the payee has in the end.
    fn error(&self, payment: Payment, is_paid: bool, has_prospects: bool) -> Option<String> {
        use ProspectKind::{Never, NotNow, Open, Paid};
        let word = self.word();
        let is_of_other_account = self
            .account
            .as_ref()
            .is_some_and(|name| name != payment.account.name);
        if !is_paid && self.kind == Paid {
            Some("said PAID, but the payee has nothing".into())
        } else if is_paid && self.refund == Refund::Safe {
            Some("called a refund safe, but it was paid".into())
        } else if is_of_other_account {
            None
        } else if is_paid && self.kind == Never {
            Some("said NEVER, but it was paid".into())
        } else if !self.is_of_stop {
            None
        } else if is_paid && payment.is_outvoted && self.is_silent {
            Some("exited with 0 and no warning, but the others paid it by themselves".into())
        } else if is_paid && payment.is_outvoted && matches!(self.kind, Open | NotNow) {
            Some(format!("said {word}, but the others paid it by themselves"))
        } else if is_paid && !payment.is_revived && self.kind == NotNow {
            Some(format!(
                "said {word}, but it was paid, and nobody had revived it"
            ))
        } else if has_prospects && self.kind == ProspectKind::Unspecified {
            Some("succeeded, but did not say whether it will be paid".into())
        } else {
            None
        }
    }
}

/// All answers of one round.
#[derive(Clone, Default)]
pub(super) struct Answers(Arc<Mutex<Vec<Answer>>>);

impl Answers {
    pub(super) fn add(&self, answers: impl IntoIterator<Item = Answer>) {
        self.0.lock().expect("the answers").extend(answers);
    }

    /// Records every prospect in a command's JSON. A stop that succeeds without one is recorded too.
    pub(super) fn add_command(&self, trustee: &str, words: &str, run: &Run, json: &Value) {
        let mut words = words.split_whitespace();
        let account = words.clone().skip_while(|word| *word != "--account").nth(1);
        let command = words.next().unwrap_or_default();
        let source = format!("`{command}` at {trustee}");
        let mut found = Vec::from_iter(outcomes(json).into_iter().filter_map(|outcome| {
            Some(Answer::of_outcome(
                outcome["tx_id"].as_str()?,
                &source,
                outcome,
            ))
        }));
        let is_stop = STOP_COMMANDS.contains(&command);
        if is_stop && run.code == 0 {
            let said = format!("{}{}", run.stdout, run.stderr);
            for id in words.take_while(|word| !word.starts_with("--")) {
                if found.iter().all(|answer| answer.id != id) {
                    found.push(Answer {
                        is_silent: !WARNINGS.iter().any(|warning| said.contains(warning)),
                        ..Answer::new(id, &source, "", "")
                    });
                }
            }
        }
        for answer in &mut found {
            answer.account = account.map(str::to_owned);
            answer.is_of_stop = is_stop;
        }
        self.add(found);
    }

    pub(super) fn count(&self) -> usize {
        self.0.lock().expect("the answers").len()
    }

    /// The wrong answers about a payment, without repetitions. An earlier release has no prospects.
    pub(super) fn errors(
        &self,
        payment: Payment,
        is_paid: bool,
        has_prospects: bool,
    ) -> BTreeSet<String> {
        let all = self.0.lock().expect("the answers");
        let own = all.iter().filter(|answer| answer.id == payment.id);
        own.filter_map(|answer| {
            let error = answer.error(payment, is_paid, has_prospects)?;
            Some(format!("WRONG ANSWER: {} {error}", answer.source))
        })
        .collect()
    }
}

/// The objects with a prospect, at any depth.
fn outcomes(json: &Value) -> Vec<&Value> {
    match json {
        Value::Object(_) if json["prospect"].is_object() => vec![json],
        Value::Object(fields) => fields.values().flat_map(outcomes).collect(),
        _ => items(json).flat_map(outcomes).collect(),
    }
}

#[test]
fn the_judge_knows_each_wrong_answer() {
    let due = Payment::due("a");
    let says = |kind: &str, refund: &str| {
        let prospect = serde_json::json!({ "kind": kind, "refund": refund });
        serde_json::json!({ "results": [{ "outcome": { "tx_id": "a", "prospect": prospect } }] })
    };
    for (command, json, payment, is_paid, is_wrong) in [
        ("status", says("NEVER", "AFTER_CHECKS"), due, true, true),
        ("status", says("NEVER", "SAFE"), due, false, false),
        ("status", says("OPEN", "SAFE"), due, true, true),
        ("status", says("PAID", "UNSAFE"), due, false, true),
        ("status", says("PAID", "UNSAFE"), due, true, false),
        ("decline", says("OPEN", "UNSAFE"), due, true, false),
        (
            "decline",
            says("OPEN", "UNSAFE"),
            due.outvoted(),
            true,
            true,
        ),
        (
            "decline",
            says("UNDER_WAY", ""),
            due.outvoted(),
            true,
            false,
        ),
        ("cancel", says("NOT_NOW", "UNSAFE"), due, true, true),
        ("cancel", says("NOT_NOW", ""), due.revived(), true, false),
        ("give-up", Value::Null, due, false, true),
    ] {
        let run = Run {
            code: 0,
            stdout: json.to_string(),
            stderr: String::new(),
        };
        let answers = Answers::default();
        answers.add_command("bob", &format!("{command} a --account main"), &run, &json);
        let errors = answers.errors(payment, is_paid, true);
        assert_eq!(!errors.is_empty(), is_wrong, "{command} {json}: {errors:?}");
    }
}
