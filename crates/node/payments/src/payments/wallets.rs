//! Warns if the name that comes with a payment is known with another address.
//!
//! The trustee's own address book decides first. For a name that it lacks, the node looks at the last
//! run that has paid the name. The requester does not choose that run. A new name is a doubt if its
//! address is known as somebody else's, as when a cell was copied down one row too far.
//!
//! The customers of an exchange share one address, and a number in the chain memo tells them apart.
//! A *wallet* is therefore an address together with such a number, which is called its *tag*.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use quorate_invoice::named::{self, NamedMemo};
use quorate_invoice::{Finding, listed, quoted};
use quorate_node_common::shared::human::mentioned_time;
use quorate_node_driver::record::replica::search::{RunRow, last_paid_ms, scan_open, scan_paid};
use quorate_protocol::compose;
use quorate_protocol::wire::{Payment, RunId, Warning};
use tokio::time::timeout;

use super::assess::{Purpose, Row};
use super::book::Book;
use super::facts::Viewer;

/// How many of the latest paid payments are searched for a name.
const SEARCHED: u32 = 50_000;

/// How long a list waits for the search of a long history.
const LIST_PATIENCE: Duration = Duration::from_millis(20);

/// What one run has paid under a name.
struct PaidRun {
    expires_ms: u64,
    time_ms: u64,
    wallets: BTreeSet<String>,
}

/// The runs that have last paid a name, newest first. Two are kept, because the first may be the run
/// that is being paid now.
#[derive(Default)]
struct LastRuns {
    runs: Vec<PaidRun>,
    /// Whether an older payment went to an address that the last run lacks.
    has_had_others: bool,
}

impl LastRuns {
    fn add(&mut self, row: &RunRow<'_>, wallet: &str) {
        let is_new = self.runs.iter().all(|run| run.expires_ms != row.expires_ms);
        if is_new && self.runs.len() < 2 {
            self.runs.push(PaidRun {
                expires_ms: row.expires_ms,
                time_ms: row.time_ms,
                wallets: BTreeSet::new(),
            });
        }
        let mut runs = self.runs.iter_mut();
        if let Some(run) = runs.find(|run| run.expires_ms == row.expires_ms) {
            run.wallets.insert(wallet.to_owned());
        }
        let last = self.runs.first();
        self.has_had_others |= last.is_some_and(|run| !run.wallets.contains(wallet));
    }

    fn before(&self, own: Option<&RunId>) -> Option<&PaidRun> {
        let mut runs = self.runs.iter();
        runs.find(|run| own.is_none_or(|own| own.expires_ms != run.expires_ms))
    }
}

/// The names of paid payments, by [`named::likeness`].
#[derive(Default)]
struct Paid {
    stated: HashMap<String, LastRuns>,
    /// A payroll of release 0.3.0 has the name alone as its memo. Nothing has checked such a memo, so it
    /// counts only until a payment states the name, and only if it has always had the same addresses.
    plain: HashMap<String, LastRuns>,
    /// The name that was last stated for each wallet.
    owners: HashMap<String, String>,
}

/// Whether a chain memo is a tag. Any other text may well change with each payment.
pub(super) fn is_tag(chain_memo: &str) -> bool {
    !chain_memo.is_empty() && chain_memo.bytes().all(|byte| byte.is_ascii_digit())
}

/// A wallet, as it is compared and as messages name it.
fn wallet(address: &str, chain_memo: &str) -> String {
    match is_tag(chain_memo) {
        true => format!("{address} with the chain memo {chain_memo}"),
        false => address.to_owned(),
    }
}

fn wallet_of(payment: &Payment) -> String {
    wallet(&payment.payee, &payment.chain_memo)
}

/// The wallet of an indexed row that makes one payment.
fn only_wallet(row: &RunRow<'_>) -> Option<String> {
    let mut movements = row.movements.lines();
    let (Some(only), None) = (movements.next(), movements.next()) else {
        return None;
    };
    let (address, _) = only.split_once('\t')?;
    Some(wallet(
        address,
        row.words.lines().nth(2).unwrap_or_default(),
    ))
}

fn folded_memo<'a>(row: &RunRow<'a>) -> &'a str {
    row.words.lines().nth(1).unwrap_or_default()
}

impl Paid {
    fn add(&mut self, row: &RunRow<'_>) {
        let memo = folded_memo(row);
        let (names, name) = match NamedMemo::read_folded(memo) {
            Some(memo) => (&mut self.stated, memo.name),
            None => (&mut self.plain, memo),
        };
        // Most plain memos have a number, and skipping them saves most of the time.
        let may_be_name = name.len() < memo.len() || !memo.contains(|it: char| it.is_ascii_digit());
        if !name.is_empty()
            && may_be_name
            && let Some(wallet) = only_wallet(row)
        {
            names
                .entry(named::likeness(name))
                .or_default()
                .add(row, &wallet);
            if name.len() < memo.len() {
                self.owners.entry(wallet).or_insert_with(|| name.to_owned());
            }
        }
    }

    fn knows(&self, name: &str) -> bool {
        let key = named::likeness(name);
        self.stated.contains_key(&key) || self.plain.contains_key(&key)
    }

    /// The doubt about a name whose address the book confirms. The book has no tags.
    fn doubt_about_tag(&self, row: &Row, name: &str) -> Option<Warning> {
        let last = self.stated.get(&named::likeness(name))?;
        let last = last.before(row.run.as_ref())?;
        let address = &row.payment.payee;
        let mut wallets = last.wallets.iter();
        if !wallets.any(|wallet| wallet.split(' ').next() == Some(address)) {
            return None;
        }
        self.doubt(row, name)
    }

    fn doubt(&self, row: &Row, name: &str) -> Option<Warning> {
        let key = named::likeness(name);
        let own = row.run.as_ref();
        let payee = &wallet_of(&row.payment);
        let stated = self.stated.get(&key).and_then(|last| last.before(own));
        let plain = self.plain.get(&key).filter(|_| stated.is_none());
        let last = stated.or_else(|| plain?.before(own))?;
        if last.wallets.contains(payee) {
            let message = format!(
                "earlier payments with the note {} went to different addresses, and this one goes \
                 to {payee}. {ADVICE}",
                quoted(name)
            );
            let is_disputed = plain.is_some_and(|plain| plain.has_had_others);
            return is_disputed.then(|| Finding::OtherAddress.warning(message));
        }
        Some(Finding::OtherAddress.warning(compose!(
            format!("{} was last paid on ", quoted(name)),
            mentioned_time(last.time_ms),
            format!(
                " at {}, but this payment goes to {payee}. {ADVICE}",
                listed(&last.wallets, 3)
            )
        )))
    }
}

/// What the index had when it was last searched.
#[derive(Default)]
struct Searched {
    last_paid_ms: u64,
    paid: Arc<Paid>,
}

/// Keeps that result, because open pages repeat their checks.
#[derive(Default)]
pub(crate) struct PaidNames(Arc<tokio::sync::Mutex<Searched>>);

/// Notes the name that a memo states for a plain payment. A text that could pass for an address is none.
pub(super) fn add_stated_name(book: &Book, payment: &mut Payment, memo: &str) {
    let name = NamedMemo::read(memo).name;
    let has_address = name.split_whitespace().any(|it| book.format.is_address(it));
    if !payment.payee.is_empty() && !has_address {
        name.clone_into(&mut payment.stated_name);
    }
}

/// Returns `None` while the index is incomplete, because a name that it lacks would pass unchecked.
async fn paid_names(viewer: &Viewer<'_>, purpose: Purpose) -> Option<Arc<Paid>> {
    let node = viewer.node;
    if !node.is_indexed_for(purpose).await.ok()? {
        return None;
    }
    let searched = node.paid_names.0.clone();
    let file = node.kept.copy();
    let reading = async move {
        let mut searched = searched.lock_owned().await;
        let read = file.read(move |connection| {
            let last_paid_ms = last_paid_ms(connection)?;
            if searched.last_paid_ms != last_paid_ms {
                let mut paid = Paid::default();
                scan_paid(connection, SEARCHED, |row| paid.add(&row))?;
                *searched = Searched {
                    last_paid_ms,
                    paid: Arc::new(paid),
                };
            }
            Ok(searched.paid.clone())
        });
        read.await.ok()
    };
    if node.must_not_wait(purpose) {
        // The search goes on on its own thread, and the list's next refresh has its result.
        return timeout(LIST_PATIENCE, reading).await.ok()?;
    }
    reading.await
}

/// The names that open payments state for each of these wallets.
async fn open_names(
    viewer: &Viewer<'_>,
    wallets: BTreeSet<String>,
) -> Option<HashMap<String, BTreeSet<String>>> {
    let now_ms = viewer.node.look(|engine| engine.state().time_ms());
    let now_ms = now_ms.await.ok()?;
    let file = viewer.node.kept.copy();
    let read = file.read(move |connection| {
        let mut names = HashMap::<_, BTreeSet<_>>::new();
        scan_open(connection, now_ms, |row| {
            if let Some(wallet) = only_wallet(&row)
                && wallets.contains(&wallet)
                && let Some(memo) = NamedMemo::read_folded(folded_memo(&row))
            {
                let known = names.entry(wallet).or_default();
                known.insert(memo.name.to_owned());
            }
        })?;
        Ok(names)
    });
    read.await.ok()
}

const UNCHECKED: &str = "the payee's name could not be compared with earlier payments yet, so check \
                         the address yourself";

const ADVICE: &str = "Confirm the address with the payee in another way, such as a call. It is right \
                      only if the payee has a new or a second wallet, or a namesake";

/// The addresses of each name in the book, by [`named::likeness`].
fn listed_addresses(book: &Book) -> HashMap<String, BTreeSet<&str>> {
    let mut all = HashMap::<_, BTreeSet<_>>::new();
    for (entry, address) in book.current_names() {
        for name in [entry, named::without_remark(entry)] {
            let addresses = all.entry(named::likeness(name)).or_default();
            addresses.insert(address.as_str());
        }
    }
    all
}

fn against_book(payment: &Payment, name: &str, addresses: &BTreeSet<&str>) -> Option<Warning> {
    if addresses.contains(&*payment.payee) {
        return None;
    }
    let owner = match &*payment.payee_name {
        "" => String::new(),
        other => format!(", which belongs to {}", quoted(other)),
    };
    Some(Finding::OtherAddress.warning(format!(
        "your address book has {} for {}, but this payment goes to {}{owner}. {ADVICE}",
        listed(addresses, 3),
        quoted(name),
        payment.payee
    )))
}

/// Whether one name is a longer form of the other, as "Acme Ltd" is of "acme".
fn may_be_same(one: &str, other: &str) -> bool {
    let keys = [one, other].map(|name| named::likeness(named::without_remark(name)));
    let [one, other] = keys
        .each_ref()
        .map(|key| BTreeSet::from_iter(key.split(' ')));
    one.is_subset(&other) || other.is_subset(&one)
}

/// The doubt about a new name, if one of the other names that its address has is somebody else's.
fn against_owners<'a>(
    payment: &Payment,
    name: &str,
    mut owners: impl Iterator<Item = &'a str>,
) -> Option<Warning> {
    let owner = owners.find(|owner| !owner.is_empty() && !may_be_same(owner, name))?;
    Some(Finding::OtherAddress.warning(format!(
        "this payment for {} goes to {}, which is also the address of {}. Check that the address was \
         not copied from another row",
        quoted(name),
        wallet_of(payment),
        quoted(owner)
    )))
}

/// Checks the name of each request, and the name that the caller's own file has for it.
pub(super) async fn add_doubts(viewer: &Viewer<'_>, rows: &mut [&mut Row], purpose: Purpose) {
    let mut names = Vec::new();
    for (at, row) in rows.iter_mut().enumerate() {
        if row.payment.request.is_none() || row.is_new() {
            add_stated_name(&viewer.book, &mut row.payment, &row.memo);
        }
        let both = BTreeSet::from([&*row.payment.stated_name, NamedMemo::read(&row.memo).name]);
        let is_checked =
            |name: &&str| !row.payment.payee.is_empty() && !named::likeness(name).is_empty();
        names.extend(
            both.into_iter()
                .filter(is_checked)
                .map(|it| (at, it.to_owned())),
        );
    }
    if names.is_empty() {
        return;
    }
    let book = listed_addresses(&viewer.book);
    let mut in_list = HashMap::<String, BTreeSet<String>>::new();
    for (at, name) in &names {
        let others = in_list.entry(wallet_of(&rows[*at].payment)).or_default();
        others.insert(name.clone());
    }
    let mut new_names = Vec::new();
    let mut history = None;
    for (at, name) in &names {
        let row = &mut rows[*at];
        let has_tag = is_tag(&row.payment.chain_memo);
        let in_book = book.get(&named::likeness(name));
        if let Some(addresses) = in_book {
            let doubt = against_book(&row.payment, name, addresses);
            row.add(doubt);
            if !has_tag {
                continue;
            }
        }
        if history.is_none() {
            history = Some(paid_names(viewer, purpose).await);
        }
        match history.iter().flatten().next() {
            Some(paid) if in_book.is_some() => {
                let doubt = paid.doubt_about_tag(row, name);
                row.add(doubt);
            }
            Some(paid) if paid.knows(name) => {
                let doubt = paid.doubt(row, name);
                row.add(doubt);
            }
            Some(paid) => {
                let payment = &row.payment;
                let wallet = wallet_of(payment);
                // The book's name for the address of an exchange says nothing about a customer.
                let book_name = (!has_tag).then_some(&payment.payee_name);
                let known = [book_name, paid.owners.get(&wallet)];
                let known = known.into_iter().flatten().map(String::as_str);
                let listed = in_list.get(&wallet).into_iter().flatten();
                let doubt = against_owners(payment, name, known.chain(listed.map(String::as_str)));
                row.add(doubt);
                new_names.push((*at, name.as_str()));
            }
            None => row.leave_unchecked(purpose, UNCHECKED),
        }
    }
    if purpose != Purpose::List {
        compare_with_open(viewer, rows, new_names, purpose).await;
    }
}

/// Compares the new names of requests with the other open payments, because a run is approved in
/// parts. A row that is not requested yet is left out, because it may replace one of those payments.
async fn compare_with_open(
    viewer: &Viewer<'_>,
    rows: &mut [&mut Row],
    mut new_names: Vec<(usize, &str)>,
    purpose: Purpose,
) {
    new_names.retain(|(at, _)| rows[*at].run.is_some());
    if new_names.is_empty() {
        return;
    }
    let wallets = new_names
        .iter()
        .map(|(at, _)| wallet_of(&rows[*at].payment));
    let open = open_names(viewer, wallets.collect()).await;
    for (at, name) in new_names {
        let row = &mut rows[at];
        let Some(open) = &open else {
            row.leave_unchecked(purpose, UNCHECKED);
            continue;
        };
        let owners = open.get(&wallet_of(&row.payment)).into_iter().flatten();
        let doubt = against_owners(&row.payment, name, owners.map(String::as_str));
        row.add(doubt);
    }
}
