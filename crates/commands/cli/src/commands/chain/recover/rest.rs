//! Reports what a recovery leaves behind, and what it could not search.

use quorate_chain::recovery::{Left, Plan, Rest, Scope};
use quorate_protocol::Rules;
use serde_json::Value;

use super::review::{amount, amount_json};
use crate::failure::{Exit, Failure};
use crate::output::Out;

/// Anybody can send tokens, so only so many unknown ones get a warning each.
const MOST_SHOWN: usize = 20;

fn why(left: &Left, emptied: &Rules) -> String {
    let token = left
        .token
        .as_ref()
        .map_or(String::new(), |it| format!(" --token {it}"));
    let cause = match (&left.obstacle, left.is_at(emptied)) {
        (Some(obstacle), true) => return obstacle.clone(),
        (Some(obstacle), false) => return format!("{obstacle} (epoch {})", left.rules.epoch()),
        (None, true) => "it is not in the plan",
        (None, false) => "that is the address of another epoch",
    };
    format!(
        "{cause}. If you want to move it, write another plan with --epoch {}{token}",
        left.rules.epoch()
    )
}

/// Prints the warnings. It first removes the money that the plan's recipient has already.
pub(super) fn show(rest: &mut Rest, plan: &Plan, scope: Scope<'_>, out: Out) {
    rest.left
        .retain(|it| it.is_at(&plan.rules) || it.rules.chain().account != plan.to.as_str());
    let assets = scope.assets();
    let (known, others): (Vec<_>, Vec<_>) =
        rest.left.iter().partition(|it| assets.contains(&it.token));
    for it in known.iter().chain(others.iter().take(MOST_SHOWN)) {
        out.note(format!(
            "warning: {} stays at {}, because {}",
            amount(&it.rules, &it.token, it.units),
            it.rules.chain().account,
            why(it, &plan.rules)
        ));
    }
    if others.len() > MOST_SHOWN {
        let more = others.len() - MOST_SHOWN;
        out.note(format!(
            "warning: {more} more tokens stay behind, which --json lists"
        ));
    }
    if !others.is_empty() {
        out.note("warning: anybody can send tokens, so name only those that you recognise");
    }
    for gap in &rest.not_searched {
        out.note(format!("warning: there may be more money, because {gap}"));
    }
    if plan.amounts.is_empty() {
        rest.warnings.clear();
    }
    for warning in &rest.warnings {
        out.note(format!("warning: {warning}"));
    }
}

/// Adds the same to the JSON output.
pub(super) fn added_to(mut report: Value, rest: &Rest, emptied: &Rules) -> Value {
    let entry = |it: &Left| {
        let mut entry = amount_json(&it.token, it.units);
        entry["account"] = it.rules.chain().account.as_str().into();
        entry["epoch"] = it.rules.epoch().into();
        entry["why"] = why(it, emptied).into();
        entry
    };
    report["left_out"] = rest.left.iter().map(entry).collect();
    report["not_searched"] = rest.not_searched.clone().into();
    report["warnings"] = rest.warnings.clone().into();
    report
}

/// Why no plan was written. The reason covers only the wanted assets at the plan's own address, so
/// that a stranger's token cannot change it.
pub(super) fn without_plan(rest: &Rest, scope: Scope<'_>) -> Failure {
    let (reason, why, hint) = if rest.balance(scope.rules, &None).is_none() {
        (
            "SEARCH_INCOMPLETE",
            "an incomplete search has found nothing to move",
            "do not conclude that the account is empty. The warnings above say how to search the rest",
        )
    } else if scope
        .wanted()
        .any(|it| rest.balance(scope.rules, &it) > Some(0))
    {
        (
            "ASSETS_REMAIN",
            "the money that was found cannot be moved now",
            "the warnings above say what stays, and why",
        )
    } else {
        (
            "NOTHING_TO_RECOVER",
            "this address has neither the native asset nor a named token to move",
            match rest.left.is_empty() && rest.not_searched.is_empty() {
                true => "if you expect money, check that the rules have the latest epoch",
                false => "the cluster may have other money, so read the warnings above",
            },
        )
    };
    Failure::named(reason, format!("no plan was written, because {why}"))
        .ending(Exit::Failed)
        .hint(hint)
}
