//! Arranges a node's forecast as the three answers with which every review of new rules begins.

use quorate_protocol::wire::{ConsequenceKind, RulesConsequence, RulesForecast};

/// One of the three answers.
pub struct ForecastAnswer<'a> {
    /// A label for a terminal.
    pub label: &'static str,
    /// The question, for a page.
    pub question: &'static str,
    /// The answer.
    pub summary: &'a str,
    /// Its details.
    pub consequences: Vec<&'a RulesConsequence>,
}

/// The answers in the order in which they are shown.
pub fn forecast_answers(forecast: &RulesForecast) -> [ForecastAnswer<'_>; 3] {
    let answer = |label, question, summary, kind| ForecastAnswer {
        label,
        question,
        summary,
        consequences: forecast
            .consequences
            .iter()
            .filter(|consequence| consequence.kind() == kind)
            .collect(),
    };
    [
        answer(
            "signers",
            "Who can sign",
            &forecast.signers,
            ConsequenceKind::MissingKey,
        ),
        answer(
            "pays",
            "What gets paid",
            &forecast.payments,
            ConsequenceKind::Release,
        ),
        answer(
            "money",
            "What stays behind",
            &forecast.money,
            ConsequenceKind::Leave,
        ),
    ]
}
