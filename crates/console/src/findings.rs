//! Collects and prints the results of checks, for `quorate doctor` and `quorate chain check`.

use serde::Serialize;
use serde_json::json;

use crate::failure::{Failure, Outcome};
use crate::output::{Out, Tone};

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// The check passed.
    Good,
    /// It works now, but needs attention.
    Warn,
    /// Something does not work, or will not.
    Bad,
}

impl Level {
    /// The word in JSON.
    pub fn word(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Warn => "warn",
            Self::Bad => "bad",
        }
    }
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The severity.
    pub level: Level,
    /// What was looked at, a stable word: "clock", "names", "ports", …
    pub check: &'static str,
    /// Where: a node, a file, an address.
    pub subject: String,
    /// What was found.
    pub found: String,
    /// What to do about it; empty when it is good.
    pub advice: String,
}

/// What was found so far.
#[derive(Debug, Default)]
pub struct Findings(pub Vec<Finding>);

impl Findings {
    /// Records a check that passed.
    pub fn good(&mut self, check: &'static str, subject: impl ToString, found: impl ToString) {
        self.add(Level::Good, check, (subject, found), "");
    }

    /// Records something that needs attention.
    pub fn warn(
        &mut self,
        check: &'static str,
        what: (impl ToString, impl ToString),
        advice: &str,
    ) {
        self.add(Level::Warn, check, what, advice);
    }

    /// Records something that does not work.
    pub fn bad(&mut self, check: &'static str, what: (impl ToString, impl ToString), advice: &str) {
        self.add(Level::Bad, check, what, advice);
    }

    /// Records a finding of any level.
    pub fn add(
        &mut self,
        level: Level,
        check: &'static str,
        (subject, found): (impl ToString, impl ToString),
        advice: &str,
    ) {
        self.0.push(Finding {
            level,
            check,
            subject: subject.to_string(),
            found: found.to_string(),
            advice: advice.to_owned(),
        });
    }

    /// Prints the findings, the most severe first. Good ones are printed only if `verbose` is set.
    ///
    /// # Errors
    /// When something is wrong.
    pub fn report(mut self, out: Out, verbose: bool) -> Outcome {
        // The sort is stable, so related findings of one level stay together.
        self.0
            .sort_by_key(|finding| std::cmp::Reverse(finding.level));
        let (bad, warnings) = (self.count(Level::Bad), self.count(Level::Warn));
        let good = self.count(Level::Good);
        out.json_pretty(&json!({
            "bad": bad,
            "warnings": warnings,
            "good": good,
            "findings": self.0,
        }));
        self.print(out, verbose);
        let sum = format!("{bad} bad, {warnings} with a warning, {good} good");
        out.line(&sum);
        match bad {
            0 => Ok(()),
            _ => Err(Failure::failed(sum).hint("follow the advice in each finding")),
        }
    }

    /// Prints a line for each finding. Good ones are left out unless `verbose` is set.
    pub fn print(&self, out: Out, verbose: bool) {
        for finding in &self.0 {
            let tone = match finding.level {
                Level::Good if !verbose => continue,
                Level::Good => Tone::Good,
                Level::Warn => Tone::Warn,
                Level::Bad => Tone::Bad,
            };
            let level = out.paint(tone, format!("{:<5}", finding.level.word()));
            out.line(format!(
                "{level} {}: {}: {}",
                finding.check, finding.subject, finding.found
            ));
            if !finding.advice.is_empty() {
                out.line(format!("      do: {}", finding.advice));
            }
        }
    }

    /// How many are of this level.
    pub fn count(&self, level: Level) -> usize {
        self.0.iter().filter(|f| f.level == level).count()
    }
}
