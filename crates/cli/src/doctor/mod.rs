//! The checks behind `quorate doctor`, and the findings that they produce. `machine` checks one
//! node's files, keys, ports and stores on its own machine. `nodes` asks running nodes about their
//! health and compares their answers. `watchers` compares a policy with its source chains.

pub(crate) mod machine;
pub(crate) mod nodes;
mod payments;
mod signers;
pub(crate) mod watchers;

use serde_json::json;

use crate::failure::{Failure, Outcome};
use crate::output::{Out, Tone};

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    /// The check passed.
    Good,
    /// It works now, but needs attention.
    Warn,
    /// Something does not work, or will not.
    Bad,
}

impl Level {
    /// The word in JSON.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Warn => "warn",
            Self::Bad => "bad",
        }
    }
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    /// The severity.
    pub(crate) level: Level,
    /// What was looked at, a stable word: "clock", "names", "ports", …
    pub(crate) check: &'static str,
    /// Where: a node, a file, an address.
    pub(crate) subject: String,
    /// What was found.
    pub(crate) found: String,
    /// What to do about it; empty when it is good.
    pub(crate) advice: String,
}

/// What was found so far.
#[derive(Debug, Default)]
pub(crate) struct Findings(pub(crate) Vec<Finding>);

impl Findings {
    /// Records a check that passed.
    pub(crate) fn good(
        &mut self,
        check: &'static str,
        subject: impl ToString,
        found: impl ToString,
    ) {
        self.add(Level::Good, check, (subject, found), "");
    }

    /// Records something that needs attention.
    pub(crate) fn warn(
        &mut self,
        check: &'static str,
        what: (impl ToString, impl ToString),
        advice: &str,
    ) {
        self.add(Level::Warn, check, what, advice);
    }

    /// Records something that does not work.
    pub(crate) fn bad(
        &mut self,
        check: &'static str,
        what: (impl ToString, impl ToString),
        advice: &str,
    ) {
        self.add(Level::Bad, check, what, advice);
    }

    /// Records a finding of any level.
    pub(crate) fn add(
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
    pub(crate) fn report(mut self, out: Out, verbose: bool) -> Outcome {
        // The sort is stable, so related findings of one level stay together.
        self.0
            .sort_by_key(|finding| std::cmp::Reverse(finding.level));
        let (bad, warnings) = (self.count(Level::Bad), self.count(Level::Warn));
        let good = self.count(Level::Good);
        let listed = self.0.iter().map(|finding| {
            json!({
                "level": finding.level.word(),
                "check": finding.check,
                "subject": finding.subject,
                "found": finding.found,
                "advice": finding.advice,
            })
        });
        out.json_pretty(&json!({
            "bad": bad,
            "warnings": warnings,
            "good": good,
            "findings": listed.collect::<Vec<_>>(),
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
    pub(crate) fn print(&self, out: Out, verbose: bool) {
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
    pub(crate) fn count(&self, level: Level) -> usize {
        self.0.iter().filter(|f| f.level == level).count()
    }
}

/// Checks when a TLS certificate expires. It is bad once expired, and a warning in its last 30
/// days.
pub(crate) fn expiry(
    findings: &mut Findings,
    subject: impl ToString,
    not_after_ms: u64,
    now_ms: u64,
) {
    const SOON_MS: u64 = 30 * 24 * 3600 * 1000;
    let until = crate::output::clock(not_after_ms);
    let left = not_after_ms.saturating_sub(now_ms);
    let advice = "renew the certificate with `quorate certs renew`, and replace the file. A \
         running node loads the new file within a second";
    match left {
        0 => findings.bad(
            "certificate",
            (subject, format!("expired at {until}")),
            advice,
        ),
        1..SOON_MS => findings.warn(
            "certificate",
            (subject, format!("expires at {until}")),
            advice,
        ),
        _ => findings.good("certificate", subject, format!("valid until {until}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_judged_by_the_time_left() {
        let day = 24 * 3600 * 1000;
        let now = 1_800_000_000_000;
        for (left, level) in [(31, Level::Good), (29, Level::Warn), (0, Level::Bad)] {
            let mut findings = Findings::default();
            expiry(&mut findings, "x", now + left * day, now);
            assert_eq!(findings.0[0].level, level, "{left}");
            assert_eq!(findings.0[0].advice.is_empty(), level == Level::Good);
        }
    }
}
