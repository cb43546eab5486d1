//! Reads the `[[rule]]` and `[[limit]]` tables of a policy file.

use std::collections::{BTreeMap, BTreeSet};

use quorate_chain::contracts::{ParameterKind, Signature};
use quorate_chains::CONTRACTS;
use quorate_engine::AmountFunction;
use quorate_engine::policy::{
    Argument, Asset, Function, Hold, Kind, Limit, Policy, Rule, Scope, Verdict,
};
use quorate_engine::signals::PAYMENT_SIGNALS;
use quorate_protocol::payment::Address;
use quorate_protocol::request::MAX_LIFETIME_MS;
use quorate_protocol::statement::check_memo;
use serde::Deserialize;
use toml::Spanned;

use super::payees::ADDED;
use super::values::{duration_ms, end_of_day_ms, entries, mask, parameter};
use super::{Any, BOOK, List, Read, Reader, Text, wrong};
use crate::payments::book::Book;

/// A name is part of the reason of a decline, which has at most 256 bytes.
const LONGEST_NAME: usize = 80;

const LONGEST_WINDOW_MS: u64 = 366 * 86_400_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LimitTable {
    name: Text,
    amount: Any,
    window: Text,
    pub(super) payees: Option<List>,
    above: Option<Any>,
    up_to: Option<Any>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RuleTable {
    pub(super) name: Text,
    pub(super) result: Text,
    kind: Option<Text>,
    clients: Option<List>,
    pub(super) payees: Option<List>,
    asset: Option<Text>,
    above: Option<Any>,
    up_to: Option<Any>,
    contract: Option<Text>,
    pub(super) function: Option<Text>,
    #[serde(default)]
    pub(super) args: BTreeMap<Text, toml::Value>,
    signals: Option<List>,
    until: Option<Any>,
    approvers: Option<List>,
    needed: Option<Spanned<usize>>,
    delay: Option<Text>,
    #[serde(default)]
    passkey: bool,
}

/// Whether a TLS certificate can have this name.
pub(super) fn is_name(name: &str) -> bool {
    (1..64).contains(&name.len())
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

impl Reader<'_> {
    fn name(&mut self, name: &Text) -> Read<String> {
        let text = name.as_ref().trim();
        if !(1..=LONGEST_NAME).contains(&text.len()) || check_memo(text).is_err() {
            return wrong(
                name,
                format!("a name must be one line of 1 to {LONGEST_NAME} bytes"),
            );
        }
        match self.names.insert(text.to_owned()) {
            true => Ok(text.to_owned()),
            false => wrong(
                name,
                format!("another rule or limit is also named {text:?}"),
            ),
        }
    }

    fn clients(&self, list: &List) -> Read<BTreeSet<String>> {
        let client =
            |name: &Text| match is_name(name.as_ref()) || self.programs.contains(name.as_ref()) {
                true => Ok(name.as_ref().clone()),
                false => wrong(
                    name,
                    format!(
                        "{:?} is neither a valid name of a TLS certificate, nor a watcher:NAME or \
                 callback:NAME of this file",
                        name.as_ref()
                    ),
                ),
            };
        entries(list)?.iter().map(client).collect()
    }

    /// The conditions with the current addresses of their payees, and the former addresses.
    fn scope(
        &mut self,
        mut asset: Option<Asset>,
        payees: Option<&List>,
        bounds: [&Option<Any>; 2],
    ) -> Read<(Scope, BTreeSet<Address>)> {
        let mut units = [None; 2];
        for (at, bound) in bounds.into_iter().enumerate() {
            let Some(bound) = bound else { continue };
            let (own, amount) = self.amount(bound)?;
            if *asset.get_or_insert(own.clone()) != own {
                return wrong(
                    bound,
                    "all amounts of a rule or limit must name the same asset, as in \"100 USDC\"",
                );
            }
            if units[0] >= Some(amount) {
                return wrong(
                    bound,
                    "up_to must be larger than above, or no amount would match",
                );
            }
            units[at] = Some(amount);
        }
        if let (Some(payees), Some(Asset::Number)) = (payees, &asset) {
            return wrong(
                payees,
                "a plain number has no payee: add the asset to the amount, as in \"100 USDC\"",
            );
        }
        let ([above, up_to], payees) = (units, payees.map(|it| self.payees(it)).transpose()?);
        let is_current = |address: &Address| {
            payees
                .iter()
                .flatten()
                .any(|it| it.current.contains(address))
        };
        let former = payees
            .iter()
            .flatten()
            .flat_map(|it| it.former.iter().cloned());
        let former = former.filter(|it| !is_current(it)).collect();
        let payees = payees.map(|all| all.into_iter().map(|it| it.current).collect());
        Ok((
            Scope {
                asset,
                payees,
                remembered: None,
                above,
                up_to,
            },
            former,
        ))
    }

    pub(super) fn limit(&mut self, table: &LimitTable) -> Read<Limit> {
        let (asset, most) = self.amount(&table.amount)?;
        let (mut scope, former) = self.scope(
            Some(asset),
            table.payees.as_ref(),
            [&table.above, &table.up_to],
        )?;
        widen(&mut scope, former);
        let payees = table
            .payees
            .as_ref()
            .map_or(&[][..], |it| it.get_ref().as_slice());
        if payees.iter().any(|it| self.names_payee(it)) {
            // A name may have had any address, even one that the book now has under another name.
            scope.remembered = Some(BTreeSet::new().into());
        } else if payees
            .iter()
            .any(|it| [BOOK, ADDED].contains(&it.get_ref().as_str()))
        {
            let book = self.wide_book.as_ref().unwrap_or(&self.lists[BOOK]);
            scope.remembered = Some(book.current.clone());
        }
        Ok(Limit {
            name: self.name(&table.name)?,
            scope,
            most,
            window_ms: duration_ms(&table.window, LONGEST_WINDOW_MS)?,
        })
    }

    /// The rule, and before it the refusal of the former addresses of the payees that it holds.
    pub(super) fn rule(&mut self, table: &RuleTable) -> Read<Vec<Rule>> {
        let asset = table
            .asset
            .as_ref()
            .map(|it| self.asset(it.as_ref(), it))
            .transpose()?;
        let asset = asset.map(|it| Asset::Money(it.token));
        let (scope, former) =
            self.scope(asset, table.payees.as_ref(), [&table.above, &table.up_to])?;
        let verdict = self.verdict(table)?;
        // The memo decides whom such a payee credits, and no rule can check it.
        let is_listed = |it: &&Address| {
            scope
                .payees
                .as_ref()
                .is_none_or(|all| all.iter().any(|list| list.contains(it)))
        };
        let shared = self
            .book
            .needs_memo
            .iter()
            .filter(|_| verdict == Verdict::Approve);
        let except = BTreeSet::from_iter(shared.filter(is_listed).cloned());
        self.warnings.extend((!except.is_empty()).then(|| {
            format!(
                "the rule {:?} does not apply to payees that require a chain memo, because a person \
                 must check that memo",
                table.name.as_ref()
            )
        }));
        self.restricts = matches!(verdict, Verdict::Hold(_) | Verdict::Refuse);
        let mut rule = Rule {
            name: self.name(&table.name)?,
            verdict,
            kind: kind(table)?,
            scope,
            except,
            clients: table
                .clients
                .as_ref()
                .map(|it| self.clients(it))
                .transpose()?,
            contract: table
                .contract
                .as_ref()
                .map(|it| self.contract(it))
                .transpose()?,
            function: None,
            signals: table.signals.as_ref().map(signals).transpose()?,
            until_ms: table.until.as_ref().map(end_of_day_ms).transpose()?,
            wider: None,
        };
        rule.function = self.function(table, &rule)?;
        contradiction(&rule).map_or(Ok(()), |cause| wrong(&table.name, cause))?;
        if !self.restricts {
            return Ok(vec![rule]);
        }
        // A hold ends in a payment, so it must not cover an address that has left the book. A later
        // rule must not pay that address without the hold either.
        let is_covered =
            |it: &Address| rule.verdict == Verdict::Refuse || self.lists[BOOK].current.contains(it);
        let (covered, removed): (BTreeSet<_>, _) = former.into_iter().partition(is_covered);
        widen(&mut rule.scope, covered);
        let refusal = (!removed.is_empty()).then(|| Rule {
            name: format!("{} (former address)", rule.name),
            verdict: Verdict::Refuse,
            scope: Scope {
                payees: Some(vec![removed.into()]),
                ..rule.scope.clone()
            },
            ..rule.clone()
        });
        Ok(refusal.into_iter().chain([rule]).collect())
    }

    fn verdict(&self, table: &RuleTable) -> Read<Verdict> {
        let holds = table.approvers.is_some() || table.delay.is_some() || table.passkey;
        let verdict = match &**table.result.as_ref() {
            "approve" => Verdict::Approve,
            "allow" => Verdict::Allow,
            "refuse" => Verdict::Refuse,
            "hold" if holds => return self.hold(table).map(Verdict::Hold),
            "hold" => {
                return wrong(
                    &table.result,
                    "hold needs approvers, a delay or passkey = true",
                );
            }
            other => {
                return wrong(
                    &table.result,
                    format!("the result must be approve, allow, hold or refuse, not {other:?}"),
                );
            }
        };
        match holds || table.needed.is_some() || table.signals.is_some() {
            true => wrong(
                &table.result,
                "approvers, needed, delay, passkey and signals apply only to the result hold",
            ),
            false => Ok(verdict),
        }
    }

    fn hold(&self, table: &RuleTable) -> Read<Hold> {
        let approvers = table.approvers.as_ref().map(|it| self.clients(it));
        let approvers = approvers.transpose()?.unwrap_or_default();
        if let Some(program) = approvers
            .iter()
            .find(|it| table.passkey && it.contains(':'))
        {
            let cause =
                format!("{program} has no passkey, so it cannot be an approver of this rule");
            return wrong(&table.result, cause);
        }
        let needed = match &table.needed {
            None => approvers.len().max(1),
            Some(needed) if (1..=approvers.len()).contains(needed.as_ref()) => *needed.as_ref(),
            Some(needed) => {
                let cause = format!(
                    "needed must be from 1 to the number of different approvers, which is {}",
                    approvers.len()
                );
                return wrong(needed, cause);
            }
        };
        let delay_ms = table
            .delay
            .as_ref()
            .map_or(Ok(0), |it| duration_ms(it, MAX_LIFETIME_MS))?;
        Ok(Hold {
            approvers,
            needed,
            delay_ms,
            needs_passkeys: table.passkey,
        })
    }

    fn function(&mut self, table: &RuleTable, rule: &Rule) -> Read<Option<Function>> {
        let Some(text) = &table.function else {
            let first = table.args.keys().next();
            return first.map_or(Ok(None), |name| wrong(name, "args needs a function"));
        };
        let signature = CONTRACTS.function(text.as_ref());
        let signature =
            signature.or_else(|why| wrong(text, format!("the function is not valid: {why}")))?;
        self.argument_tokens.clear();
        let args = table
            .args
            .iter()
            .map(|(name, value)| self.argument(&signature, name, value));
        let args = args.collect::<Read<_>>()?;
        self.note_argument_tokens(&signature, rule);
        Ok(Some(Function {
            selector: signature.selector,
            len: signature.len.clone(),
            args,
        }))
    }

    /// Records that a rule's calls depend on the decimals of the tokens in its arguments.
    fn note_argument_tokens(&mut self, function: &Signature, rule: &Rule) {
        let contract = match &rule.scope.asset {
            Some(Asset::Money(Some(token))) => Some(token),
            _ => rule.contract.as_ref(),
        };
        for token in &mut self.tokens {
            if !self.argument_tokens.contains(&token.address) {
                continue;
            }
            token.functions.push(AmountFunction {
                contract: contract.cloned(),
                selector: function.selector,
            });
            if Book::counts_callee(function) && contract != Some(&token.address) {
                self.warnings.insert(format!(
                    "the rule {:?} applies an amount of {1} to calls of other tokens, where the same \
                     number can be a much larger amount. Give the rule contract = {1:?}",
                    rule.name, token.symbol
                ));
            }
        }
    }

    fn argument(
        &mut self,
        signature: &Signature,
        name: &Text,
        value: &toml::Value,
    ) -> Read<Argument> {
        let parameter = parameter(signature, name)?;
        let (kind, at) = (parameter.kind, parameter.at);
        let placed = |value: &toml::Value| Spanned::new(name.span(), value.clone());
        let (mask, mut min, mut max) = (mask(parameter, name)?, [0; 32], [0xff; 32]);
        let Some(bounds) = value.as_table().filter(|it| !it.is_empty()) else {
            let one_of = Some(self.words(parameter, &placed(value))?);
            return Ok(Argument {
                at,
                mask,
                one_of,
                range: min..=max,
            });
        };
        for (key, bound) in bounds {
            match (&**key, kind) {
                ("min", ParameterKind::Number) => min = self.word(parameter, &placed(bound))?,
                ("max", ParameterKind::Number) => max = self.word(parameter, &placed(bound))?,
                _ => {
                    return wrong(
                        name,
                        format!("only a uint can have bounds, and they are min and max, not {key}"),
                    );
                }
            }
        }
        match min <= max {
            true => Ok(Argument {
                at,
                mask,
                one_of: None,
                range: min..=max,
            }),
            false => wrong(name, "min is larger than max, so no value would match"),
        }
    }
}

fn widen(scope: &mut Scope, more: BTreeSet<Address>) {
    if let Some(payees) = scope.payees.as_mut().filter(|_| !more.is_empty()) {
        payees.push(more.into());
    }
}

/// Without a `kind`, a rule allows as little as its other keys suggest, and refuses as much.
fn kind(table: &RuleTable) -> Read<Option<Kind>> {
    let Some(text) = &table.kind else {
        let is_any = table.function.is_some() || table.result.as_ref() == "refuse";
        let narrowest = if table.contract.is_some() {
            Kind::Call
        } else {
            Kind::Payment
        };
        return Ok((!is_any).then_some(narrowest));
    };
    Ok(Some(match &**text.as_ref() {
        "payment" => Kind::Payment,
        "allowance" => Kind::Allowance,
        "call" => Kind::Call,
        "number" => Kind::Number,
        "bytes" => Kind::Bytes,
        "rules" => Kind::Rules,
        "any" => return Ok(None),
        other => {
            return wrong(
                text,
                format!(
                    "the kind must be payment, allowance, call, number, bytes, rules or any, not {other:?}"
                ),
            );
        }
    }))
}

fn signals(list: &List) -> Read<BTreeSet<String>> {
    let signal = |name: &Text| match name.as_ref().to_uppercase() {
        known if PAYMENT_SIGNALS.contains(&&*known) => Ok(known),
        _ => wrong(
            name,
            format!(
                "a rule can name only these signals: {}",
                PAYMENT_SIGNALS.join(", ")
            ),
        ),
    };
    entries(list)?.iter().map(signal).collect()
}

fn contradiction(rule: &Rule) -> Option<&'static str> {
    let is_number = rule.scope.asset == Some(Asset::Number);
    let is_for_calls = rule.contract.is_some()
        || rule.function.is_some()
        || rule.signals.is_some()
        || rule.scope.payees.is_some()
        || rule.scope.asset.is_some() && !is_number;
    match (rule.kind, &rule.verdict) {
        (kind, _) if is_number && kind != Some(Kind::Number) => Some(
            "an amount needs its asset, as in \"100 USDC\", unless the rule has kind = \"number\"",
        ),
        (Some(Kind::Number | Kind::Bytes | Kind::Rules), _) if is_for_calls => {
            Some("this kind of value has no asset, payee, contract, function or signals")
        }
        (Some(Kind::Rules), Verdict::Hold(_) | Verdict::Approve) => Some(
            "a change of the rules is decided by direct votes, so its result must be allow or refuse",
        ),
        (Some(Kind::Allowance), Verdict::Approve | Verdict::Allow)
            if rule.scope.up_to.is_none() =>
        {
            Some(
                "a rule that allows an allowance needs up_to, because it would allow an unlimited one",
            )
        }
        _ => None,
    }
}

/// What is valid in a policy, but dangerous or without effect.
pub(super) fn warnings(policy: &Policy, has_programs: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    for rule in policy
        .rules
        .iter()
        .filter(|it| it.verdict != Verdict::Refuse)
    {
        let name = &rule.name;
        let is_limited = policy
            .limits
            .iter()
            .any(|it| it.scope.asset == rule.scope.asset);
        if rule.kind.is_none()
            && rule.function.is_none()
            && rule.contract.is_none()
            && rule.scope == Scope::default()
        {
            warnings.push(format!(
                "the rule \"{name}\" matches every call and every change of the rules, so it can give the account away"
            ));
        } else if matches!(rule.kind, Some(Kind::Payment | Kind::Allowance)) && !is_limited {
            warnings.push(format!(
                "no limit covers everything that the rule \"{name}\" matches, so many small payments can drain the account"
            ));
        }
    }
    if !policy.rules.iter().any(|it| it.kind == Some(Kind::Number)) {
        let plain = policy
            .limits
            .iter()
            .filter(|it| it.scope.asset == Some(Asset::Number));
        warnings.extend(plain.map(|it| {
            format!(
                "the limit \"{}\" names no asset, so it counts plain numbers and no payments",
                it.name
            )
        }));
    }
    if policy.only_reports && has_programs {
        warnings.push("watchers and callbacks do not run while the policy only reports".into());
    }
    warnings
}
