//! Applies a policy to a batch, in which every call must pass by itself.

use std::collections::BTreeMap;

use quorate_protocol::message::Message;

use super::{Action, Asset, Case, Policy, Ruling, Signal, Verdict};

/// The calls of a batch, each with the total that the batch has for its asset and its payee. A
/// payment that is split into several calls then gains nothing.
pub(super) fn with_totals(calls: &[Action]) -> impl Iterator<Item = Action> {
    let mut totals = BTreeMap::<_, u128>::new();
    for call in calls {
        let total = totals.entry((&call.asset, &call.payee)).or_default();
        *total = total.saturating_add(call.units);
    }
    calls.iter().map(move |own| {
        let mut call = own.clone();
        call.units = totals[&(&own.asset, &own.payee)];
        // The amount of a token function is also its last argument, on which a rule can depend.
        if let Some(Asset::Money(Some(_))) = &call.asset
            && let Some(encoded) = &mut call.call
            && let Some(amount) = encoded.data.last_chunk_mut()
            && call.units != own.units
        {
            *amount = call.units.to_be_bytes();
        }
        call
    })
}

pub(super) fn strictest(all: Vec<Ruling<'_>>) -> Ruling<'_> {
    let leniency = |ruling: &Ruling<'_>| match ruling.verdict {
        Verdict::Refuse => 0,
        Verdict::Hold(_) => 1,
        Verdict::Allow => 2,
        Verdict::Approve => 3,
    };
    let found = all.into_iter().min_by_key(leniency);
    found.unwrap_or(Ruling::unmatched())
}

impl Policy {
    /// The ruling for each call of a batch, and then one for a limit that only their sum exceeds.
    /// A call or any other value has one ruling, or two holds. All of them apply.
    pub fn rulings(&self, case: &Case<'_>) -> Vec<Ruling<'_>> {
        let Some(batch) = &case.action.batch else {
            return self.rule_one(case).all().collect();
        };
        if batch.calls.is_empty() {
            let why = "refuses a batch whose calls are not known";
            return vec![Ruling::refusal("", "", why)];
        }
        let each = (1..)
            .zip(with_totals(&batch.calls))
            .flat_map(|(number, mut call)| {
                call.again.clone_from(&case.action.again);
                let rulings = self.rule_one(&Case {
                    action: &call,
                    ..*case
                });
                rulings.all().map(move |ruling| Ruling {
                    call: Some(number),
                    ..ruling
                })
            });
        each.chain(self.exceeded(case.action)).collect()
    }
}

impl Case<'_> {
    /// The anomaly signals of the value, or those of all its calls.
    pub fn all_signals(&self) -> Vec<Signal> {
        let Some(batch) = &self.action.batch else {
            return (self.signals)(self.action);
        };
        let each = (1..)
            .zip(with_totals(&batch.calls))
            .flat_map(|(number, call)| {
                (self.signals)(&call).into_iter().map(move |signal| {
                    let message = Message::new(&signal.message, &signal.mentions);
                    Signal::new(signal.reason, Message::of_call(number, message))
                })
            });
        each.collect()
    }
}
