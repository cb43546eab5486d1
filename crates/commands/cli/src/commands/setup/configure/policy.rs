//! Plans the starting policies with the operator's daily limits and people.

use std::collections::BTreeMap;

use quorate_chains::payment_format;
use quorate_invoice::amount;
use quorate_node::policy::{StartingPolicy, load_draft};
use quorate_protocol::NodeId;
use quorate_protocol::payment::Denomination;
use quorate_tls::Identity;
use quorate_tls::identity::PersonRole;

use super::plan::{Edit, Plan, edited};
use super::{Accepted, Wishes, is_none};
use crate::commands::policy::install::{regular_file, starting_text};
use crate::failure::{Failure, Outcome};
use crate::output::clock_ms;
use crate::setup_answers::{PolicyAnswers, Topic};

const FLAG: &str = "--daily-limit";

/// One value of `--daily-limit`.
pub(super) struct Limit {
    /// The index of its account.
    account: usize,
    symbol: String,
    number: String,
}

pub(super) fn native_asset(account: &Accepted) -> Option<Denomination> {
    account
        .rules
        .settlement()
        .payments()?
        .assets()
        .into_iter()
        .next()
}

pub(super) fn check_person(name: &str) -> Outcome {
    let node_id = NodeId::new("any").map_err(Failure::failed)?;
    Identity::person("", PersonRole::Approver, node_id, name)
        .map(drop)
        .map_err(|why| Failure::usage(format!("--person: {why}")))
}

/// Reads `[ACCOUNT=]NUMBER SYMBOL`.
pub(super) fn read_limit(text: &str, accounts: &[Accepted]) -> Outcome<Limit> {
    let invalid = |why: &str| Failure::usage(format!("{FLAG} {text:?}: {why}"));
    let (name, written) = match text.split_once('=') {
        Some((name, written)) => (Some(name.trim().to_lowercase()), written),
        None => (None, text),
    };
    let (number, symbol) =
        written.split_at(written.find(char::is_alphabetic).unwrap_or(written.len()));
    let symbol = symbol.trim();
    // The symbol goes into the policy's text.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if symbol.is_empty() || !symbol.chars().all(is_plain) || number.trim().is_empty() {
        return Err(invalid("give a number and its asset, such as \"0.5 ETH\""));
    }
    let is_native = |account: &Accepted| {
        native_asset(account).is_some_and(|asset| asset.symbol.eq_ignore_ascii_case(symbol))
    };
    let fits = |account: &Accepted| match &name {
        Some(name) => account.name.as_ref() == Some(name),
        None => accounts.len() == 1 || is_native(account),
    };
    let fitting = Vec::from_iter((0..accounts.len()).filter(|at| fits(&accounts[*at])));
    let [account] = fitting[..] else {
        let names = Vec::from_iter(
            accounts
                .iter()
                .filter_map(|account| account.name.as_deref()),
        );
        return Err(match names[..] {
            [] | [_] => invalid("you have only one account, so leave its name out"),
            _ => invalid(&format!(
                "begin with ACCOUNT=, for one of {}",
                names.join(", ")
            )),
        });
    };
    let native =
        native_asset(&accounts[account]).ok_or_else(|| invalid("the account makes no payments"))?;
    // `amount::read` explains an ambiguous comma.
    if let Some(doubt) = amount::doubt(number)
        && !number.contains(',')
    {
        return Err(invalid(&format!("write the number without doubt. {doubt}")));
    }
    // A token's decimals are checked later, with the address book.
    let (symbol, decimals) = match is_native(&accounts[account]) {
        true => (native.symbol, native.decimals),
        false => (symbol.to_uppercase(), 18),
    };
    let units = amount::read(number, &symbol, decimals).map_err(|why| invalid(&why))?;
    Ok(Limit {
        account,
        symbol,
        number: amount::plain(&units.to_string(), -decimals.cast_signed()),
    })
}

pub(super) fn plan(plan: &mut Plan, wishes: &Wishes, accounts: &[Accepted]) -> Outcome {
    if let Some(first) = wishes.person.first() {
        plan.answers.people.clear();
        if plan.wanted(Topic::People, Some(first)).is_some() {
            for name in wishes
                .person
                .iter()
                .map(|name| name.trim())
                .filter(|name| !name.is_empty())
            {
                check_person(name)?;
                if !plan.answers.people.iter().any(|known| known == name) {
                    plan.answers.people.push(name.to_owned());
                }
            }
        }
    }
    let mut limits = vec![BTreeMap::new(); accounts.len()];
    for text in &wishes.daily_limit {
        if is_none(text.rsplit('=').next().unwrap_or(text)) {
            plan.answers.declined.insert(Topic::DailyLimit);
            continue;
        }
        let limit = read_limit(text, accounts)?;
        if limits[limit.account]
            .insert(limit.symbol.clone(), limit.number)
            .is_some()
        {
            return Err(Failure::usage(format!(
                "{FLAG} is given twice for {}",
                limit.symbol
            )));
        }
    }
    for (account, given) in accounts.iter().zip(limits) {
        if account.is_new || !given.is_empty() || !wishes.person.is_empty() {
            plan_account(plan, account, given)
                .map_err(|failure| failure.on_account(account.name_among(accounts)))?;
        }
    }
    Ok(())
}

fn plan_account(plan: &mut Plan, account: &Accepted, given: BTreeMap<String, String>) -> Outcome {
    let rules = &account.rules;
    let id = rules.cluster_id().to_string();
    let has_limits = !given.is_empty();
    let earlier = plan.earlier.policies.get(&id).cloned().unwrap_or_default();
    let mut chosen = PolicyAnswers {
        people: plan.answers.people.clone(),
        daily_limits: earlier.daily_limits.clone(),
    };
    chosen.daily_limits.extend(given);

    let files = account.home.policy_files();
    let present = files
        .as_ref()
        .and_then(|files| regular_file(&files.policy).ok());
    // An editor that only changes the line endings has not edited the policy.
    let as_text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).replace("\r\n", "\n");
    let present = present.map(|bytes| bytes.map(as_text));
    let text_for = |answers: &PolicyAnswers| {
        let trial = present.clone().flatten().unwrap_or_default();
        let mut policy = StartingPolicy::new(clock_ms()).with_trial_of(&trial);
        policy.daily_limits.clone_from(&answers.daily_limits);
        policy.people.clone_from(&answers.people);
        starting_text(rules, &policy)
    };
    let wanted = text_for(&chosen);
    let is_own = match &present {
        Some(Some(text)) => *text == text_for(&earlier) || *text == wanted,
        // A node that has lost its policy must sign nothing, so only a new account gets one.
        Some(None) => account.gets_policy,
        None => false,
    };
    let (true, Some(files)) = (is_own, files) else {
        return match has_limits {
            true => Err(edited("your policy", FLAG).hint(
                "set the limit in the policy, as docs/operate/policy.md describes, and leave the flag out",
            )),
            false => Ok(()),
        };
    };
    if present
        .clone()
        .flatten()
        .unwrap_or_else(|| text_for(&earlier))
        != wanted
    {
        load_draft(&wanted, &files.policy, &files.book, payment_format(Some(rules))).map_err(|error| {
            Failure::usage(format!("{FLAG}: {}", error.cause)).hint(format!(
                "nothing was written. Enter a token in {} first, and then give its limit to `quorate setup configure`",
                files.book.display()
            ))
        })?;
        plan.add(files.policy, describe(&chosen), Edit::Policy(wanted));
    }
    plan.answers.policies.insert(id, chosen);
    Ok(())
}

fn describe(chosen: &PolicyAnswers) -> String {
    let limits = chosen.daily_limits.iter();
    let limits = Vec::from_iter(limits.map(|(symbol, number)| format!("{number} {symbol}")));
    match limits.is_empty() {
        true => "the starting policy, with your people in its example for large payments".into(),
        false => format!(
            "the starting policy, with at most {} in 24 hours",
            limits.join(" and ")
        ),
    }
}
