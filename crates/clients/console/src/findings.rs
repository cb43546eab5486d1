//! Collects and prints the results of checks, for `quorate doctor` and `quorate chain check`.

use std::collections::BTreeSet;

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
    /// Findings with the same cause become one in [`Findings::merged`].
    #[serde(skip)]
    pub cause: Option<String>,
}

/// Joins the distinct texts in their order.
fn distinct<'a>(texts: impl Iterator<Item = &'a String>, separator: &str) -> String {
    let mut seen = BTreeSet::new();
    Vec::from_iter(texts.map(String::as_str).filter(|it| seen.insert(*it))).join(separator)
}

/// Makes one finding of a group. It has the highest level, so merging never changes an exit code.
fn merge(mut group: Vec<Finding>) -> Option<Finding> {
    // A mere consequence has no advice, and comes last.
    group.sort_by_key(|it| it.advice.is_empty());
    let first = group.first()?;
    let subjects = |has: &dyn Fn(&&Finding) -> bool| {
        distinct(group.iter().filter(has).map(|it| &it.subject), ", ")
    };
    let subject = subjects(&|it| it.check == first.check);
    let line = |one: &Finding| match subjects(&|it| it.found == one.found) {
        all if all == subject => one.found.clone(),
        some => format!("{some}: {}", one.found),
    };
    let mut checks = BTreeSet::new();
    // One piece of advice per check is enough, except that each node must be started separately.
    let advising = group
        .iter()
        .filter(|finding| !finding.advice.is_empty())
        .filter(|finding| finding.check == "node" || checks.insert(finding.check));
    Some(Finding {
        level: group.iter().map(|it| it.level).max()?,
        found: distinct(Vec::from_iter(group.iter().map(line)).iter(), "\n"),
        advice: distinct(advising.map(|it| &it.advice), "\n"),
        subject,
        ..first.clone()
    })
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
            cause: None,
        });
    }

    /// Names the cause of the finding that was recorded last.
    pub fn caused_by(&mut self, cause: impl Into<Option<String>>) {
        if let Some(last) = self.0.last_mut() {
            last.cause = cause.into();
        }
    }

    /// Merges the problems that have one cause, or that differ only in their subjects.
    pub fn merged(self) -> Self {
        let mut groups = Vec::<Vec<Finding>>::new();
        for new in self.0 {
            let is_same = |it: &Finding| {
                let is_alike =
                    (it.check, &it.found, &it.advice) == (new.check, &new.found, &new.advice);
                it.level.min(new.level) > Level::Good
                    && (is_alike && !new.advice.is_empty()
                        || it.cause.is_some() && it.cause == new.cause)
            };
            match groups.iter_mut().find(|it| it.iter().any(is_same)) {
                Some(group) => group.push(new),
                None => groups.push(vec![new]),
            }
        }
        Self(groups.into_iter().filter_map(merge).collect())
    }

    /// Prints the findings, the most severe first. Good ones are printed only if `verbose` is set.
    ///
    /// # Errors
    /// When something is wrong.
    pub fn report(self, out: Out, verbose: bool) -> Outcome {
        self.report_with(json!({}), out, verbose)
    }

    /// Does the same, and adds its fields to an object that is printed with `--json`.
    ///
    /// # Errors
    /// When something is wrong.
    pub fn report_with(mut self, mut json: serde_json::Value, out: Out, verbose: bool) -> Outcome {
        // The sort is stable, so related findings of one level stay together.
        self.0
            .sort_by_key(|finding| std::cmp::Reverse(finding.level));
        let (bad, warnings) = (self.count(Level::Bad), self.count(Level::Warn));
        let good = self.count(Level::Good);
        json["bad"] = bad.into();
        json["warnings"] = warnings.into();
        json["good"] = good.into();
        json["findings"] = json!(self.0);
        out.json_pretty(&json);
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
            let found = match finding.found.contains('\n') {
                true => format!("\n{}", finding.found).replace('\n', "\n      "),
                false => format!(" {}", finding.found),
            };
            out.line(format!(
                "{level} {}: {}:{found}",
                finding.check, finding.subject
            ));
            for advice in finding.advice.lines() {
                out.line(format!("      do: {advice}"));
            }
        }
    }

    /// How many are of this level.
    pub fn count(&self, level: Level) -> usize {
        self.0.iter().filter(|f| f.level == level).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merging_keeps_the_advice_for_each_stopped_node() {
        let mut findings = Findings::default();
        for account in ["eth", "base"] {
            findings.warn("node", (account, "is down"), &format!("start {account}"));
            findings.caused_by("absence".to_owned());
        }
        assert_eq!(findings.merged().0[0].advice, "start eth\nstart base");
    }
}
