//! Prints one transaction's ballot in human-readable form: its state, tally, submission and each
//! trustee's vote.

use quorate_invoice::outcome::evidence_word;
use quorate_protocol::command;
use quorate_protocol::words::violation_word;
use quorate_wire::v1::{
    Ballot, BallotState, DissentPolicy, FailureEvidence, Standing, Submission, Violation,
};

use quorate_invoice::text;
use quorate_wire::v1::choice::Kind;

use super::words::call_text;
use super::{
    Out, Tone, ago, choice_text, clock, clock_ms, encoding_of, short_hex, standing_word, state_word,
};

/// Prints the whole ballot. Its advice names the account, if one is given.
pub fn print_ballot(out: Out, ballot: &Ballot, account: Option<&str>) {
    let now = clock_ms();
    let (state, tone) = state_word(ballot.state());
    let (tx_id, state) = (&ballot.tx_id, out.paint(tone, state));
    if ballot.is_collected() {
        out.line(format!("{}  {state}  more than a day ago", out.bold(tx_id)));
        out.line(format!(
            "  {} shows its history, and {} gets its proof",
            command!(on account, "quorate trace {}", tx_id),
            command!(on account, "quorate certificate {}", tx_id)
        ));
        return;
    }
    out.line(format!(
        "{}  {state}  since {} ({})",
        out.bold(tx_id),
        clock(ballot.since_ms),
        ago(ballot.since_ms, now)
    ));
    if !ballot.reason.is_empty() {
        out.line(format!("  {}", ballot.reason));
    }
    print_advice(out, &ballot.advice);
    for (name, text) in facts(out, ballot, now) {
        out.line(format!(
            "{} {text}",
            out.paint(Tone::Faint, format!("{name:<11}"))
        ));
    }
    let encoding = encoding_of(ballot);
    let mut table = out.table(&["trustee", "standing", "choice", "signed at", "peer id"]);
    for trustee in &ballot.trustees {
        let (word, tone) = standing_word(trustee.standing());
        let word = match trustee.banned && trustee.standing() != Standing::Banned {
            true => format!("{word}, banned"),
            false => word.to_owned(),
        };
        table.add_row([
            out.cell(Tone::Plain, &trustee.node_id),
            out.cell(tone, word),
            out.cell(Tone::Plain, choice_text(encoding, trustee.choice.as_ref())),
            out.cell(Tone::Faint, clock(trustee.time_ms)),
            out.cell(Tone::Faint, short_hex(&trustee.peer_id)),
        ]);
    }
    out.line(table);
    for value in ballot.tally.iter().flat_map(|tally| &tally.value) {
        if let Some(Kind::Data(data)) = &value.kind
            && call_text(encoding, data).is_none()
            && let Some(shown) = text::of(data)
            && shown.chars().count() > text::BRIEF
        {
            print_text(out, "a value that is shortened above", &shown);
        }
    }
}

/// Prints a value that is text, whole and with each line in a frame. `subject` says whose it is.
pub fn print_text(out: Out, subject: &str, shown: &str) {
    out.line(format!("The text of {subject}:"));
    for line in text::framed(shown) {
        out.line(line);
    }
}

/// Prints what the node says about a failed or undone payment, if it says anything.
pub fn print_advice(out: Out, advice: &str) {
    if !advice.is_empty() {
        out.line(format!("  {}", out.paint(Tone::Warn, advice)));
    }
}

/// The states that a ballot went through, in one line.
pub fn path_text(ballot: &Ballot) -> String {
    let states: Vec<_> = ballot
        .path
        .iter()
        .map(|passed| state_word(passed.state()).0)
        .collect();
    states.join(" → ")
}

fn facts(out: Out, ballot: &Ballot, now: u64) -> Vec<(&'static str, String)> {
    let encoding = encoding_of(ballot);
    let mut facts = Vec::new();
    if let Some(rules) = &ballot.rules {
        let dissent = match rules.dissent() {
            DissentPolicy::Outvote => "outvote",
            _ => "abort",
        };
        facts.push((
            "rules",
            format!(
                "epoch {}, N = {}, t = {}, dissent = {dissent}, digest {}",
                rules.epoch,
                rules.total_nodes,
                rules.threshold,
                short_hex(&rules.digest)
            ),
        ));
    }
    facts.push(("path", path_text(ballot)));
    if ballot.failure() != FailureEvidence::Unspecified {
        facts.push(("failure", evidence_word(ballot.failure()).to_owned()));
    }
    let tally: Vec<_> = ballot
        .tally
        .iter()
        .map(|tally| {
            format!(
                "{} × {}",
                tally.count,
                choice_text(encoding, tally.value.as_ref())
            )
        })
        .collect();
    if !tally.is_empty() {
        facts.push(("tally", tally.join(", ")));
    }
    if ballot.value.is_some() {
        // An aborted ballot may have had t votes for a value; that decided nothing.
        let label = match ballot.state() {
            BallotState::AbortedByzantine
            | BallotState::AbortedSplit
            | BallotState::AbortedTimeout => "majority",
            _ => "decided",
        };
        facts.push((label, choice_text(encoding, ballot.value.as_ref())));
    } else if ballot.votes_missing > 0 && ballot.state() == BallotState::Collecting {
        facts.push(("missing", missing(ballot)));
    }
    facts.push((
        "deadline",
        match ballot.deadline_ms {
            0 => "not started".into(),
            at => format!("{} ({})", clock(at), ago(at, now)),
        },
    ));
    if let Some(submission) = &ballot.submission {
        let is_safe = quorate_chains::has_safe_hashes(encoding);
        facts.push(("submission", submission_text(submission, is_safe)));
        match quorate_review::transaction_hash(submission) {
            Some(hash) => facts.push((
                "transaction",
                format!("{hash} in block {}", submission.block_number),
            )),
            None => facts.extend(
                submission
                    .attempt_ids
                    .iter()
                    .map(|id| ("attempt", hex::encode(id))),
            ),
        }
        if !submission.explorer_url.is_empty() {
            facts.push(("explorer", submission.explorer_url.clone()));
        }
    }
    let violations: Vec<_> = ballot.violations.iter().map(violation_text).collect();
    if !violations.is_empty() {
        facts.push(("violations", out.paint(Tone::Bad, violations.join(", "))));
    }
    facts
}

fn missing(ballot: &Ballot) -> String {
    let reachable: Vec<_> = ballot
        .reachable
        .iter()
        .map(|value| choice_text(encoding_of(ballot), Some(value)))
        .collect();
    let mut text = format!("{} more for the leading value", ballot.votes_missing);
    match (reachable.is_empty(), ballot.any_reachable) {
        (true, true) => text += "; any value can still be decided",
        (true, false) => text += "; no value can be decided any more",
        (false, true) => {
            text += &format!(
                "; {} or another value can still be decided",
                reachable.join(", ")
            );
        }
        (false, false) => text += &format!("; only {} can be decided", reachable.join(", ")),
    }
    text
}

fn submission_text(submission: &Submission, is_safe: bool) -> String {
    let mut text = match &submission.reservation {
        Some(reserved) => format!("account {}, nonce {}", reserved.account, reserved.nonce),
        None => "no chain needed".into(),
    };
    if !submission.tx_hash.is_empty() {
        let name = if is_safe { "Safe's own hash" } else { "hash" };
        text += &format!(", {name} {}", short_hex(&submission.tx_hash));
    }
    if submission.block_number > 0 {
        text += &format!(", block {}", submission.block_number);
    }
    if submission.attempts > 0 {
        text += &format!(", sent {}× by this node", submission.attempts);
    }
    if submission.certified {
        text += ", certified";
    }
    if submission.given_up {
        text += ", given up";
    }
    text
}

fn violation_text(violation: &Violation) -> String {
    let proven = if violation.proven { " (proven)" } else { "" };
    format!(
        "{} {}{proven}",
        violation.node_id,
        violation_word(violation.r#type())
    )
}
