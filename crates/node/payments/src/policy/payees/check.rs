//! Refuses a new payee that could be taken for another one, or that could falsify its announcement.

use quorate_engine::signals::{Habits, Known};
use quorate_invoice::Finding;
use quorate_node_common::shared::status::ApiError;
use quorate_node_driver::record::journal::{Proposal, Seen};
use quorate_protocol::payment::{Address, PaymentFormat, Transfer};
use quorate_protocol::wire::PayeeProposal;
use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;

use crate::payments::book::Book;
use crate::people::not_possible;
use crate::policy::file::Adding;

/// People cannot propose an address that was stopped this often, so that every stop can be shown.
const MOST_STOPS: usize = 5;

/// Each word is a letter, followed by the Latin, Cyrillic and Greek characters that look like it.
const ALIKE: &str = "aаα bвьβ cсς dԁđ eеε hнһηħ jјϳ kкκ li1|ıłǀіӏι mмμ nΝп o0øоοσ pрρ qԛ sѕ tтτ uυ vνѵ wԝω xхχ yуүΥγ zζ";

/// What remains of a name without letter case, accents, punctuation and look-alike characters.
fn skeleton(name: &str) -> String {
    let latin = |c: char| ALIKE.split(' ').find(|it| it.contains(c))?.chars().next();
    let plain = |c: char| latin(c).unwrap_or(c);
    let all = name
        .nfkd()
        .map(plain)
        .flat_map(char::to_lowercase)
        .map(plain);
    let all = String::from_iter(all.filter(|c| c.is_alphanumeric() && !is_combining_mark(*c)));
    all.replace('ß', "ss").replace("rn", "m").replace("vv", "w")
}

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

/// Brings the name and the address into their usual spelling, checks them, and sets the warnings.
pub(super) fn check(
    new: &mut PayeeProposal,
    (book, mut taken): (&Book, Seen),
    adding: &Adding,
    others: &[Proposal],
) -> Result<(), ApiError> {
    new.name = String::from_iter(new.name.nfkc());
    new.name = Vec::from_iter(new.name.split(' ').filter(|it| !it.is_empty())).join(" ");
    check_name(&new.name, &*book.format).map_err(|why| not_possible("BAD_PAYEE_NAME", why))?;
    let bad_address = |why| not_possible("BAD_ADDRESS", why);
    let address = book
        .format
        .address(new.address.trim())
        .map_err(bad_address)?;
    let trial = Transfer {
        payee: address.clone(),
        token: None,
        units: 10_u128.saturating_pow(book.asset_of(&None).decimals),
        memo: String::new(),
    };
    book.format.encode(&trial).map_err(bad_address)?;
    (new.address, new.warnings) = (address.to_string(), Vec::new());

    let mut stops = Vec::from_iter(others.iter().filter(|other| {
        other.is_stopped() && other.view.address == new.address && other.view.id != new.id
    }));
    // A pause or a restore is not about this address. It does not count, and only the latest is shown.
    let general = stops.iter().copied().find(|stop| stop.was_stopped_with_all);
    stops.retain(|stop| !stop.was_stopped_with_all);
    let others = others
        .iter()
        .filter(|it| it.view.id != new.id && (it.is_pending() || it.was_added));
    taken.extend(others.map(|it| (it.view.name.clone(), Address::canonical(&it.view.address))));
    let refuse = |what: String| {
        let why = format!("{what}. Only your operator can change a payee or bring one back");
        Err(not_possible("PAYEE_EXISTS", why))
    };
    if stops.len() >= MOST_STOPS || stops.iter().any(|stop| stop.was_added) {
        let each = Vec::from_iter(stops.iter().map(|stop| stop.stop_words()));
        return refuse(format!("this address was {}", each.join(", and ")));
    }
    stops.extend(general);
    new.warnings.extend(stops.iter().map(|stop| {
        Finding::FormerAddress.warning(format!(
            "this address was {}. Find out why before it is added",
            stop.stop_words()
        ))
    }));
    if let Some((name, _)) = taken.iter().find(|it| it.1 == address) {
        return refuse(format!("this address is or was that of {:?}", name.trim()));
    }
    if adding.addresses.contains(&address) {
        return refuse("the policy already names this address".into());
    }
    let symbols = Vec::from_iter(book.assets().map(|it| it.symbol));
    let (own, mut similar) = (skeleton(&new.name), None);
    for name in taken
        .iter()
        .map(|it| &it.0)
        .chain(&adding.names)
        .chain(&symbols)
    {
        let (name, other) = (name.trim(), skeleton(name));
        if other == own || name.to_lowercase() == new.name.to_lowercase() {
            return refuse(format!(
                "the name looks like {name:?}, which is or was in use"
            ));
        }
        if own.len().min(other.len()) > 3 && (own.contains(&other) || other.starts_with(&own)) {
            similar = Some(format!(
                "the name resembles {name:?}. Thieves often claim that a known payee has a new address"
            ));
        }
    }
    let known = taken
        .into_iter()
        .map(|it| it.1)
        .chain(adding.addresses.clone());
    let signals = Habits::default().signals(&trial.into(), &Known::from_iter(known));
    let alike = signals
        .into_iter()
        .filter(|it| it.reason == Finding::LookalikePayee.reason());
    let alike = alike.map(|it| it.message).chain(similar);
    new.warnings
        .extend(alike.map(|it| Finding::LookalikePayee.warning(it)));
    new.warnings.extend(book.lookalike(&address));
    Ok(())
}
