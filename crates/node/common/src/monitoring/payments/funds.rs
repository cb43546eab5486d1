//! Describes the approved requests that wait for money.

use std::collections::BTreeMap;

use quorate_chain::TroubleKind;
use quorate_engine::Funding;
use quorate_invoice::amount;
use quorate_protocol::TxId;
use quorate_protocol::payment::{Denomination, Token};

use super::PaymentReports;
use crate::monitoring::metrics::number;

/// How many requests a warning names.
const NAMED: usize = 3;

impl PaymentReports {
    /// Says what a request waits for, as a sentence without its subject.
    pub fn lack(
        &self,
        asset_of: impl Fn(&Token) -> Denomination,
        funding: &Funding,
    ) -> Option<String> {
        match funding {
            Funding::Covered { .. } => None,
            Funding::Unknown(why) if self.seen.lock().was_blocked => {
                Some(format!("waits, because {why}"))
            }
            Funding::Fails(why) => Some(format!(
                "waits until this node's simulation of it succeeds: {why}"
            )),
            Funding::Unknown(why) => Some(format!(
                "waits until this node can read the account's balance and simulate it: {why}"
            )),
            &Funding::Short {
                ref token,
                units,
                balance,
                taken,
            } => {
                let asset = asset_of(token);
                let write =
                    |units| format!("{} {}", amount::write(units, asset.decimals), asset.symbol);
                let pays_fees = token.is_none() && self.has_attempts;
                let fees = if pays_fees { " after fees" } else { "" };
                let uncounted = self.seen.lock().uncounted.clone();
                let others = match taken {
                    0 => String::new(),
                    _ => format!(" in addition to {} for earlier payments", write(taken)),
                };
                Some(format!(
                    "waits for money: it needs {}{others}, and the account has {}{fees}{uncounted}",
                    write(units),
                    write(balance)
                ))
            }
        }
    }

    /// Notes the latest comparison of the released requests with the balances. `is_blocked` says
    /// that the account takes no new payments.
    pub fn funded(
        &self,
        asset_of: impl Fn(&Token) -> Denomination,
        funding: &BTreeMap<TxId, Funding>,
        is_blocked: bool,
    ) {
        self.seen.lock().was_blocked = is_blocked;
        let troubles = self.report().into_iter().flat_map(|it| it.troubles);
        let uncounted = troubles.filter(|it| it.kind == TroubleKind::MoneyLeftBehind);
        self.seen.lock().uncounted = uncounted.map(|it| format!(". But {}", it.detail)).collect();
        let lacks = funding
            .iter()
            .filter_map(|(ballot, it)| Some((ballot, self.lack(&asset_of, it)?)));
        let mut all: Vec<_> = lacks
            .map(|(ballot, lack)| format!("{} {lack}", ballot.user_id()))
            .collect();
        let count = all.len();
        self.meter.requests_unfunded.set(number(count));
        all.truncate(NAMED);
        all.extend((count > NAMED).then(|| format!("{count} requests wait in all")));
        self.seen.lock().unfunded = (count > 0).then(|| all.join("; "));
    }
}
