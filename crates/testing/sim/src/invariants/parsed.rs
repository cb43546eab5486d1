//! A cache of parsed statements. About half of the invariants inspect the same statements one after
//! another, so each statement is parsed only once.

use std::any::Any;
use std::cell::RefCell;
use std::rc::Rc;

use quorate_protocol::Domain;
use quorate_protocol::statement::{Body, Header, StatementError};

/// How many statements each thread remembers.
pub const REMEMBERED: usize = 512;

/// The length of the prefix that all statements under the same rules share.
const ALIKE: usize = 64;

thread_local! {
    /// Each in the place that its bytes give it, the latest one there.
    static KNOWN: RefCell<Vec<Option<Known>>> = const { RefCell::new(Vec::new()) };
}

struct Known {
    domain: Domain,
    statement: Vec<u8>,
    /// A [`Header`] and the body of the domain.
    parsed: Rc<dyn Any>,
}

/// What [`quorate_protocol::statement::parse`] gives, which is the same each time.
pub fn parse<B: Body + Clone + 'static>(statement: &[u8]) -> Result<(Header, B), StatementError> {
    let place = place(statement);
    let known = KNOWN.with_borrow(|all| {
        let known = all.get(place)?.as_ref()?;
        let same = known.domain == B::DOMAIN && known.statement == statement;
        same.then(|| known.parsed.downcast_ref::<(Header, B)>().cloned())?
    });
    if let Some(known) = known {
        return Ok(known);
    }
    let parsed = quorate_protocol::statement::parse::<B>(statement)?;
    KNOWN.with_borrow_mut(|all| {
        if all.is_empty() {
            all.resize_with(REMEMBERED, || None);
        }
        all[place] = Some(Known {
            domain: B::DOMAIN,
            statement: statement.to_vec(),
            parsed: Rc::new(parsed.clone()),
        });
    });
    Ok(parsed)
}

fn place(statement: &[u8]) -> usize {
    let telling = statement.get(ALIKE..).unwrap_or(statement);
    let stir = |digest: u64, number: u64| {
        let stirred = (digest ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        stirred ^ (stirred >> 29)
    };
    let (words, rest) = telling.as_chunks();
    let digest = words
        .iter()
        .fold(0, |digest, word| stir(digest, u64::from_le_bytes(*word)));
    let digest = rest
        .iter()
        .fold(digest, |digest, byte| stir(digest, u64::from(*byte)));
    digest as usize % REMEMBERED
}
