//! Implements `GetAccountStatement`. It takes the payments from the replicated log, and the
//! balances and other movements from the chain. What these do not explain becomes a line of its own.
//!
//! Each line is sent as soon as it is known. Only the [`Tally`] is kept. Every question to the chain
//! runs under a [`Meter`], and what the budget has no room for becomes a line of the kind `missing`.

mod payments;
mod period;
mod tally;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};

use quorate_chain::history::{History, Kept, Movement};
use quorate_chain::rpc::{Meter, OverBudget};
use quorate_invoice::amount;
use quorate_node_common::shared::status::{ApiError, invalid, unavailable};
use quorate_node_payments::payments::facts::Viewer;
use quorate_protocol::payment::Token;
use quorate_protocol::wire::{
    AccountLine, AccountSummary, AssetSummary, GetAccountStatementRequest,
    GetAccountStatementResponse,
};
use quorate_tasks::{Task, spawn};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use self::period::{Bound, Period, failure, patiently};
use self::tally::{Entry, Tally};
use super::moved::name_of;
use crate::service::{Api, shutting_down};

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
    if api.node.rules.get().settlement().payments().is_none() {
        return Err(ApiError::NotPossible {
            reason: "NO_PAYMENTS",
            why: "this cluster does not vote on payments, so it has no account statement".into(),
        });
    }
    if let Some(doubt) = api.node.reports.doubt() {
        return Err(unavailable("FINALITY_BROKEN", doubt));
    }
    let turn = api.statements.clone().try_acquire_owned().map_err(|_| {
        let why = format!("this node is already making {MOST_STATEMENTS} statements: try later");
        unavailable("TOO_MANY_STATEMENTS", why)
    })?;
    let (api, (sender, parts)) = (api.clone(), mpsc::channel(64));
    let make = async move {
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
            () = api.node.stopping.cancelled() => Err(shutting_down()),
        };
        drop(turn);
        let last = summary.map(|it| GetAccountStatementResponse {
            summary: Some(it),
            ..GetAccountStatementResponse::default()
        });
        let _ = sender
            .send_timeout(last.map_err(Status::from), STALLED)
            .await;
    };
    spawn("account statement", Task::job(make));
    Ok(ReceiverStream::new(parts))
}

/// A statement that is being made.
struct Making<'a> {
    viewer: Viewer<'a>,
    past: Box<dyn History>,
    meter: Meter,
    /// Why an earlier question was dropped. No movements are listed after that, because they could not
    /// be told from the payments or from the blocks before the period.
    over_budget: Option<OverBudget>,
    sender: &'a Sender,
    progress: &'a watch::Sender<String>,
    opening: Bound,
    closing: Bound,
    /// The assets of the address book. Only these are compared with the chain.
    tokens: Vec<Token>,
    tally: Tally,
    /// An approved transaction may have moved tokens that its lines do not show.
    lacks_logs: bool,
    /// The payment that an outflow may belong to, by the outflow's hash, token and payee.
    doubted: BTreeMap<[String; 3], String>,
    /// The assets with an outflow that no payment can explain.
    lost: BTreeSet<Token>,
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
    let viewer = Viewer::new(&api.services.assessor)?;
    let books = api.node.chain.books().map_err(failure)?;
    let mut failures = 0;
    let mut past = loop {
        match books.history().await {
            Ok(past) => break past,
            Err(error) => period::pause(error, &mut failures).await?,
        }
    };
    let began_ms = UNIX_EPOCH.elapsed().map_or(0, |it| it.as_millis() as u64);
    let until_ms = Some(period.until_ms).filter(|it| *it > 0);
    let until_ms = until_ms.unwrap_or(u64::MAX);
    let meter = Meter::default();
    let Period {
        opening,
        closing,
        is_open_ended,
        over_budget,
    } = Period::find(&mut *past, &meter, period.from_ms, until_ms).await?;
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
    if is_open_ended {
        let last = closing.block;
        summary.notes.push(format!(
            "The statement ends at block {last}, the last final block. Later blocks may still \
             fall into the period."
        ));
    }
    if over_budget.is_some() {
        let note = "The blocks of the period are not known, so the statement names block 0 for both \
                    ends, and selects the payments by their times.";
        summary.notes.push(note.into());
    }
    let own = viewer.rules.history();
    let tally = Tally::new(own.flat_map(|it| viewer.book.format.address(&it.chain().account)));
    let mut making = Making {
        viewer,
        past,
        meter,
        over_budget,
        sender,
        progress,
        opening,
        closing,
        tokens: tokens.clone(),
        tally,
        lacks_logs: false,
        doubted: BTreeMap::new(),
        lost: BTreeSet::new(),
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
        making.tally.of(token).opening = opening;
        making.send(line).await?;
    }
    making.list_payments().await?;
    making.list_movements().await?;
    summary.notes.extend(making.past.search_note());
    let paid = making.tally.sums.keys().filter(|it| !tokens.contains(it));
    for token in [tokens.clone(), paid.cloned().collect()].concat() {
        summary.assets.push(making.close(&token).await?);
    }
    let requests = making.meter.sent();
    let over_budget = making.over_budget.is_some();
    // Manual: The node has made an account statement with so many requests to its endpoints. With
    // `over_budget`, a budget of requests has left the statement incomplete.
    tracing::info!(requests, over_budget, "statement.made");
    Ok(summary)
}

impl Making<'_> {
    /// Treats a fact that the budget has no room for as missing.
    fn within_budget<T>(&mut self, answer: Result<Kept<T>, OverBudget>) -> Kept<T> {
        answer.unwrap_or_else(|over| {
            let why = format!("the node has not read it, because {over}");
            self.over_budget = Some(over);
            Err(why)
        })
    }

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
            _ if !at.is_found => Err("The blocks of the period are not known.".to_owned()),
            // A chain may have to read up to this block before it can list what follows.
            missing => match patiently!(self.meter.run_patiently(self.past.balance(token, block))) {
                Ok(found) => missing.map_or(found, Err).map_err(|why| {
                    format!(
                        "No endpoint shows it ({why}). Add an endpoint with the full history to \
                         the node."
                    )
                }),
                Err(over) => {
                    let why = format!("The node has not read it, because {over}.");
                    self.over_budget = Some(over);
                    Err(why)
                }
            },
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
                "Deposits, outflows and fees before block {from} are not listed, because no \
                 endpoint has the earlier blocks ({why})."
            ))
            .await?;
        }
        let mut dated = (0, 0);
        while from <= end || !self.closing.is_found {
            self.progress.send_replace(format!(
                "reading block {from} of {end} ({} requests so far)",
                self.meter.sent()
            ));
            let stretch = match self.over_budget.clone() {
                Some(over) => Err(over),
                None => patiently!(
                    self.meter
                        .run_patiently(self.past.movements(&self.tokens, from..=end))
                ),
            };
            let stretch = match stretch {
                Ok(stretch) => stretch,
                Err(over) => return self.leave_unlisted(from, over).await,
            };
            for it in stretch.movements {
                let hash = self.viewer.node.chain.hash_text(&it.transaction);
                let Some(entry) = self.tally.count(&hash, &it) else {
                    continue;
                };
                if dated.0 != it.block {
                    let time_ms = patiently!(self.meter.run_patiently(self.past.time_ms(it.block)));
                    if let Err(over) = &time_ms
                        && self.over_budget.replace(over.clone()).is_none()
                    {
                        let block = it.block;
                        let why =
                            format!("Lines from block {block} on have no date, because {over}.");
                        self.send_missing(why).await?;
                    }
                    dated = (it.block, time_ms.ok().and_then(Result::ok).unwrap_or(0));
                }
                let mut line = self.movement(&it, hash, entry);
                line.time_ms = dated.1;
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

    /// Says that the movements from this block on are left out for the sake of the budget.
    async fn leave_unlisted(&mut self, from: u64, over: OverBudget) -> Result<(), ApiError> {
        let blocks = match self.closing.is_found {
            true => format!("the blocks {from} to {}", self.closing.block),
            false => "the period".to_owned(),
        };
        let description =
            format!("The deposits, outflows and fees in {blocks} are not listed, because {over}.");
        self.has_gaps = true;
        self.over_budget = Some(over);
        self.send_missing(description).await
    }

    /// The line of a movement that is not a payment.
    fn movement(&mut self, it: &Movement, hash: String, (kind, units): Entry) -> AccountLine {
        let other = it.counterparty.iter();
        let mut line = AccountLine {
            counterparty_name: other.clone().map(|it| name_of(&self.viewer, it)).collect(),
            counterparty: other.map(ToString::to_string).collect(),
            block_number: it.block,
            transaction_hash: hash,
            ..self.line(kind, &it.token, Some(units).filter(|it| it.1 < u128::MAX))
        };
        let key = [&line.transaction_hash, &line.token, &line.counterparty].map(String::clone);
        let unless = "NOT APPROVED, unless it belongs to";
        line.description = match self.doubted.get(&key) {
            _ if kind != "outflow" => String::new(),
            Some(id) => format!("{unless} the payment {id}, which an unknown contract delivered"),
            None if self.lacks_logs && it.token.is_some() => {
                format!("{unless} a payment that a pending or missing line names")
            }
            None => {
                self.lost.insert(it.token.clone());
                "NOT APPROVED: this money has left outside any approved transaction".into()
            }
        };
        line
    }

    /// Compares an asset's lines with its closing balance.
    async fn close(&mut self, token: &Token) -> Result<AssetSummary, ApiError> {
        let (closing, last) = self.balance(token, "closing", self.closing.clone()).await?;
        let mut sums = *self.tally.of(token);
        let mut rest = sums.rest(closing, sums.outflows);
        // Deposits that follow only from the balances can hide a smaller outflow.
        let is_calculated = !self.past.lists_deposits() && matches!(rest, Some((false, 1..)));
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
                    (sums.deposits, rest) = (sums.deposits + units, Some((false, 0)));
                    let words = "the deposits without a line of their own, calculated from the \
                                 balances and less anything that has left without a line";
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
        let is_unread = self.has_gaps || !self.tokens.contains(token);
        let is_unsure = !self.past.lists_deposits() && rest.is_none_or(|it| it.1 > 0);
        let pays_fees = token.is_none() && self.past.fee_note().is_none();
        let partial = [
            ("deposits", is_unread || is_unsure),
            ("fees", pays_fees && (is_unread || rest.is_none())),
            (
                "outflows",
                is_unread
                    || is_calculated
                    || rest.is_none_or(|it| it.0)
                    || self.past.search_note().is_some(),
            ),
        ];
        let write = |units| self.line("", token, units).amount;
        let plain = |it: Option<u128>| write(it.filter(|it| *it < u128::MAX).map(|it| (false, it)));
        let summary = AssetSummary {
            asset: last.asset.clone(),
            token: last.token.clone(),
            opening: plain(sums.opening),
            deposits: plain(Some(sums.deposits)),
            payments: plain(Some(sums.payments)),
            fees: plain(Some(sums.fees)),
            unexplained: write(sums.rest(closing, 0)),
            outflows: plain(Some(sums.outflows)),
            partial_sums: partial
                .iter()
                .filter(|it| it.1)
                .map(|it| it.0.into())
                .collect(),
            closing: plain(closing),
            incomplete: match sums.outflows {
                0 => incomplete,
                _ => rest.is_none() || !self.lost.contains(token),
            },
            reconciled: rest.is_some_and(|it| it.1 == 0) && !self.has_gaps && sums.outflows == 0,
        };
        self.send(last).await?;
        Ok(summary)
    }
}
