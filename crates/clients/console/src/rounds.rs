//! Sends the same request to several nodes, prints each node's result, and derives the command's
//! exit code from the results.

use prost::Message;
use serde_json::{Value, json};

use crate::failure::{Exit, Failure, Outcome};
use crate::output::{Out, Tone, message_json};
use crate::remote::Target;

/// Each node's result, by the name of its context.
pub struct Round<A> {
    /// In the order of the nodes.
    pub answers: Vec<(String, Outcome<A>)>,
}

/// Sends the request to all nodes concurrently.
pub async fn each<A>(targets: Vec<Target>, act: impl AsyncFn(&Target) -> Outcome<A>) -> Round<A> {
    let acts = targets.iter().map(|target| act(target));
    let answers = futures_util::future::join_all(acts).await;
    let names = targets.iter().map(|target| target.name.clone());
    Round {
        answers: names.zip(answers).collect(),
    }
}

/// Sends the request to one node after the other.
pub async fn in_turn<A>(
    targets: Vec<Target>,
    mut act: impl AsyncFnMut(&Target) -> Outcome<A>,
) -> Round<A> {
    let mut answers = Vec::new();
    for target in &targets {
        answers.push((target.name.clone(), act(target).await));
    }
    Round { answers }
}

impl<A> Round<A> {
    /// The answers of those who gave one.
    pub fn good(&self) -> impl Iterator<Item = &A> {
        self.answers
            .iter()
            .filter_map(|(_, answer)| answer.as_ref().ok())
    }

    /// Prints each node's result, and returns the same outcome as [`Round::end`].
    pub fn shown(self, out: Out, told: impl Fn(&A) -> String) -> Outcome {
        let mut table = out.table(&["node", "result"]);
        for (name, answer) in &self.answers {
            let (tone, text) = match answer {
                Ok(answer) => (Tone::Good, told(answer)),
                Err(failure) => (Tone::Bad, failure.to_string()),
            };
            table.add_row([out.cell(Tone::Plain, name), out.cell(tone, text)]);
        }
        out.line(table);
        self.end("acted")
    }

    /// Like [`Round::shown`], for an action that needs t operators. Once `is_reached` holds for any
    /// answer, the nodes that have not acted are not needed, and the command has succeeded.
    pub fn shown_until(
        self,
        is_reached: impl Fn(&A) -> bool,
        out: Out,
        told: impl Fn(&A) -> String,
    ) -> Outcome {
        let is_reached = self.good().any(is_reached);
        let shown = self.shown(out, told);
        if is_reached { Ok(()) } else { shown }
    }

    /// Success if every node gave an answer. The failures were shown.
    ///
    /// # Errors
    /// If one node was asked, its failure. Otherwise, a failure that says how many nodes failed.
    pub fn end(mut self, done: &str) -> Outcome {
        let all = self.answers.len();
        let bad = all - self.good().count();
        if bad == 0 {
            return Ok(());
        }
        if all == 1
            && let Some((_, Err(failure))) = self.answers.pop()
        {
            return Err(failure);
        }
        let mut failures = self.answers.iter().filter_map(|it| it.1.as_ref().err());
        let is_temporary =
            failures.any(|it| matches!(it.exit(), Exit::Unavailable | Exit::Deadline));
        let exit = match bad == all {
            true => Exit::Unavailable,
            false => Exit::Failed,
        };
        let next = match is_temporary {
            true => "It is safe to repeat the command",
            false => "Fix what they name before you repeat the command",
        };
        let mut hint = format!("see the results above for the nodes that failed. {next}");
        if let Some(advice) = self.shared_advice() {
            hint += &format!(". For those nodes, {advice}");
        }
        Err(Failure::new(exit, format!("{bad} of {all} nodes have not {done}")).hint(hint))
    }

    /// The advice that all failures have in common. The table of results shows no advice.
    fn shared_advice(&self) -> Option<&str> {
        let mut failures = self
            .answers
            .iter()
            .filter_map(|(_, answer)| answer.as_ref().err());
        let first = failures.next()?.advice()?;
        failures
            .all(|failure| failure.advice() == Some(first))
            .then_some(first)
    }
}

impl<A: Message> Round<A> {
    /// One object per node: `node`, `ok`, and `answer` or `error`.
    pub fn json(&self, message: &str) -> Value {
        let nodes = self.answers.iter().map(|(name, answer)| match answer {
            Ok(answer) => json!({
                "node": name,
                "ok": true,
                "answer": message_json(message, answer),
            }),
            Err(failure) => json!({ "node": name, "ok": false, "error": failure.to_json() }),
        });
        nodes.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(answers: &[bool]) -> Round<()> {
        let answer = |good: &bool| good.then_some(()).ok_or_else(|| Failure::usage("no"));
        Round {
            answers: answers
                .iter()
                .map(|good| ("n".into(), answer(good)))
                .collect(),
        }
    }

    #[test]
    fn the_exit_tells_how_many_failed() {
        assert!(round(&[true, true]).end("acted").is_ok());
        assert_eq!(
            round(&[false]).end("acted").unwrap_err().exit(),
            Exit::Usage
        );
        let some = round(&[true, false]).end("acted").unwrap_err();
        assert_eq!(some.exit(), Exit::Failed);
        assert_eq!(some.message(), "1 of 2 nodes have not acted");
        let none = round(&[false, false]).end("acted").unwrap_err();
        assert_eq!(none.exit(), Exit::Unavailable);
        assert!(!none.advice().unwrap().contains("safe to repeat"));
        for exit in [Exit::Unavailable, Exit::Deadline] {
            let mut down = round(&[false, false]);
            down.answers[1].1 = Err(Failure::new(exit, "it is down"));
            let failure = down.end("acted").unwrap_err();
            assert!(failure.advice().unwrap().contains("safe to repeat"));
        }
    }

    #[test]
    fn a_remedy_that_fits_every_failure_is_passed_on() {
        let mut expired = round(&[false, true, false]);
        expired.answers[0].1 = Err(Failure::usage("expired").hint("renew it"));
        assert_eq!(expired.shared_advice(), None);
        expired.answers[2].1 = Err(Failure::usage("expired").hint("renew it"));
        let failure = expired.end("acted").unwrap_err();
        assert!(failure.advice().unwrap().ends_with("renew it"));
    }

    #[test]
    fn nodes_that_were_not_needed_do_not_make_the_command_fail() {
        let end = |first: bool| {
            let answers = vec![
                ("a".into(), Ok(first)),
                ("b".into(), Err(Failure::failed("it is down"))),
            ];
            Round { answers }.shown_until(|is_done| *is_done, Out::new(true), bool::to_string)
        };
        assert!(end(true).is_ok() && end(false).is_err());
    }
}
