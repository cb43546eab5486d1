//! Says in the words of finance what a policy does. Each structure is taken apart without `..`, so
//! a new condition does not compile until it has its words.

use quorate_engine::policy::{Asset, Hold, Kind, Limit, Policy, Rule, Scope, Verdict};
use quorate_invoice::amount;
use quorate_node_common::shared::human::utc;
use quorate_protocol::payment::Address;
use quorate_protocol::wire::{DescribePolicyResponse, PolicySentence};
use toml::Value;

use super::payees::{ADDED, Adding};
use super::rules::RuleTable;
use super::{BOOK, File, List, Reader, Text};

pub(crate) fn sentence(name: &str, text: impl Into<String>) -> PolicySentence {
    let (name, text) = (name.to_owned(), text.into());
    PolicySentence { name, text }
}

/// Writes "a, b or c" if the word is "or".
fn joined(all: impl IntoIterator<Item: ToString>, word: &str) -> String {
    match &Vec::from_iter(all.into_iter().map(|it| it.to_string()))[..] {
        [] => "nobody".into(),
        [only] => only.clone(),
        [first @ .., last] => format!("{} {word} {last}", first.join(", ")),
    }
}

/// A duration in the largest unit that needs no rounding.
fn exactly(ms: u64) -> String {
    let (count, unit) = match ms {
        172_800_000.. if ms.is_multiple_of(86_400_000) => (ms / 86_400_000, "day"),
        _ if ms.is_multiple_of(3_600_000) => (ms / 3_600_000, "hour"),
        _ if ms.is_multiple_of(60_000) => (ms / 60_000, "minute"),
        _ if ms.is_multiple_of(1_000) => (ms / 1_000, "second"),
        _ => (ms, "millisecond"),
    };
    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}

fn client(name: &String) -> String {
    let program = name.split_once(':');
    program.map_or(name.to_owned(), |it| format!("the program {}", it.1))
}

fn signal(reason: &str) -> &str {
    match reason {
        "FIRST_PAYMENT" => "the payee has had no recent payment",
        "LOOKALIKE_PAYEE" => "the address resembles a known one",
        "FIRST_FUNCTION" => "the function has had no recent call",
        "UNUSUAL_AMOUNT" => "the amount is unusually large",
        "SAME_CALL" => "another reference has the same payee and amount",
        other => other,
    }
}

fn result(verdict: &Verdict) -> String {
    let Hold {
        approvers,
        needed,
        delay_ms,
        needs_passkeys,
    } = match verdict {
        Verdict::Approve => {
            return "is approved automatically, unless a check finds a problem.".into();
        }
        Verdict::Allow => return "needs one approval, which may be the requester's own.".into(),
        Verdict::Refuse => return "is declined.".into(),
        Verdict::Hold(hold) => hold,
    };
    let names = |word| joined(approvers.iter().map(client), word);
    let who = match (approvers.len(), *needed) {
        (0, _) => "any approver".to_owned(),
        (_, 1) => names("or"),
        (all, needed) if all == needed => names("and"),
        _ => format!("any {needed} of {}", names("and")),
    };
    let how = if *needs_passkeys { ", by passkey" } else { "" };
    let wait = (*delay_ms > 0).then(|| format!(", and then waits {}", exactly(*delay_ms)));
    let wait = wait.unwrap_or_default();
    format!("needs the approval of {who}{how}{wait}. The requester does not count.")
}

impl Reader<'_> {
    fn say_money(&self, asset: Option<&Asset>, units: u128) -> String {
        let Some(Asset::Money(token)) = asset else {
            return units.to_string();
        };
        let asset = self.book.asset_of(token);
        let mut number = amount::write(units, asset.decimals);
        let whole = number.find('.').unwrap_or(number.len());
        // Three decimals could be read as a group of thousands.
        number.extend((number.len() == whole + 4).then_some('0'));
        for at in (1..whole.saturating_sub(2)).rev().step_by(3) {
            number.insert(at, '\u{202f}');
        }
        format!("{number} {}", asset.symbol)
    }

    fn say_address(&self, address: &Address) -> String {
        let token = || self.book.asset_of(&Some(address.clone())).symbol;
        self.book.name(address).map_or_else(token, str::to_owned)
    }

    /// `is_wide` says whether the address book includes the added payees here.
    fn say_payee(&self, name: &str, is_wide: bool) -> String {
        match name {
            BOOK if is_wide => "any known payee".into(),
            BOOK => "a payee that your operator has entered".into(),
            ADDED if self.has_added => "a payee that colleagues have added".into(),
            _ if self.lists.contains_key(name) => format!("a payee on the list “{name}”"),
            _ if self.deleted.contains(name) => format!("{name} (deleted)"),
            _ => name.into(),
        }
    }

    fn say_argument(&self, value: &Value, is_wide: bool) -> String {
        let say = |it| self.say_argument(it, is_wide);
        match value {
            Value::String(text) => self.say_payee(text, is_wide),
            Value::Array(all) => joined(all.iter().map(say), "or"),
            Value::Table(bounds) => {
                let bound = |(key, word)| Some(format!("at {word} {}", say(bounds.get(key)?)));
                let both = [("min", "least"), ("max", "most")];
                joined(both.into_iter().filter_map(bound), "and")
            }
            other => other.to_string(),
        }
    }

    fn say_scope(&self, scope: &Scope, written: Option<&List>, is_wide: bool) -> String {
        let Scope {
            asset,
            payees,
            above,
            up_to,
            ..
        } = scope;
        let money = |it: &u128| self.say_money(asset.as_ref(), *it);
        let amount = match (above, up_to, asset) {
            (Some(low), Some(high), _) => {
                format!(" above {} and up to {}", money(low), money(high))
            }
            (Some(low), None, _) => format!(" above {}", money(low)),
            (None, Some(high), _) => format!(" of up to {}", money(high)),
            (_, _, Some(Asset::Money(token))) => {
                format!(" in {}", self.book.asset_of(token).symbol)
            }
            (_, _, Some(Asset::Number) | None) => String::new(),
        };
        let payee = |it: &Text| self.say_payee(it.as_ref(), is_wide);
        let payees = match (payees, written) {
            (None, _) => return amount,
            (_, Some(names)) => joined(names.as_ref().iter().map(payee), "or"),
            (Some(sets), None) => joined(sets.iter().flat_map(|it| it.iter()), "or"),
        };
        format!("{amount} to {payees}")
    }

    /// The table has the names that the rule has only as addresses and bytes.
    fn say_rule(&self, rule: &Rule, table: &RuleTable, payees: Option<&List>) -> PolicySentence {
        let Rule {
            name,
            verdict,
            kind,
            scope,
            except,
            clients,
            contract,
            function,
            signals,
            until_ms,
            wider,
        } = rule;
        let subject = match kind {
            Some(Kind::Payment) => "A payment",
            Some(Kind::Allowance) => "A spending allowance",
            Some(Kind::Call) => "A contract call",
            Some(Kind::Number) => "A plain number",
            Some(Kind::Bytes) => "Plain data",
            Some(Kind::Rules) => "A change of the trustees' shared rules",
            None => "Any request",
        };
        let is_wide = *verdict == Verdict::Refuse;
        let scope = self.say_scope(scope, payees, is_wide);
        let mut text = format!("{subject}{scope} {}", result(verdict));
        let mut only = Vec::new();
        if let Some(clients) = clients {
            let who = joined(clients.iter().map(client), "or");
            only.push(format!(
                "{who} approves it, or has requested it and nobody has approved yet"
            ));
        }
        if let Some(contract) = contract {
            only.push(format!("the contract is {}", self.say_address(contract)));
        }
        if let (Some(_), Some(signature)) = (function, &table.function) {
            only.push(format!("the function is {signature}"));
            let say = |(name, it)| format!("“{name}” is {}", self.say_argument(it, is_wide));
            only.extend(table.args.iter().map(say));
        }
        if let Some(signals) = signals {
            only.push(joined(signals.iter().map(|it| signal(it)), "or"));
        }
        if !except.is_empty() {
            only.push("the payee requires no memo on the chain".into());
        }
        if !only.is_empty() {
            text += &format!(" This applies only if {}.", only.join(", and if "));
        }
        let is_call = *kind == Some(Kind::Call) || contract.is_some() || function.is_some();
        if is_call && !is_wide && rule.scope.asset.is_none() {
            text += " A call that also sends ether is declined.";
        }
        if wider.is_some() {
            text += " A payment to a payee that colleagues have added must meet this rule too, and also needs a rule below that permits it.";
        }
        text.extend(until_ms.map(|it| format!(" Its last day is {:.10} (UTC).", utc(it - 1))));
        sentence(name, text)
    }

    pub(super) fn describe(
        &self,
        file: &File,
        policy: &Policy,
        adding: Option<&Adding>,
    ) -> DescribePolicyResponse {
        let File {
            mode: _,
            add_payees: _,
            lists,
            limit,
            rule,
            watcher,
            callback,
        } = file;
        let Policy {
            only_reports,
            rules,
            limits,
        } = policy;
        let (mut all, mut tables) = (DescribePolicyResponse::default(), rule.iter().peekable());
        for rule in rules {
            // A table's own rule can follow one that refuses the former addresses of its payees.
            let Some(&table) = tables.peek() else { break };
            let own = tables.next_if(|it| it.name.as_ref().trim() == rule.name);
            let payees = own.and_then(|it| it.payees.as_ref());
            all.rules.push(self.say_rule(rule, table, payees));
        }
        all.rules.push(sentence("", "Everything else is declined."));
        for (limit, table) in limits.iter().zip(limit) {
            let Limit {
                name,
                scope,
                most,
                window_ms,
            } = limit;
            let is_plain = scope.asset == Some(Asset::Number);
            let text = format!(
                "{}{} may add up to {} in any {}.",
                if is_plain { "Numbers" } else { "Payments" },
                self.say_scope(scope, table.payees.as_ref(), true),
                self.say_money(scope.asset.as_ref(), *most),
                exactly(*window_ms)
            );
            all.limits.push(sentence(name, text));
        }
        let mut add = |name: &str, text: String| all.others.push(sentence(name, text));
        for (name, entries) in lists {
            let payees = entries.iter().map(|it| self.say_payee(it.as_ref(), false));
            add(
                name.as_ref(),
                format!("This list has {}.", joined(payees, "and")),
            );
        }
        let watchers = watcher.keys().map(|it| {
            (
                it,
                "requests and approves payments for deposits on another chain",
            )
        });
        let callbacks = callback
            .keys()
            .map(|it| (it, "approves or declines requests"));
        for (name, does) in watchers.chain(callbacks).filter(|_| !only_reports) {
            add(
                name.as_ref(),
                format!("This program {does}, under the same rules and limits."),
            );
        }
        if let Some(Adding {
            people, delay_ms, ..
        }) = adding
        {
            let text = format!(
                "One of {} proposes a payee, and another of them confirms it. It is added {} after \
                 its announcement, unless somebody stops it.",
                joined(people, "and"),
                exactly(*delay_ms)
            );
            add("Adding payees", text);
        }
        if !self.book.former_names().is_empty() {
            let text = "Limits and refusals also cover the addresses that a payee had earlier.";
            add("Former addresses", text.into());
        }
        all
    }
}
