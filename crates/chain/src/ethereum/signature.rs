//! Parses the Solidity signature of a function or an event, as people write it.

use alloy_dyn_abi::{DynSolType, Specifier as _};
use alloy_json_abi::{Event, Function};

/// A function or an event.
#[derive(Clone, Debug)]
pub struct Signature {
    /// The one spelling that its selector or topic is the hash of: without names or spaces, and
    /// with `uint256` for `uint`.
    pub canonical: String,
    /// Its parameters.
    pub params: Vec<Parameter>,
}

/// One parameter.
#[derive(Clone, Debug)]
pub struct Parameter {
    /// Its name, which may be empty.
    pub name: String,
    /// Its type.
    pub kind: DynSolType,
    /// Whether an event has it in a topic, and not in its data.
    pub is_indexed: bool,
    /// The index of its topic, or of its first word in the data.
    pub at: usize,
}

impl Signature {
    /// Parses a text such as `transfer(address to, uint256 amount)`.
    ///
    /// # Errors
    /// A human-readable reason.
    pub fn function(text: &str) -> Result<Self, String> {
        let parsed = Function::parse(&without_field_names(text.trim())).map_err(one_line)?;
        let params = parsed.inputs.iter();
        Self::of(
            &parsed.name,
            params.map(|it| (&*it.name, it.resolve(), false)),
        )
    }

    /// Parses a text such as `Deposit(address indexed to, uint256 amount)`.
    ///
    /// # Errors
    /// A human-readable reason.
    pub fn event(text: &str) -> Result<Self, String> {
        let text = without_field_names(text.trim().trim_end_matches(';'));
        let parsed = Event::parse(&text).map_err(one_line)?;
        if parsed.anonymous {
            return Err("an anonymous event has no topic by which it could be found".into());
        }
        let params = parsed.inputs.iter();
        Self::of(
            &parsed.name,
            params.map(|it| (&*it.name, it.resolve(), it.indexed)),
        )
    }

    fn of<'a>(
        name: &str,
        inputs: impl Iterator<Item = (&'a str, alloy_dyn_abi::Result<DynSolType>, bool)>,
    ) -> Result<Self, String> {
        let mut signature = Self {
            canonical: String::new(),
            params: Vec::new(),
        };
        for (name, kind, is_indexed) in inputs {
            let at = if is_indexed {
                signature.topics()
            } else {
                signature.words()
            };
            let (name, kind) = (name.to_owned(), kind.map_err(one_line)?);
            signature.params.push(Parameter {
                name,
                kind,
                is_indexed,
                at,
            });
        }
        let types = signature.params.iter().map(|it| it.kind.clone());
        signature.canonical = name.to_owned() + &canonical(&DynSolType::Tuple(types.collect()));
        Ok(signature)
    }

    /// How many topics the event has, including the one that names it.
    pub fn topics(&self) -> usize {
        1 + self.params.iter().filter(|it| it.is_indexed).count()
    }

    /// How many words the data has, without the contents of dynamic types.
    pub fn words(&self) -> usize {
        let in_data = self.params.iter().filter(|it| !it.is_indexed);
        in_data
            .map(|it| head_words(&it.kind))
            .fold(0, usize::saturating_add)
    }
}

fn head_words(of: &DynSolType) -> usize {
    match of {
        _ if of.is_dynamic() => 1,
        DynSolType::Tuple(types) => types.iter().map(head_words).fold(0, usize::saturating_add),
        DynSolType::FixedArray(of, len) => head_words(of).saturating_mul(*len),
        _ => 1,
    }
}

fn one_line(error: impl ToString) -> String {
    error
        .to_string()
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}

/// Removes the names of a tuple's fields, which alloy accepts only for parameters.
fn without_field_names(function: &str) -> String {
    let (mut depth, mut follows_tuple, mut plain) = (0_usize, false, String::new());
    for piece in function.split_inclusive(['(', ',', ')']) {
        let text = piece.trim_end_matches(['(', ',', ')']);
        let mark = &piece[text.len()..];
        let kept = match text.split_whitespace().next() {
            Some(word) if depth > 1 && follows_tuple && !word.starts_with('[') => "",
            Some(word) if depth > 1 => word,
            _ => text,
        };
        plain.extend([kept, mark]);
        depth = (depth + usize::from(mark == "(")).saturating_sub((mark == ")").into());
        follows_tuple = mark == ")";
    }
    plain
}

fn canonical(of: &DynSolType) -> String {
    match of {
        DynSolType::Tuple(types) => {
            let types: Vec<_> = types.iter().map(canonical).collect();
            format!("({})", types.join(","))
        }
        DynSolType::Array(of) => format!("{}[]", canonical(of)),
        DynSolType::FixedArray(of, len) => format!("{}[{len}]", canonical(of)),
        simple => simple.to_string(),
    }
}
