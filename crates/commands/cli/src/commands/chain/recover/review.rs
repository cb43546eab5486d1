//! Shows a plan, as text and as JSON.

use quorate_protocol::Rules;
use quorate_protocol::payment::Token;
use serde_json::{Value, json};

use super::file::PlanFile;
use super::rules;
use crate::output::Out;

/// Prints the review. It repeats no text from the file except validated addresses and names.
pub(super) fn show(file: &PlanFile, out: Out) {
    let (plan, rules) = (&file.plan, &file.plan.rules);
    out.line(format!(
        "from   {}, the account of {}",
        rules.chain().account,
        rules.cluster_name()
    ));
    out.line(format!("to     {}", plan.to));
    for (token, units) in &plan.amounts {
        out.line(format!("pays   {}", amount(rules, token, Some(*units))));
    }
    let members = Vec::from_iter(rules.members().map(|it| it.node_id.as_str())).join(", ");
    out.line(format!(
        "needs  {} of {members} (epoch {})",
        rules.threshold(),
        rules.epoch()
    ));
    for transaction in &file.transactions {
        out.line(format!("uses   {}", transaction.summary));
        out.line(format!("hash   {}", transaction.hash));
    }
    if let Some(id) = &plan.new_chain_id {
        out.note(format!(
            "warning: the rules name the chain {}, but this plan moves the money that the same keys hold on {id}",
 rules.chain().chain_id));
    }
    if !rules::is_proven(rules) {
        out.note(format!(
            "warning: the plan has no proof that epoch {} has begun, so only the chain can confirm its members and its threshold",
            rules.epoch()
        ));
    }
}

fn asset(token: &Token) -> String {
    token
        .as_ref()
        .map_or("the native asset".into(), |it| format!("the token {it}"))
}

/// Uses only the symbols and decimals that the rules fix, because a signer can verify no others.
pub(super) fn amount(rules: &Rules, token: &Token, units: Option<u128>) -> String {
    let Some(units) = units else {
        return format!("an unknown amount of {}", asset(token));
    };
    let known = quorate_chains::payment_format(Some(rules)).assets();
    match known.iter().find(|it| it.token == *token) {
        Some(it) => format!(
            "{} {}",
            quorate_invoice::amount::write(units, it.decimals),
            it.symbol
        ),
        None => format!("{units} of the smallest unit of {}", asset(token)),
    }
}

pub(super) fn amount_json(token: &Token, units: Option<u128>) -> Value {
    let token = token.as_ref().map(ToString::to_string);
    json!({"token": token, "units": units.map(|it| it.to_string())})
}

pub(super) fn report(file: &PlanFile) -> Value {
    let (plan, rules) = (&file.plan, &file.plan.rules);
    let amounts = plan
        .amounts
        .iter()
        .map(|(token, units)| amount_json(token, Some(*units)));
    json!({
        "account": rules.chain().account,
        "epoch": rules.epoch(),
        "chain_id": plan.new_chain_id.as_ref().unwrap_or(&rules.chain().chain_id),
        "to": plan.to.as_str(),
        "amounts": Value::from_iter(amounts),
        "hashes": Value::from_iter(file.transactions.iter().map(|it| it.hash.as_str())),
        "signed_by": Value::from_iter(file.signatures.keys().map(|it| it.as_str())),
        "missing_signatures": rules.threshold().saturating_sub(file.signatures.len()),
    })
}
