//! Implements `GetAccountStatement`. It takes the payments from the replicated log, and the
//! balances, deposits and fees from the chain. What these do not explain becomes a line of its own.
//!
//! Each line is sent as soon as it is known, and only the sums of each asset are kept.

mod payments;
mod period;

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use quorate_chain::history::{History, Movement};
use quorate_invoice::amount;
use quorate_protocol::payment::Token;
use quorate_protocol::wire::{
    AccountLine, AccountSummary, AssetSummary, GetAccountStatementRequest,
    GetAccountStatementResponse,
};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use self::period::{Bound, failure, patiently};
use crate::payments::facts::Viewer;
use crate::serve::service::{Api, shutting_down};
use crate::shared::status::{ApiError, invalid, unavailable};

/// How many statements a node makes at once.
pub(crate) const MOST_STATEMENTS: usize = 4;

/// How often the caller is told that the work goes on.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// A caller that reads nothing for so long loses its place.
const STALLED: Duration = Duration::from_secs(300);

pub(super) type Parts = ReceiverStream<Result<GetAccountStatementResponse, Status>>;
type Sender = mpsc::Sender<Result<GetAccountStatementResponse, Status>>;

pub(super) fn start(api: &Api, period: GetAccountStatementRequest) -> Result<Parts, ApiError> {
    if (1..=period.from_ms).contains(&period.until_ms) {
        return Err(invalid("until_ms", "must be 0 or later than from_ms"));
    }
    if api.rules.get().settlement().payments().is_none() {
        return Err(ApiError::NotPossible {
            reason: "NO_PAYMENTS",
            why: "this cluster does not vote on payments, so it has no account statement".into(),
        });
    }
    if let Some(doubt) = api.payments.doubt() {
        return Err(unavailable("FINALITY_BROKEN", doubt));
    }
    let turn = api.statements.clone().try_acquire_owned().map_err(|_| {
        let why = format!("this node is already making {MOST_STATEMENTS} statements: try later");
        unavailable("TOO_MANY_STATEMENTS", why)
    })?;
    let (api, (sender, parts)) = (api.clone(), mpsc::channel(64));
    tokio::spawn(async move {
        let progress = watch::Sender::new("finding the blocks of the period".to_owned());
        let heartbeat = async {
            loop {
                let _ = sender.try_send(Ok(GetAccountStatementResponse {
                    progress: progress.borrow().clone(),
                    ..GetAccountStatementResponse::default()
                }));
                let _ = tokio::time::timeout(HEARTBEAT, sender.closed()).await;
                if sender.is_closed() {
                    break;
                }
            }
        };
        let summary = tokio::select! {
            summary = make(&api, period, &sender, &progress) => summary,
            () = heartbeat => return,
            () = api.stopping.cancelled() => Err(shutting_down()),
        };
        drop(turn);
        let last = summary.map(|it| GetAccountStatementResponse {
            summary: Some(it),
            ..GetAccountStatementResponse::default()
        });
        let _ = sender
            .send_timeout(last.map_err(Status::from), STALLED)
            .await;
    });
    Ok(ReceiverStream::new(parts))
}

/// The figures of one asset in its smallest unit. A sum that overflows stays at `u128::MAX`.
#[derive(Clone, Copy, Default)]
struct Sums {
    opening: Option<u128>,
    deposits: u128,
    payments: u128,
    fees: u128,
}

impl Sums {
    /// The closing balance minus the one that the lines give: whether it is negative, and its size.
    fn rest(&self, closing: Option<u128>) -> Option<(bool, u128)> {
        let sum = |all: [u128; 3]| {
            let sum = all.into_iter().fold(0, u128::saturating_add);
            Some(sum).filter(|it| *it < u128::MAX)
        };
        let had = sum([self.opening?, self.deposits, 0])?;
        let found = sum([closing?, self.payments, self.fees])?;
        Some((found < had, found.abs_diff(had)))
    }
}

/// A statement that is being made.
struct Making<'a> {
    viewer: Viewer<'a>,
    past: Box<dyn History>,
    sender: &'a Sender,
    progress: &'a watch::Sender<String>,
    opening: Bound,
    closing: Bound,
    /// The assets of the address book. Only these are compared with the chain.
    tokens: Vec<Token>,
    sums: BTreeMap<Token, Sums>,
    /// Some movements are not listed.
    has_gaps: bool,
    has_outside_spend: bool,
    /// The largest loss that fees which are not listed may explain.
    plausible_fees: u128,
    began_ms: u64,
    /// The sums of the payments that may be in the period's blocks without being counted, or the reverse.
    unsettled: BTreeMap<Token, u128>,
}

async fn make(
    api: &Api,
    period: GetAccountStatementRequest,
    sender: &Sender,
    progress: &watch::Sender<String>,
) -> Result<AccountSummary, ApiError> {
    let viewer = Viewer::new(&api.assessor)?;
    let books = api.payments.chain().books().map_err(failure)?;
    let mut past = patiently!(books.history());
    let began_ms = UNIX_EPOCH.elapsed().map_or(0, |it| it.as_millis() as u64);
    let last = patiently!(past.last_final());
    let until_ms = Some(period.until_ms).filter(|it| *it > 0);
    let opening = Bound::find(&mut *past, period.from_ms, last).await?;
    let closing = Bound::find(&mut *past, until_ms.unwrap_or(u64::MAX), last).await?;
    let mut tokens = Vec::from_iter(viewer.book.assets().map(|it| it.token));
    tokens.dedup();
    let account = &viewer.rules.chain().account;
    let address = viewer.book.format.address(account);
    let mut summary = AccountSummary {
        address: address.map_or_else(|_| account.clone(), |it| it.to_string()),
        opening_block: opening.block,
        closing_block: closing.block,
        notes: Vec::from_iter(past.fee_note().map(str::to_owned)),
        ..AccountSummary::default()
    };
    if closing.block == last {
        summary.notes.push(format!(
            "The statement ends at block {last}, the last final block. Later blocks may still \
             fall into the period."
        ));
    }
    let mut making = Making {
        viewer,
        past,
        sender,
        progress,
        opening,
        closing,
        tokens: tokens.clone(),
        sums: BTreeMap::new(),
        has_gaps: false,
        has_outside_spend: false,
        plausible_fees: 0,
        began_ms,
        unsettled: BTreeMap::new(),
    };
    for token in &tokens {
        let (opening, line) = making
            .balance(token, "opening", making.opening.clone())
            .await?;
        making.sums.entry(token.clone()).or_default().opening = opening;
        making.send(line).await?;
    }
    making.list_payments().await?;
    making.list_movements().await?;
    let paid = making.sums.keys().filter(|it| !tokens.contains(it));
    for token in [tokens.clone(), paid.cloned().collect()].concat() {
        summary.assets.push(making.close(&token).await?);
    }
    Ok(summary)
}

impl Making<'_> {
    async fn send(&mut self, line: AccountLine) -> Result<(), ApiError> {
        let part = GetAccountStatementResponse {
            lines: vec![line],
            ..GetAccountStatementResponse::default()
        };
        let sent = self.sender.send_timeout(Ok(part), STALLED).await;
        sent.map_err(|_| unavailable("NOT_READ", "the caller has stopped reading the statement"))
    }

    /// A line about an asset, with an amount and whether that is negative.
    fn line(&self, kind: &str, token: &Token, units: Option<(bool, u128)>) -> AccountLine {
        let asset = self.viewer.book.asset_of(token);
        let write = |(is_negative, units)| {
            let sign = if is_negative && units > 0 { "-" } else { "" };
            format!("{sign}{}", amount::write(units, asset.decimals))
        };
        AccountLine {
            kind: kind.into(),
            amount: units.map(write).unwrap_or_default(),
            asset: asset.symbol,
            token: token.iter().map(ToString::to_string).collect(),
            ..AccountLine::default()
        }
    }

    async fn send_missing(&mut self, description: String) -> Result<(), ApiError> {
        self.send(AccountLine {
            kind: "missing".into(),
            description,
            ..AccountLine::default()
        })
        .await
    }

    /// The chain's balance at one end of the period, and the line that shows it or its absence.
    async fn balance(
        &mut self,
        token: &Token,
        kind: &str,
        at: Bound,
    ) -> Result<(Option<u128>, AccountLine), ApiError> {
        let (symbol, block) = (self.viewer.book.asset_of(token).symbol, at.block);
        self.progress
            .send_replace(format!("reading the {kind} balance of {symbol}"));
        let balance = match at.missing {
            _ if !self.tokens.contains(token) => {
                Err("The token is not in the address book. Add it there.".to_owned())
            }
            missing => {
                // A chain may have to read up to this block before it can list what follows.
                let found = patiently!(self.past.balance(token, block));
                missing.map_or(found, Err).map_err(|why| {
                    format!(
                        "No endpoint shows it ({why}). Add an endpoint with the full history to \
                         the node."
                    )
                })
            }
        };
        let too_large = || "It is too large to be added up.".to_owned();
        let balance = balance.and_then(|it| (it < u128::MAX).then_some(it).ok_or_else(too_large));
        let line = match &balance {
            Ok(units) => AccountLine {
                block_number: block,
                description: format!("the chain's balance after block {block}"),
                ..self.line(kind, token, Some((false, *units)))
            },
            Err(why) => AccountLine {
                description: format!("The {kind} balance of {symbol} is not known. {why}"),
                ..self.line("missing", token, None)
            },
        };
        Ok((balance.ok(), line))
    }

    async fn list_movements(&mut self) -> Result<(), ApiError> {
        let (mut from, end) = (self.opening.block + 1, self.closing.block);
        if let Some(why) = self.opening.missing.clone() {
            self.has_gaps = true;
            self.send_missing(format!(
                "Deposits and fees before block {from} are not listed, because no endpoint has \
                 the earlier blocks ({why})."
            ))
            .await?;
        }
        let mut dated = (0, 0);
        while from <= end {
            self.progress
                .send_replace(format!("reading block {from} of {end}"));
            let stretch = patiently!(self.past.movements(&self.tokens, from..=end));
            for it in stretch.movements {
                if dated.0 != it.block {
                    let time_ms = patiently!(self.past.time_ms(it.block));
                    dated = (it.block, time_ms.unwrap_or(0));
                }
                let line = self.count(it, dated.1);
                self.send(line).await?;
            }
            self.has_outside_spend |= stretch.has_outside_spend;
            if let Some(missing) = stretch.missing {
                self.has_gaps = true;
                self.send_missing(missing).await?;
            }
            from = stretch.last.max(from) + 1;
        }
        Ok(())
    }

    /// Adds a movement to the sums, and returns its line.
    fn count(&mut self, it: Movement, time_ms: u64) -> AccountLine {
        let sums = self.sums.entry(it.token.clone()).or_default();
        let (kind, sum) = match it.is_fee {
            true => ("fee", &mut sums.fees),
            false => ("deposit", &mut sums.deposits),
        };
        *sum = sum.saturating_add(it.units);
        let name = it.sender.as_ref().and_then(|it| self.viewer.book.name(it));
        let units = (it.units < u128::MAX).then_some((it.is_fee, it.units));
        AccountLine {
            time_ms,
            counterparty_name: name.unwrap_or_default().into(),
            counterparty: it.sender.iter().map(ToString::to_string).collect(),
            transaction_hash: self.viewer.node.payments.chain().hash_text(&it.transaction),
            block_number: it.block,
            ..self.line(kind, &it.token, units)
        }
    }

    /// Compares an asset's lines with its closing balance.
    async fn close(&mut self, token: &Token) -> Result<AssetSummary, ApiError> {
        let (closing, last) = self.balance(token, "closing", self.closing.clone()).await?;
        let mut sums = self.sums.get(token).copied().unwrap_or_default();
        let mut rest = sums.rest(closing);
        // A missing deposit explains no loss, and a payment explains no more than its amount.
        let unsettled = self.unsettled.get(token).copied().unwrap_or(0);
        let fees = self.plausible_fees * u128::from(token.is_none() && self.has_gaps);
        let incomplete = match rest {
            None => true,
            Some((_, 0)) => self.has_gaps,
            Some(_) if self.has_outside_spend => false,
            Some((true, units)) => units <= unsettled.saturating_add(fees),
            Some((false, _)) => self.has_gaps || unsettled > 0 && !self.past.lists_deposits(),
        };
        if let Some((is_negative, units @ 1..)) = rest {
            let is_sure = !(is_negative || self.has_gaps || self.unsettled.contains_key(token));
            let (kind, description) = match is_sure && !self.past.lists_deposits() {
                true => {
                    (sums.deposits, rest) = (units, Some((false, 0)));
                    let words = "all deposits of the period, calculated from the balances and \
                                 less anything that has left without a line";
                    ("deposit", words)
                }
                false if incomplete => (
                    "unexplained",
                    "missing lines or pending payments may explain this amount",
                ),
                false => (
                    "unexplained",
                    "the chain's closing balance differs by this amount from the other lines",
                ),
            };
            self.send(AccountLine {
                description: description.into(),
                ..self.line(kind, token, Some((is_negative, units)))
            })
            .await?;
        }
        let write = |units| self.line("", token, units).amount;
        let plain = |it: Option<u128>| write(it.filter(|it| *it < u128::MAX).map(|it| (false, it)));
        let summary = AssetSummary {
            asset: last.asset.clone(),
            token: last.token.clone(),
            opening: plain(sums.opening),
            deposits: plain(Some(sums.deposits)),
            payments: plain(Some(sums.payments)),
            fees: plain(Some(sums.fees)),
            unexplained: write(rest),
            closing: plain(closing),
            incomplete,
            reconciled: rest.is_some_and(|it| it.1 == 0) && !self.has_gaps,
        };
        self.send(last).await?;
        Ok(summary)
    }
}
