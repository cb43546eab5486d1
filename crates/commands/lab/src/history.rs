//! Plays the past months of the sample company, before `quorate dev --company` starts its cluster.
//!
//! For each day with payments, the nodes run inside this process on an earlier clock. Only a program
//! that links the node can shift that clock, so no trustee can date its own log back in this way.

use futures_util::future::try_join_all;
use quorate_node::Faults;
use quorate_wire::v1::{CreateRunRequest, Payment, RequestAct, RequestItem, RunId, RunLabel};
use time::{Date, OffsetDateTime};

use crate::failure::{Failure, Outcome};
use crate::local::company::{STAFF, SUPPLIERS, Supplier, wallet};
use crate::local::{Cluster, Mode, Plan};
use crate::output::clock_ms;
use crate::requests::{Requester, order};

const PAST_MONTHS: u32 = 3;

/// This is more than five days before the next month, in which an equal salary would otherwise look
/// like a duplicate.
const PAY_DAY: u8 = 23;

const HOUR_MS: u64 = 3_600_000;

/// Today's requests stay open for a month, so that they are still there when a newcomer returns.
const OPEN_MS: u64 = 30 * 24 * HOUR_MS;

const MONTH_NAMES: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

/// A month of the history.
#[derive(Clone, Copy)]
struct Month {
    /// It is 0 for the current month.
    ago: u32,
    year: u32,
    /// From 1 for January.
    number: u32,
}

impl Month {
    fn before(now_ms: u64, ago: u32) -> Option<Self> {
        let now = OffsetDateTime::from_unix_timestamp(i64::try_from(now_ms / 1_000).ok()?).ok()?;
        let year = u32::try_from(now.year()).ok()?;
        let months = year * 12 + u32::from(u8::from(now.month())) - 1 - ago;
        Some(Self {
            ago,
            year: months / 12,
            number: months % 12 + 1,
        })
    }

    fn name(self) -> &'static str {
        MONTH_NAMES[self.number as usize - 1]
    }

    fn pay_day_ms(self) -> Option<u64> {
        let month = time::Month::try_from(u8::try_from(self.number).ok()?).ok()?;
        let date = Date::from_calendar_date(i32::try_from(self.year).ok()?, month, PAY_DAY).ok()?;
        let day = u64::try_from(date.midnight().assume_utc().unix_timestamp()).ok()? * 1_000;
        Some(day + 9 * HOUR_MS + u64::from(self.number) * 7 * 60_000)
    }
}

/// The rows of a run, with the name that it is given.
struct Run {
    label: RunLabel,
    items: Vec<RequestItem>,
}

fn salaries(month: Month, repeats: Option<RunId>) -> Run {
    let name = format!("Salaries {} {}", month.name(), month.year);
    let id_prefix = name.to_lowercase().replace(' ', "-");
    let mut items = Vec::new();
    for (at, employee) in (0..).zip(&STAFF) {
        if !(employee.left..=employee.joined).contains(&month.ago) {
            continue;
        }
        // Each month, somebody else has worked overtime.
        let overtime = if at == month.ago + 1 { 38_450 } else { 0 };
        let cents = employee.cents + overtime;
        let amount = format!("{}.{:02}", cents / 100, cents % 100);
        let address = wallet(employee.name);
        // These are the id and the memo that docs/pay specifies for a row of a file.
        let digits = address.get(2..14).unwrap_or_default().to_lowercase();
        items.push(RequestItem {
            tx_id: format!("{id_prefix}-{digits}-usdc"),
            what: order(&address, &amount, "USDC"),
            memo: format!("[Payee] {} | Salary {}", employee.name, month.name()),
        });
    }
    let label = RunLabel {
        name,
        id_prefix,
        repeats,
        ..RunLabel::default()
    };
    Run { label, items }
}

fn invoice(supplier: &Supplier, number: u32, amount: &str, memo: String) -> RequestItem {
    RequestItem {
        tx_id: format!("{}-{number}", supplier.series),
        what: order(supplier.name, amount, supplier.asset),
        memo,
    }
}

fn monthly_invoices(month: Month) -> Run {
    let items = (0..).zip(&SUPPLIERS).map(|(at, supplier)| {
        let number = 1_080 + 731 * at - 13 * month.ago;
        let memo = format!("{}, {}", supplier.service, month.name());
        invoice(supplier, number, supplier.amounts[month.ago as usize], memo)
    });
    let label = RunLabel {
        name: format!("Suppliers {} {}", month.name(), month.year),
        ..RunLabel::default()
    };
    Run {
        label,
        items: items.collect(),
    }
}

async fn approve(by: &Requester, items: &[RequestItem]) -> Outcome {
    let approvals = items
        .iter()
        .map(|item| by.answer(&item.tx_id, RequestAct::Approve, ""));
    try_join_all(approvals).await.map(drop)
}

/// Requests a run, and approves it as its requester.
async fn request(by: &Requester, run: &Run) -> Outcome<Option<RunId>> {
    let rows = run.items.len() as u32;
    let label = RunLabel {
        tx_ids: run.items.iter().map(|item| item.tx_id.clone()).collect(),
        new_rows: rows,
        file_rows: rows,
        ..run.label.clone()
    };
    let request = CreateRunRequest {
        items: run.items.clone(),
        lifetime_ms: OPEN_MS,
        label: Some(label),
        ..CreateRunRequest::default()
    };
    let created = by.create_run(request).await?;
    approve(by, &run.items).await?;
    Ok(created.run)
}

/// Requests one payment, and approves it as its requester.
async fn request_one(by: &Requester, item: RequestItem, lifetime_ms: u64) -> Outcome {
    let tx_id = item.tx_id.clone();
    let request = CreateRunRequest {
        items: vec![item],
        lifetime_ms,
        ..CreateRunRequest::default()
    };
    by.create_run(request).await?;
    by.answer(&tx_id, RequestAct::Approve, "").await
}

/// Pays a month's salaries and invoices. In the current month, the salaries wait for Anna. Returns the
/// run of the salaries.
async fn play(cluster: &Cluster, month: Month, repeats: Option<RunId>) -> Outcome<Option<RunId>> {
    let trustees = Requester::all(cluster)?;
    let [anna, ben, clara] = &trustees[..] else {
        return Err(Failure::failed("the sample company needs three trustees"));
    };
    let [acme, harbour, _, okafor] = &SUPPLIERS;
    let invoices = monthly_invoices(month);
    let salaries = salaries(month, repeats);
    let (_, run) = tokio::try_join!(request(anna, &invoices), request(ben, &salaries))?;
    approve(clara, &invoices.items).await?;
    let mut paid = invoices.items;
    if month.ago > 0 {
        approve(anna, &salaries.items).await?;
        paid.extend(salaries.items);
    }
    if month.ago == 1 {
        // Nobody else approves it, and it expires yesterday, so the first page still names it.
        let yesterday_ms = clock_ms() - 24 * HOUR_MS;
        let lifetime_ms = yesterday_ms.saturating_sub(month.pay_day_ms().unwrap_or_default());
        let forgotten = invoice(okafor, 3_266, "640", "Customs charges".to_owned());
        request_one(anna, forgotten, lifetime_ms).await?;
    }
    if month.ago == 0 {
        let disputed = invoice(harbour, 1_815, "7800", "Trade mark filing".to_owned());
        let tx_id = disputed.tx_id.clone();
        request_one(anna, disputed, OPEN_MS).await?;
        let reason = "The quote was 4,800, so please ask for a new invoice";
        clara.answer(&tx_id, RequestAct::Decline, reason).await?;
        let open = invoice(acme, 1_084, "2388", "Backup storage, one year".to_owned());
        request_one(clara, open, OPEN_MS).await?;
    }
    let is_paid = |payment: &Payment| payment.status == "CONFIRMED";
    for trustee in &trustees {
        for item in &paid {
            trustee.until(&item.tx_id, "a payment", is_paid).await?;
        }
    }
    Ok(run)
}

/// Creates the company's cluster, and leaves it stopped with its history in its stores.
///
/// # Errors
/// When a node does not start, refuses a request or does not answer.
pub(crate) async fn make(plan: &Plan) -> Outcome {
    // Nobody may reach these nodes at the usual ports while their clocks are in the past.
    let plan = Plan {
        base_port: 0,
        ..plan.clone()
    };
    let now_ms = clock_ms();
    let no_date = || Failure::failed("this machine's clock shows no valid date");
    let mut salaries = None;
    for ago in (0..=PAST_MONTHS).rev() {
        let month = Month::before(now_ms, ago).ok_or_else(no_date)?;
        let then_ms = match ago {
            0 => now_ms,
            _ => month.pay_day_ms().ok_or_else(no_date)?,
        };
        let faults = Faults {
            clock_ahead_ms: then_ms.cast_signed() - now_ms.cast_signed(),
            ..Faults::default()
        };
        let cluster = Cluster::start_with(&plan, Mode::Inside, |_| faults.clone()).await?;
        let played = play(&cluster, month, salaries).await;
        cluster.stop().await;
        salaries = played?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_reaches_into_the_previous_year() {
        // This is 2027-02-01.
        let now_ms = 1_801_440_000_000;
        let month = Month::before(now_ms, 3).unwrap();
        assert_eq!((month.name(), month.year), ("November", 2026));
        let seconds = i64::try_from(month.pay_day_ms().unwrap() / 1_000).unwrap();
        let pay_day = OffsetDateTime::from_unix_timestamp(seconds).unwrap().date();
        assert_eq!(
            (pay_day.month(), pay_day.day()),
            (time::Month::November, 23)
        );
    }
}
