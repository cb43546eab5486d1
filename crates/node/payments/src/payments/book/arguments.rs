//! Writes a call with its arguments, and gives each call inside those arguments a line of its own.
//!
//! Bytes count as a call only if they are exactly its encoding. Inner calls therefore never overlap,
//! and the work and the text grow only with the length of the data and with [`MOST_DEPTH`].

use std::borrow::Cow;
use std::sync::LazyLock;

use quorate_chain::contracts::{Argument, Label, OwnFile, ParameterKind, Signature};
use quorate_chains::CONTRACTS;
use quorate_protocol::Rules;
use quorate_protocol::payment::Address;
use quorate_protocol::wire::{CallLine, NameSource};

use super::Book;
use super::units::Place;

/// How many levels of calls inside a call are decoded.
const MOST_DEPTH: u32 = 4;

/// How many of the addresses beside some bytes are tried as their contract.
const MOST_CALLEES: usize = 8;

static BUILT_IN: LazyLock<Vec<Signature>> = LazyLock::new(|| {
    Vec::from_iter(
        CONTRACTS
            .built_in()
            .iter()
            .flat_map(|it| CONTRACTS.function(it)),
    )
});

pub(super) fn hex_of(bytes: &[u8]) -> String {
    format!("0x{}", hex::encode(bytes))
}

/// Call data as the call of one function.
pub(super) struct Decoded<'a> {
    pub(super) function: Cow<'a, Signature>,
    pub(super) source: NameSource,
    arguments: Vec<Argument<'a>>,
}

impl<'a> Decoded<'a> {
    pub(super) fn new(function: &'a Signature, source: NameSource, data: &'a [u8]) -> Option<Self> {
        Some(Self {
            arguments: CONTRACTS.arguments(function, data)?,
            function: Cow::Borrowed(function),
            source,
        })
    }
}

/// Everything that the trustee itself knows about functions.
#[derive(Clone, Copy)]
pub(super) struct Names<'a> {
    pub(super) book: &'a Book,
    pub(super) rules: &'a Rules,
    pub(super) file: Option<&'a OwnFile>,
}

impl<'a> Names<'a> {
    pub(super) fn by_book(self, to: &Address, data: &'a [u8]) -> Option<Decoded<'a>> {
        let listed = self.book.contracts.get(to).into_iter().flat_map(|it| &it.1);
        let decode = |it| Decoded::new(it, NameSource::Book, data);
        overlay(BUILT_IN.iter().find_map(decode), listed.filter_map(decode))
    }

    /// Decodes with the book. The file adds only the names that the book lacks.
    pub(super) fn decode(self, to: &Address, data: &'a [u8]) -> Option<Decoded<'a>> {
        let key = (to.clone(), *data.first_chunk()?);
        let own = self.file.and_then(|it| it.functions.get(&key));
        overlay(
            self.by_book(to, data),
            own.and_then(|it| Decoded::new(it, NameSource::File, data)),
        )
    }

    /// The line of the call with a number such as 3 or 3.1, and then those of the calls inside it.
    pub(super) fn lines(
        self,
        number: &str,
        callees: &[&Address],
        call: &Decoded<'_>,
    ) -> Vec<CallLine> {
        let mut writer = Writer {
            names: self,
            number,
            depth: number.matches('.').count() as u32,
            inner: Vec::new(),
        };
        let arguments = writer.fields(
            true,
            Place {
                function: &call.function,
                callees,
                values: &call.arguments,
                labels: &call.function.labels,
                at: 0,
                item: None,
            },
        );
        let text = format!("{}{arguments}", call.function.name());
        let mut lines = vec![line(writer.depth, call.source, text)];
        lines.extend(writer.inner.into_iter().flatten());
        // Only the claim says that these bytes are an argument at all.
        if call.source == NameSource::Requester {
            lines.iter_mut().for_each(|it| it.set_source(call.source));
        }
        lines
    }
}

pub(super) fn line(depth: u32, source: NameSource, text: String) -> CallLine {
    let source = source.into();
    CallLine {
        depth,
        text,
        source,
    }
}

/// The first reading, with what the others add to the labels of the same function.
fn overlay<'a>(
    first: Option<Decoded<'a>>,
    others: impl IntoIterator<Item = Decoded<'a>>,
) -> Option<Decoded<'a>> {
    fn fill(labels: &mut [Label], others: &[Label]) {
        for (label, other) in labels.iter_mut().zip(others) {
            if label.name.is_empty() {
                label.name.clone_from(&other.name);
            }
            label.unit = label.unit.take().or_else(|| other.unit.clone());
            fill(&mut label.fields, &other.fields);
        }
    }
    first.into_iter().chain(others).reduce(|mut known, other| {
        let mut labels = known.function.labels.clone();
        fill(&mut labels, &other.function.labels);
        if known.function.canonical == other.function.canonical && labels != known.function.labels {
            (known.function.to_mut().labels, known.source) = (labels, other.source);
        }
        known
    })
}

/// Writes the arguments of one call.
struct Writer<'a> {
    names: Names<'a>,
    number: &'a str,
    depth: u32,
    /// The lines of each call inside it.
    inner: Vec<Vec<CallLine>>,
}

impl Writer<'_> {
    fn fields(&mut self, is_numbered: bool, place: Place<'_>) -> String {
        let each = place.values.iter().enumerate().map(|(at, value)| {
            let text = self.value(value, Place { at, ..place });
            match place.labels.get(at).map_or("", |it| &it.name) {
                "" if is_numbered => format!("#{} = {text}", at + 1),
                "" => text,
                name => format!("{name} = {text}"),
            }
        });
        format!("({})", Vec::from_iter(each).join(", "))
    }

    fn value(&mut self, value: &Argument<'_>, place: Place<'_>) -> String {
        let Names { book, rules, .. } = self.names;
        match value {
            Argument::Other(text) => text.clone(),
            Argument::Address(address) => book.named(rules, address),
            Argument::Number(digits) => match book.in_units(digits, place) {
                Some(amount) => format!("{digits} ({amount})"),
                None => digits.clone(),
            },
            Argument::Tuple(values) => {
                let labels = place.labels.get(place.at).map_or(&[][..], |it| &it.fields);
                self.fields(
                    false,
                    Place {
                        values,
                        labels,
                        item: None,
                        ..place
                    },
                )
            }
            Argument::Array(items) => {
                let each = items.iter().enumerate().map(|(index, value)| {
                    let item = place.item.or(Some((index, items.len())));
                    self.value(value, Place { item, ..place })
                });
                format!("[{}]", Vec::from_iter(each).join(", "))
            }
            Argument::Bytes(data) => {
                let callees = callees(place);
                let call = callees.iter().find_map(|it| self.names.decode(it, data));
                // A Safe's functions have the kind of the call after its data.
                let next = place.at + 1;
                let is_delegate = place.values.get(next) == Some(&Argument::Number("1".into()))
                    && (place.word(next) == "operation"
                        || place.function.name().starts_with("execTransaction"));
                match call.is_some() || is_delegate {
                    true => self.call(&callees, (is_delegate, 0), data, call),
                    false => hex_of(data),
                }
            }
            Argument::Calls(calls) => {
                let each = calls.iter().map(|it| {
                    let call = self.names.decode(&it.to, it.data);
                    self.call(&[&it.to], (it.is_delegate, it.units), it.data, call)
                });
                format!("[{}]", Vec::from_iter(each).join(", "))
            }
        }
    }

    /// Adds the lines of an inner call, and returns the words that refer to them.
    fn call(
        &mut self,
        callees: &[&Address],
        (is_delegate, units): (bool, u128),
        data: &[u8],
        call: Option<Decoded<'_>>,
    ) -> String {
        let Names { book, rules, .. } = self.names;
        let callee = match callees {
            [only] => book.named(rules, only),
            _ => "an undetermined contract".to_owned(),
        };
        let mut what = match is_delegate {
            true => format!("a DELEGATE call, which gives full control of its caller to {callee}"),
            false => format!("a call of {callee}"),
        };
        if units > 0 {
            what += &format!(" with {}", book.sum(&None, units));
        }
        if self.depth == MOST_DEPTH {
            return format!(
                "{} (read as {what}, but not decoded, because the depth limit is {MOST_DEPTH} levels)",
                hex_of(data)
            );
        }
        let number = format!("{}.{}", self.number, self.inner.len() + 1);
        let mut lines = match call {
            Some(call) => self.names.lines(&number, callees, &call),
            None => vec![line(
                self.depth + 1,
                NameSource::Book,
                format!("the data {}", hex_of(data)),
            )],
        };
        lines[0]
            .text
            .insert_str(0, &format!("{number}, read as {what}: "));
        self.inner.push(lines);
        format!("call {number}")
    }
}

/// The contracts for which some bytes may be meant: the addresses beside them, or the called
/// contract itself if there are none, as in `multicall`.
fn callees(place: Place<'_>) -> Vec<&Address> {
    let beside = (0..place.values.len()).filter_map(|at| Some((at, place.address(at)?)));
    match &Vec::from_iter(beside.take(MOST_CALLEES))[..] {
        [] if !has_address(&place.function.labels) => place.callees.to_vec(),
        [(at, first), ..] if matches!(&*place.word(*at), "to" | "target" | "targets") => {
            vec![first]
        }
        all => all.iter().map(|it| it.1).collect(),
    }
}

fn has_address(labels: &[Label]) -> bool {
    labels
        .iter()
        .any(|it| it.kind == ParameterKind::Address || has_address(&it.fields))
}

#[cfg(test)]
mod tests;
