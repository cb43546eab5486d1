//! Refuses a new payee that could be taken for another one, or that could falsify its announcement.

use std::sync::Arc;

use quorate_engine::signals::{Habits, Known};
use quorate_invoice::Finding;
use quorate_invoice::named::{self, skeleton};
use quorate_node_common::shared::status::ApiError;
use quorate_node_driver::record::journal::{Proposal, Seen};
use quorate_protocol::payment::{Address, PaymentFormat, Transfer};
use quorate_protocol::wire::{Payee, PayeeProposal, PayeeReview, PayeeVerdict};
use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;

use crate::payments::book::{Book, with_plain_spaces};
use crate::people::not_possible;
use crate::policy::file::Adding;

/// People cannot propose an address that was stopped this often, so that every stop can be shown.
const MOST_STOPS: usize = 5;

fn check_name(name: &str, format: &dyn PaymentFormat) -> Result<(), &'static str> {
    // These ranges have invisible characters, or whole alphabets that imitate Latin letters.
    let is_deceptive = |c: char| {
        matches!(u32::from(c), 0x250..=0x36f | 0x115f | 0x1160 | 0x13a0..=0x16ff | 0x17b4 | 0x17b5
            | 0x180b..=0x180f | 0x1d00..=0x1dff | 0x2c80..=0x2d7f | 0xa4d0..=0xabbf
            | 0xfe00..=0xfe2f | 0x10000..=0x1ffff | 0xe0000..)
    };
    let is_text =
        |c: char| matches!(c, ' '..='~' | '’') || c.is_alphanumeric() || is_combining_mark(c);
    let is_foreign = |c: char| matches!(c, '\u{370}'..='\u{10ff}');
    let is_mixed =
        |it: &str| it.contains(is_foreign) && it.contains(|c: char| c.is_ascii_alphabetic());
    let is_address = |it: &str| format.is_address(it) || it.is_ascii() && it.len() > 31;
    let words = || name.split(|c: char| !c.is_alphanumeric());
    if name.chars().count() > 60 || skeleton(name).is_empty() {
        Err("the name must have 1 to 60 characters, with at least one letter or digit")
    } else if name.contains(|c| !is_text(c) || is_deceptive(c)) || words().any(is_mixed) {
        Err(
            "the name has an invisible or unusual character, or mixes alphabets in one word. Type it instead of pasting it",
        )
    } else if name.contains(':') || words().any(is_address) {
        Err("the name cannot contain a colon, or anything that looks like an address")
    } else {
        Ok(())
    }
}

/// Why a name and an address cannot become a payee.
pub(super) struct Objection {
    verdict: PayeeVerdict,
    reason: &'static str,
    why: String,
}

impl Objection {
    fn invalid(reason: &'static str, why: impl ToString) -> Self {
        Self {
            verdict: PayeeVerdict::Refused,
            reason,
            why: why.to_string(),
        }
    }

    fn exists(verdict: PayeeVerdict, why: String) -> Self {
        Self {
            verdict,
            reason: "PAYEE_EXISTS",
            why,
        }
    }

    fn for_operator(verdict: PayeeVerdict, what: &str) -> Self {
        let why = format!("{what}. Only your operator can change a payee or bring one back");
        Self::exists(verdict, why)
    }
}

impl From<Objection> for ApiError {
    fn from(objection: Objection) -> Self {
        not_possible(objection.reason, objection.why)
    }
}

/// Where a name is in use.
enum Source {
    /// The address book's file or the policy, now or earlier.
    Operator,
    /// The pending or added proposal with this id.
    Proposal(String),
    /// This place in the list that is being checked.
    List(usize),
}

/// A name that is or was in use.
struct Taken {
    name: String,
    lower_case: String,
    skeleton: String,
    /// It is the same for "Hana Sato" and "SATO, Hana".
    key: String,
    /// The name of a list or an asset has no address.
    address: Option<Address>,
    source: Source,
}

impl Taken {
    fn new(name: &str, address: Option<Address>, source: Source) -> Self {
        let name = name.trim().to_owned();
        Self {
            lower_case: name.to_lowercase(),
            skeleton: skeleton(&name),
            key: named::key(&name),
            name,
            address,
            source,
        }
    }

    fn looks_like(&self, other: &Self) -> bool {
        self.skeleton == other.skeleton
            || self.lower_case == other.lower_case
            || self.key == other.key
    }

    fn resembles(&self, known: &Self) -> bool {
        let (own, other) = (&self.skeleton, &known.skeleton);
        own != other
            && own.len().min(other.len()) > 3
            && (own.contains(other) || other.starts_with(own))
    }

    fn is_in_list(&self) -> bool {
        matches!(self.source, Source::List(_))
    }
}

/// Everything that new payees are compared with. It is prepared once for a whole list.
pub(super) struct Checker {
    book: Arc<Book>,
    adding: Arc<Adding>,
    /// All proposals in the journal.
    pub(super) proposals: Vec<Proposal>,
    /// The names of the list come last, so that an objection names an existing payee if it can.
    taken: Vec<Taken>,
    addresses: Known,
}

impl Checker {
    pub(super) fn new(
        book: Arc<Book>,
        seen: Seen,
        adding: Arc<Adding>,
        proposals: Vec<Proposal>,
    ) -> Self {
        let mut taken = Vec::new();
        for (name, address) in seen {
            taken.push(Taken::new(&name, Some(address), Source::Operator));
        }
        for proposal in proposals
            .iter()
            .filter(|proposal| proposal.is_pending() || proposal.was_added)
        {
            let PayeeProposal {
                id, name, address, ..
            } = &proposal.view;
            taken.push(Taken::new(
                name,
                Some(Address::canonical(address)),
                Source::Proposal(id.clone()),
            ));
        }
        let symbols = book.assets().map(|asset| asset.symbol);
        for name in adding.names.iter().cloned().chain(symbols) {
            taken.push(Taken::new(&name, None, Source::Operator));
        }
        Self {
            addresses: known(&taken, &adding),
            book,
            adding,
            proposals,
            taken,
        }
    }

    /// Adds the new payees of a list, so that they are also compared with each other.
    pub(super) fn with_list(mut self, list: &[PayeeProposal]) -> Self {
        for (place, mut payee) in list.iter().cloned().enumerate() {
            if payee.id.is_empty()
                && let Ok(trial) = self.read(&mut payee)
            {
                self.taken.push(Taken::new(
                    &payee.name,
                    Some(trial.payee),
                    Source::List(place),
                ));
            }
        }
        self.addresses = known(&self.taken, &self.adding);
        self
    }

    /// Brings the name and the address into their usual spelling, and returns a trial payment to them.
    fn read(&self, new: &mut PayeeProposal) -> Result<Transfer, Objection> {
        let format = &*self.book.format;
        new.name = with_plain_spaces(&String::from_iter(new.name.nfkc()));
        check_name(&new.name, format).map_err(|why| Objection::invalid("BAD_PAYEE_NAME", why))?;
        let bad_address = |why| Objection::invalid("BAD_ADDRESS", why);
        let trial = Transfer {
            payee: format.address(new.address.trim()).map_err(bad_address)?,
            token: None,
            units: 10_u128.saturating_pow(self.book.asset_of(&None).decimals),
            memo: String::new(),
        };
        format.encode(&trial).map_err(bad_address)?;
        new.address = trial.payee.to_string();
        Ok(trial)
    }

    /// Refuses an address that was removed or often stopped, and warns of any other stop.
    fn check_stops(&self, new: &mut PayeeProposal) -> Result<(), Objection> {
        let mut stops = Vec::from_iter(self.proposals.iter().filter(|other| {
            other.is_stopped() && other.view.address == new.address && other.view.id != new.id
        }));
        // A pause or a restore is not about this address. It does not count, and only the latest is shown.
        let general = stops.iter().copied().find(|stop| stop.was_stopped_with_all);
        stops.retain(|stop| !stop.was_stopped_with_all);
        if stops.len() >= MOST_STOPS || stops.iter().any(|stop| stop.was_added) {
            let each = Vec::from_iter(stops.iter().map(|stop| stop.stop_words()));
            let what = format!("this address was {}", each.join(", and "));
            return Err(Objection::for_operator(PayeeVerdict::Refused, &what));
        }
        stops.extend(general);
        new.warnings.extend(stops.iter().map(|stop| {
            Finding::FormerAddress.warning(format!(
                "this address was {}. Find out why before it is added",
                stop.stop_words()
            ))
        }));
        Ok(())
    }

    fn check_not_pending(&self, new: &PayeeProposal) -> Result<(), Objection> {
        let same = self.proposals.iter().find(|other| {
            let view = &other.view;
            other.is_pending()
                && view.id != new.id
                && view.address == new.address
                && view.name == new.name
        });
        let Some(same) = same else { return Ok(()) };
        let why = format!(
            "{} has already proposed this payee. You find it under Payees",
            same.view.proposed_by
        );
        Err(Objection::exists(PayeeVerdict::Pending, why))
    }

    /// Brings a payee into its usual spelling, checks it, and sets its warnings. `place` is its
    /// place in the list, if there is one.
    pub(super) fn check(
        &self,
        new: &mut PayeeProposal,
        place: Option<usize>,
    ) -> Result<(), Objection> {
        new.warnings.clear();
        let trial = self.read(new)?;
        let address = trial.payee.clone();
        self.check_stops(new)?;
        self.check_not_pending(new)?;
        let others = Vec::from_iter(self.taken.iter().filter(|other| match &other.source {
            Source::Operator => true,
            Source::Proposal(id) => *id != new.id,
            Source::List(other_place) => Some(*other_place) != place,
        }));
        let own = Taken::new(&new.name, None, Source::Operator);

        // The warnings come first, because an operator who changes an address needs them too.
        let signals = Habits::default().signals(&trial.into(), &self.addresses);
        let alike = signals
            .into_iter()
            .filter(|signal| signal.reason == Finding::LookalikePayee.reason());
        let similar = others.iter().find(|other| own.resembles(other)).map(|other| {
            format!("the name resembles {:?}. Thieves often claim that a known payee has a new address", other.name)
        });
        let messages = alike.map(|signal| signal.message).chain(similar);
        new.warnings
            .extend(messages.map(|message| Finding::LookalikePayee.warning(message)));
        new.warnings.extend(self.book.lookalike(&address));

        if let Some(other) = others
            .iter()
            .find(|other| other.address.as_ref() == Some(&address))
        {
            if other.is_in_list() {
                let why = format!(
                    "the same address is also given for {:?}. Ask both people which wallet is theirs",
                    other.name
                );
                return Err(Objection::exists(PayeeVerdict::Conflict, why));
            }
            let what = format!("this address is or was that of {:?}", other.name);
            return Err(Objection::for_operator(PayeeVerdict::Refused, &what));
        }
        if self.adding.addresses.contains(&address) {
            return Err(Objection::for_operator(
                PayeeVerdict::Refused,
                "the policy already names this address",
            ));
        }
        let namesakes = Vec::from_iter(others.iter().filter(|other| own.looks_like(other)));
        if let Some(other) = namesakes.iter().find(|other| other.is_in_list()) {
            let why = format!(
                "{:?} is also given with another address. If these are two people, or two wallets of one person, each needs a name of its own",
                other.name
            );
            return Err(Objection::exists(PayeeVerdict::Conflict, why));
        }
        let Some(other) = namesakes.first() else {
            return Ok(());
        };
        let verdict = match self.current(&new.name) {
            Some(_) => PayeeVerdict::Changed,
            None => PayeeVerdict::Refused,
        };
        let what = format!(
            "the name looks like {:?}, which is or was in use",
            other.name
        );
        Err(Objection::for_operator(verdict, &what))
    }

    /// The payee of the book that a name means, in the book's own spelling.
    fn current(&self, name: &str) -> Option<(&str, Address)> {
        let key = named::key(name);
        let mut same = self
            .taken
            .iter()
            .filter(|other| other.key == key && !other.is_in_list());
        let address = self.book.payee(name).ok();
        let address =
            address.or_else(|| same.find_map(|other| self.book.payee(&other.name).ok()))?;
        // The book shows only one of several names for an address, which may be somebody else's.
        let own = self
            .book
            .name(&address)
            .filter(|own| named::is_same(own, name))?;
        Some((own, address))
    }

    /// The result of the check, with the line that an operator would write into the book's file.
    pub(super) fn review(&self, mut payee: PayeeProposal, place: usize) -> PayeeReview {
        let mut review = PayeeReview::default();
        match self.check(&mut payee, Some(place)) {
            Ok(()) => {
                review.set_verdict(PayeeVerdict::New);
                review.book_line = book_line(&payee.name, &payee.address, false);
            }
            Err(objection) => {
                review.set_verdict(objection.verdict);
                review.detail = objection.why;
            }
        }
        if review.verdict() == PayeeVerdict::Changed
            && let Some((name, current)) = self.current(&payee.name)
        {
            // The book's own spelling makes the line replace the entry, and not stand beside it.
            review.book_line = book_line(
                name,
                &payee.address,
                self.book.needs_memo.contains(&current),
            );
            review.current = Some(Payee {
                name: name.to_owned(),
                address: current.to_string(),
                added: self.book.is_added(&current),
                ..Payee::default()
            });
        }
        review.payee = Some(payee);
        review
    }
}

/// The addresses that a new one must not resemble.
fn known(taken: &[Taken], adding: &Adding) -> Known {
    let addresses = taken.iter().filter_map(|taken| taken.address.clone());
    addresses.chain(adding.addresses.iter().cloned()).collect()
}

/// One entry of the section `[payees]`. A name has no control characters, so only two need an escape.
fn book_line(name: &str, address: &str, needs_memo: bool) -> String {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    match needs_memo {
        true => format!(
            "{} = {{ address = {}, requires_chain_memo = true }}",
            quoted(name),
            quoted(address)
        ),
        false => format!("{} = {}", quoted(name), quoted(address)),
    }
}
