//! Derives transaction ids from invoice numbers, and says which ids could mean the same invoice.
//!
//! An id is what keeps an invoice from being paid twice, so the results of these functions must
//! never change. docs/pay/spreadsheets.md specifies them.

/// What separates the payee from the invoice number in a derived id.
const BETWEEN: &str = "::";

/// The id that a person means by a text. An id cannot contain a slash, so it has a hyphen there.
pub fn typed(text: &str) -> String {
    text.replace('/', "-")
}

/// The id for a payee's invoice, such as `acme-ltd::INV-2026-0001`.
pub fn of_invoice(payee: &str, number: &str) -> String {
    format!("{:.48}{BETWEEN}{}", name(payee), escaped(number))
}

/// The id for a row of a file without ids. It does not depend on the row's position or amount, so a
/// file that is sorted, extended or corrected gives the same ids.
pub fn of_batch(prefix: &str, payee: &str, asset: &str) -> String {
    format!("{}{}-{}", batch_start(prefix), short(payee), short(asset))
}

/// The prefix for a file without ids whose run has this name. A name that is a valid id is its own
/// prefix, and any other is written as a payee is.
pub fn prefix_for(run_name: &str) -> String {
    match quorate_protocol::TxId::new(&typed(run_name)) {
        Ok(_) => typed(run_name),
        Err(_) => escaped(&run_name.to_lowercase()),
    }
}

/// The id for a further payment of a row whose own id was paid with another note. It follows from the
/// row alone, so that the same file gives it again. The digits are the note's 32-bit FNV-1a hash.
pub fn of_further(id: &str, note: &str) -> String {
    let hash = note.bytes().fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    format!("{id}.n{hash:08x}")
}

/// The id of a file's row with this occurrence number, from 1 on.
pub fn numbered(stem: &str, number: u64) -> String {
    match number {
        1 => stem.to_owned(),
        _ => format!("{stem}.{number}"),
    }
}

/// What all ids from [`of_batch`] with this prefix begin with.
pub fn batch_start(prefix: &str) -> String {
    format!("{}-", typed(prefix).trim_end_matches('-'))
}

/// Splits off the `.2` with which a file numbers its second row for one payee and asset.
pub fn occurrence(id: &str) -> (&str, u64) {
    let split = id
        .rsplit_once('.')
        .and_then(|(stem, it)| Some((stem, it.parse::<u32>().ok()?.into())));
    split.unwrap_or((id, 1))
}

/// Whether an id that begins with a prefix was derived from that prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prefix {
    /// It was, because this node derives the same id from a spelling that it knows.
    Same,
    /// It probably was, from another trustee's own name for the payee or the asset.
    OtherName,
    /// It may have been.
    Doubtful,
}

/// Judges the `rest` of an id after [`batch_start`], given the known spellings of what it pays. Returns
/// `None` if it has a longer prefix, or was not derived.
///
/// The text alone cannot tell, because `march-john-smith-eth` could have the prefix `march-john`. All
/// spellings are known for a request that `is_own`, whereas other trustees have names of their own.
pub fn prefix_of(
    rest: &str,
    (address, names): (&str, &[&str]),
    assets: &[&str],
    is_own: bool,
) -> Option<Prefix> {
    let (stem, number) = occurrence(rest);
    // No file gives a row the ending `.0`, `.1` or `.02`.
    let is_derivable = number > 0 && numbered(stem, number) == rest;
    let rest = stem;
    let payees = || names.iter().chain([&address]).map(|name| short(name));
    let payee = assets
        .iter()
        .find_map(|it| rest.strip_suffix(&short(it))?.strip_suffix('-'));
    let is_half_known = match payee {
        Some(payee) if payees().any(|known| payee == known) => {
            return Some(match is_derivable {
                true => Prefix::Same,
                false => Prefix::Doubtful,
            });
        }
        _ if rest.contains(&format!("-{}-", short(address))) => return None,
        // A number far more often continues a prefix than it begins a name.
        Some(it) if it.contains('-') && it.starts_with(|c: char| c.is_ascii_digit()) => false,
        Some(it) => !payees().any(|known| it.ends_with(&format!("-{known}"))),
        None if !rest.contains('-') => return None,
        None => payees().any(|known| rest.starts_with(&format!("{known}-"))),
    };
    match (is_half_known, is_own) {
        (true, false) => Some(Prefix::OtherName),
        (false, true) => None,
        _ => Some(Prefix::Doubtful),
    }
}

/// A payee or an asset as an id from [`of_batch`] has it.
fn short(text: &str) -> String {
    let name = name(text);
    let digits = name
        .strip_prefix("0x")
        .map(|digits| format!("{digits:.12}"));
    digits.unwrap_or_else(|| format!("{name:.48}"))
}

/// A name or an address in lower case, without a network prefix such as `eth:`.
fn name(text: &str) -> String {
    let text = text.to_lowercase();
    escaped(text.find(":0x").map_or(&text, |at| &text[at + 1..]))
}

/// Joins the words of a text with hyphens. A letter outside ASCII becomes `_` and its code point.
fn escaped(text: &str) -> String {
    let letter = |c: char| match c.is_ascii() {
        true => c.to_string(),
        false => format!("_{:x}", u32::from(c)),
    };
    let words = text.split(|c: char| !c.is_alphanumeric());
    let words = words.filter(|word| !word.is_empty());
    let words: Vec<String> = words.map(|it| it.chars().map(letter).collect()).collect();
    words.join("-")
}

/// The invoice number in an id from [`of_invoice`].
pub fn invoice_number(id: &str) -> Option<&str> {
    Some(id.split_once(BETWEEN)?.1)
}

/// What remains of an id without letter case, and without the leading zeros of its numbers.
pub fn folded(id: &str) -> String {
    let (mut folded, mut rest) = (String::with_capacity(id.len()), id.chars().peekable());
    while let Some(c) = rest.next() {
        let is_leading_zero = c == '0'
            && rest.peek().is_some_and(char::is_ascii_digit)
            && !folded.ends_with(|c: char| c.is_ascii_digit());
        folded.extend((!is_leading_zero).then(|| c.to_ascii_lowercase()));
    }
    folded
}

/// The folded invoice number of a derived id. Any other id is itself taken as an invoice number.
pub fn folded_number(id: &str) -> String {
    folded(&escaped(invoice_number(id).unwrap_or(id)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_longer_prefix_is_told_apart_from_another_name() {
        use Prefix::{Doubtful, OtherName, Same};
        let payee = ("0x70997970C51812dc3A010C7d01b50e0d17dc79C8", &["Acme"][..]);
        for (rest, if_own, otherwise) in [
            ("acme-sats.2", Some(Same), Some(Same)),
            ("70997970c518-btc", Some(Same), Some(Same)),
            ("acme-ltd-btc", Some(Doubtful), Some(OtherName)),
            ("acme-xbt", Some(Doubtful), Some(OtherName)),
            ("acme-btc.1", Some(Doubtful), Some(Doubtful)),
            ("acme-btc.02", Some(Doubtful), Some(Doubtful)),
            ("bonus-acme-btc", None, Some(Doubtful)),
            ("bonus-70997970c518-btc", None, None),
            ("2-supplier-btc", None, Some(Doubtful)),
            ("rent", None, None),
        ] {
            let found = [true, false].map(|it| prefix_of(rest, payee, &["BTC", "sats"], it));
            assert_eq!(found, [if_own, otherwise], "{rest}");
        }
    }

    #[test]
    fn derived_ids_are_those_of_the_manual() {
        let address = "eth:0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
        for (id, expected) in [
            (typed("INV/2026/0001"), "INV-2026-0001"),
            (
                of_invoice("Acme Ltd.", "INV/2026/0001"),
                "acme-ltd::INV-2026-0001",
            ),
            (of_invoice("MÜLLER", "# 7"), "m_fcller::7"),
            (of_batch("march", address, "ETH"), "march-70997970c518-eth"),
            (
                of_batch("march-", "Acme", &address[4..]),
                "march-acme-70997970c518",
            ),
            (prefix_for("March/2"), "March-2"),
            (prefix_for("Salaries, March 2027"), "salaries-march-2027"),
            (of_further("E101", "a"), "E101.ne40c292c"),
            (folded("INV-00100-000"), "inv-100-0"),
            (folded_number("acme::A-01"), &folded_number("a.1")),
        ] {
            assert_eq!(id, expected);
        }
    }
}
