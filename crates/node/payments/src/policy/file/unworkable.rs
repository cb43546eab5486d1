//! Finds the parts of a valid policy that cannot do what they say. It reports only what is certain,
//! because operators stop reading warnings that are often wrong.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use quorate_engine::policy::{Asset, Function, Kind, Limit, Rule, Scope, Verdict};
use quorate_invoice::{amount, listed};
use quorate_node_common::shared::human::utc;
use quorate_protocol::Rules;
use quorate_protocol::payment::Address;
use quorate_protocol::request::DEFAULT_LIFETIME_MS;
use quorate_protocol::words::duration;

use super::Loaded;

/// The selectors of `transfer`, `transferFrom`, `approve` and `mint`, whose amounts a limit counts.
const COUNTED_FUNCTIONS: [u32; 4] = [0xa905_9cbb, 0x23b8_72dd, 0x095e_a7b3, 0x40c1_0f19];

impl Loaded {
    /// One warning for each rule, limit or program that cannot work. This compares all pairs of rules,
    /// so only commands call it. `cluster` is the account's rules, if they are known.
    pub fn unworkable(&self, cluster: Option<&Rules>, now_ms: u64) -> Vec<String> {
        let rules = &self.policy.rules;
        let mut warnings = Vec::new();
        // The rules under which something can be signed.
        let mut permitting = Vec::new();
        for (at, rule) in rules.iter().enumerate() {
            let mut warn = |problem| warnings.push(format!("the rule {:?} {problem}", rule.name));
            let never_applies = ended(rule, now_ms)
                .or_else(|| unsupported(rule, cluster?))
                .or_else(|| shadowed(rule, &rules[..at]));
            if let Some(problem) = never_applies {
                warn(problem);
            } else if rule.verdict == Verdict::Refuse {
                bypassed(rule, &rules[..at], now_ms)
                    .into_iter()
                    .for_each(warn);
            } else {
                permitting.push(rule);
                let limits = self.policy.limits.iter();
                let problems = limits.filter_map(|limit| self.blocked(rule, limit));
                problems.chain(too_slow(rule, now_ms)).for_each(warn);
            }
        }
        for Limit { name, scope, .. } in &self.policy.limits {
            if let Some(asset @ Asset::Money(token)) = &scope.asset
                && !permitting.iter().any(|rule| may_move(rule, asset))
            {
                warnings.push(format!(
                    "the limit {name:?} has no effect, because no rule permits anything in {}. A \
                     limit permits nothing by itself",
                    self.book.asset_of(token).symbol
                ));
            }
        }
        warnings.extend(self.powerless_programs(&permitting));
        warnings
    }

    fn powerless_programs(&self, permitting: &[&Rule]) -> Vec<String> {
        let mut warnings = Vec::new();
        for name in self.watchers.iter().map(|watcher| &watcher.name) {
            let asset = Asset::Money(self.paid_tokens.get(name).cloned());
            if !permitting
                .iter()
                .any(|rule| admits(rule, name) && may_move(rule, &asset))
            {
                warnings.push(format!(
                    "{name} can pay no deposit, because no rule permits its asset for that client"
                ));
            }
        }
        for name in self.callbacks.iter().map(|callback| &callback.name) {
            if !permitting.iter().any(|rule| admits(rule, name)) {
                warnings.push(format!(
                    "{name} can approve nothing, because no rule permits anything for that client"
                ));
            }
        }
        warnings
    }

    /// Says so if a limit always refuses values that the rule is written to permit.
    fn blocked(&self, rule: &Rule, limit: &Limit) -> Option<String> {
        let name = &limit.name;
        if is_uncounted_call(rule, limit) {
            return Some(format!(
                "can permit nothing, because the limit {name:?} refuses every call of that token \
                 whose amount it cannot count"
            ));
        }
        // A limit for only some of the rule's payees is a deliberate exception.
        if limit.scope.asset != rule.scope.asset || !has_payees_of(&limit.scope, &rule.scope) {
            return None;
        }
        let permitted = amounts(&rule.scope);
        let counted = amounts(&limit.scope);
        let first_refused = limit
            .most
            .saturating_add(1)
            .max(*counted.start())
            .max(*permitted.start());
        let refused = first_refused..=*counted.end().min(permitted.end());
        let money = |units| self.money(limit.scope.asset.as_ref(), units);
        let most = money(limit.most);
        if refused == permitted {
            return Some(format!(
                "can permit nothing, because all its amounts are larger than the whole limit \
                 {name:?} of {most}. Raise the limit, or lower the rule's amounts"
            ));
        }
        // A rule without `up_to` leaves its largest amount to the limit.
        let up_to = money(rule.scope.up_to?);
        (!refused.is_empty()).then(|| {
            format!(
                "goes up to {up_to}, but the limit {name:?} always refuses what is larger than its \
             {most}. Raise the limit, or lower up_to"
            )
        })
    }

    fn money(&self, asset: Option<&Asset>, units: u128) -> String {
        let Some(Asset::Money(token)) = asset else {
            return units.to_string();
        };
        let asset = self.book.asset_of(token);
        format!("{} {}", amount::write(units, asset.decimals), asset.symbol)
    }
}

fn ended(rule: &Rule, now_ms: u64) -> Option<String> {
    let end_ms = rule.until_ms?;
    (end_ms <= now_ms).then(|| {
        format!(
            "no longer applies, because its last day was {:.10}",
            utc(end_ms - 1)
        )
    })
}

fn unsupported(rule: &Rule, cluster: &Rules) -> Option<String> {
    let needs_contracts = matches!(rule.kind, Some(Kind::Call | Kind::Allowance))
        || rule.contract.is_some()
        || rule.function.is_some();
    if needs_contracts && cluster.settlement().batches().is_none() {
        Some("never applies, because only an account on Ethereum has calls and allowances".into())
    } else if rule.kind == Some(Kind::Payment) && cluster.settlement().payments().is_none() {
        Some("never applies, because this account makes no payments. Give it another kind".into())
    } else {
        None
    }
}

fn shadowed(rule: &Rule, earlier: &[Rule]) -> Option<String> {
    let advice = "The first rule that matches decides, so check their order";
    if let Some(names) = covering(rule, earlier) {
        return Some(format!(
            "never applies, because everything that it matches is decided earlier, by {names}. {advice}"
        ));
    }
    // A refusal of some payees or amounts also matches calls, but it is written to stop payments.
    if rule.verdict != Verdict::Refuse
        || rule.kind.is_some()
        || rule.function.is_some()
        || rule.scope == Scope::default()
    {
        return None;
    }
    let for_payments = Rule {
        kind: Some(Kind::Payment),
        ..rule.clone()
    };
    let names = covering(&for_payments, earlier)?;
    Some(format!(
        "refuses no payment, because all that it matches are decided earlier, by {names}. {advice}"
    ))
}

/// Says so if a rule blocks payees outright, but an earlier rule lets anybody be paid some amounts.
fn bypassed(block: &Rule, earlier: &[Rule], now_ms: u64) -> Option<String> {
    let is_outright =
        block.scope.payees.is_some() && block.scope.asset.is_none() && block.function.is_none();
    let pays_them = |other: &&Rule| {
        let mut payments = block.clone();
        payments.kind.get_or_insert(Kind::Payment);
        payments.scope.asset.clone_from(&other.scope.asset);
        other.verdict != Verdict::Refuse
            && other.scope.payees.is_none()
            && ended(other, now_ms).is_none()
            && is_as_wide(other, &payments)
    };
    let name = &earlier.iter().find(pays_them)?.name;
    is_outright.then(|| format!(
        "does not stop the payments that the earlier rule {name:?} permits to anybody. The first rule \
         that matches decides, so check their order"
    ))
}

/// The names of earlier rules that, alone or together, match everything that the rule matches.
fn covering(rule: &Rule, earlier: &[Rule]) -> Option<String> {
    let mut wider = Vec::from_iter(earlier.iter().filter(|other| is_as_wide(other, rule)));
    wider.sort_by_key(|other| other.scope.above);
    let mut uncovered = amounts(&rule.scope);
    let mut names = Vec::new();
    for other in wider {
        let covered = amounts(&other.scope);
        if !covered.contains(uncovered.start()) {
            continue;
        }
        names.push(format!("{:?}", other.name));
        if covered.end() >= uncovered.end() {
            return Some(listed(&names, 5));
        }
        uncovered = covered.end() + 1..=*uncovered.end();
    }
    None
}

/// Whether `wide` matches whatever `narrow` matches, apart from the amount.
fn is_as_wide(wide: &Rule, narrow: &Rule) -> bool {
    // Without `..`, a new condition does not compile until it is compared here.
    let Rule {
        name: _,
        verdict: _,
        wider: _,
        kind,
        scope,
        except,
        clients,
        contract,
        function,
        signals,
        until_ms,
    } = wide;
    includes(kind, &narrow.kind, PartialEq::eq)
        && includes(&scope.asset, &narrow.scope.asset, PartialEq::eq)
        && includes(contract, &narrow.contract, PartialEq::eq)
        && includes(function, &narrow.function, has_arguments_of)
        && includes(clients, &narrow.clients, BTreeSet::is_superset)
        && includes(signals, &narrow.signals, BTreeSet::is_superset)
        && includes(until_ms, &narrow.until_ms, PartialOrd::ge)
        && except
            .difference(&narrow.except)
            .all(|payee| !has_payee(&narrow.scope, payee))
        && has_payees_of(scope, &narrow.scope)
}

/// Compares two conditions, of which a missing one always holds.
fn includes<T>(wide: &Option<T>, narrow: &Option<T>, compare: impl Fn(&T, &T) -> bool) -> bool {
    match (wide, narrow) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(wide), Some(narrow)) => compare(wide, narrow),
    }
}

fn has_arguments_of(wide: &Function, narrow: &Function) -> bool {
    wide.selector == narrow.selector
        && wide.args.iter().all(|wide| {
            narrow.args.iter().any(|narrow| {
                narrow.at == wide.at
                    && includes(&wide.one_of, &narrow.one_of, BTreeSet::is_superset)
                    && wide.range.contains(narrow.range.start())
                    && wide.range.contains(narrow.range.end())
            })
        })
}

fn has_payee(scope: &Scope, payee: &Address) -> bool {
    let lists = scope.payees.as_ref();
    lists.is_none_or(|lists| lists.iter().any(|list| list.contains(payee)))
}

fn has_payees_of(wide: &Scope, narrow: &Scope) -> bool {
    includes(&wide.payees, &narrow.payees, |wide_lists, lists| {
        let is_shared = |list| wide_lists.iter().any(|other| Arc::ptr_eq(other, list));
        // The reader puts the named lists first, and the single payees last.
        let Some((single, named)) = lists.split_last() else {
            return false;
        };
        let is_covered = |list: &BTreeSet<Address>| list.iter().all(|payee| has_payee(wide, payee));
        // An empty list, such as that of the added payees, can get any address later.
        is_covered(single)
            && named
                .iter()
                .all(|list| is_shared(list) || !list.is_empty() && is_covered(list))
    })
}

fn amounts(scope: &Scope) -> RangeInclusive<u128> {
    scope.above.map_or(0, |above| above.saturating_add(1))..=scope.up_to.unwrap_or(u128::MAX)
}

fn is_uncounted_call(rule: &Rule, limit: &Limit) -> bool {
    let is_of_token =
        rule.contract.is_some() && limit.scope.asset == Some(Asset::Money(rule.contract.clone()));
    let is_uncounted =
        |function: &Function| !COUNTED_FUNCTIONS.contains(&u32::from_be_bytes(function.selector));
    is_of_token && rule.function.as_ref().is_some_and(is_uncounted)
}

fn too_slow(rule: &Rule, now_ms: u64) -> Option<String> {
    let Verdict::Hold(hold) = &rule.verdict else {
        return None;
    };
    let delay = duration(hold.delay_ms);
    if rule
        .until_ms
        .is_some_and(|end_ms| end_ms <= now_ms + hold.delay_ms)
    {
        return Some(format!("ends before its delay of {delay} can pass"));
    }
    (hold.delay_ms >= DEFAULT_LIFETIME_MS).then(|| format!(
        "has a delay of {delay}, but a request expires after {} unless it is made with a longer --expires",
        duration(DEFAULT_LIFETIME_MS)
    ))
}

fn may_move(rule: &Rule, asset: &Asset) -> bool {
    !matches!(rule.kind, Some(Kind::Number | Kind::Bytes | Kind::Rules))
        && rule.scope.asset.as_ref().is_none_or(|own| own == asset)
}

fn admits(rule: &Rule, client: &str) -> bool {
    let is_approver =
        matches!(&rule.verdict, Verdict::Hold(hold) if hold.approvers.contains(client));
    is_approver
        || rule
            .clients
            .as_ref()
            .is_none_or(|names| names.contains(client))
}
