//! Parses the Solidity signature of a function or an event, as people write it.

use alloy_dyn_abi::{DynSolType, Specifier as _};
use alloy_json_abi::{Event, Function};
use quorate_chain::contracts::{Label, Parameter, ParameterKind, Signature};
use quorate_ethereum_rules::{Word, abi};

pub(crate) fn function(text: &str) -> Result<Signature, String> {
    let parsed = Function::parse(&without_field_names(text.trim())).map_err(one_line)?;
    let params = parsed
        .inputs
        .iter()
        .map(|it| (&*it.name, it.resolve(), false));
    signature(&parsed.name, params, labels(text))
}

pub(crate) fn event(text: &str) -> Result<Signature, String> {
    let text = without_field_names(text.trim().trim_end_matches(';'));
    let parsed = Event::parse(&text).map_err(one_line)?;
    if parsed.anonymous {
        return Err("an anonymous event has no topic by which it could be found".into());
    }
    let params = parsed
        .inputs
        .iter()
        .map(|it| (&*it.name, it.resolve(), it.indexed));
    signature(&parsed.name, params, Vec::new())
}

fn signature<'a>(
    name: &str,
    inputs: impl Iterator<Item = (&'a str, alloy_dyn_abi::Result<DynSolType>, bool)>,
    labels: Vec<Label>,
) -> Result<Signature, String> {
    let (mut params, mut types, mut topics, mut words) = (Vec::new(), Vec::new(), 1, 0_usize);
    for (name, of, is_indexed) in inputs {
        let of = of.map_err(one_line)?;
        params.push(Parameter {
            name: name.to_owned(),
            type_name: canonical(&of),
            kind: match of {
                DynSolType::Address => ParameterKind::Address,
                DynSolType::Uint(_) => ParameterKind::Number,
                _ => ParameterKind::Other,
            },
            mask: mask(&of),
            is_indexed,
            at: if is_indexed { topics } else { words },
        });
        match is_indexed {
            true => topics += 1,
            false => words = words.saturating_add(head_words(&of)),
        }
        types.push(of);
    }
    let (all, least) = (DynSolType::Tuple(types), words.saturating_mul(32));
    let canonical = name.to_owned() + &canonical(&all);
    Ok(Signature {
        selector: abi::selector(&canonical),
        len: least..=if all.is_dynamic() { usize::MAX } else { least },
        canonical,
        params,
        labels,
    })
}

/// Drops a name that is not an identifier, because it could pass for further arguments or lines.
pub(crate) fn label(type_name: &str, name: &str, fields: Vec<Label>) -> Label {
    let is_plain = name
        .bytes()
        .all(|it| it.is_ascii_alphanumeric() || b"_$".contains(&it))
        && !name.starts_with(|it: char| it.is_ascii_digit())
        && name.len() <= 64;
    Label {
        name: if is_plain { name } else { "" }.to_owned(),
        kind: match type_name {
            it if it.starts_with("address") => ParameterKind::Address,
            it if it.starts_with("uint") => ParameterKind::Number,
            _ => ParameterKind::Other,
        },
        unit: None,
        fields,
    }
}

/// Reads the names in a valid signature, including those that alloy does not accept.
fn labels(function: &str) -> Vec<Label> {
    let (mut open, mut closed) = (Vec::<Vec<Label>>::new(), None);
    for piece in function.split_inclusive(['(', ',', ')']) {
        if piece.ends_with('(') {
            open.push(Vec::new());
            continue;
        }
        let mut words = piece.trim_end_matches([',', ')']).split_whitespace();
        let of = closed.as_ref().map(|_| "tuple").or_else(|| words.next());
        let name = words.rfind(|it| !matches!(*it, "memory" | "calldata" | "storage" | "payable"));
        if let Some((of, all)) = of.zip(open.last_mut()) {
            all.push(label(
                of,
                name.unwrap_or_default(),
                closed.take().unwrap_or_default(),
            ));
        }
        if piece.ends_with(')') {
            closed = open.pop();
        }
        if open.is_empty() {
            break;
        }
    }
    closed.unwrap_or_default()
}

fn mask(of: &DynSolType) -> Result<Word, String> {
    let used = match of {
        DynSolType::Bool => return Ok(abi::number(1_u8)),
        DynSolType::Address => 12..32,
        DynSolType::Uint(bits) => 32 - bits / 8..32,
        DynSolType::FixedBytes(len) => 0..*len,
        _ => {
            return Err(format!(
                "only address, uint, bool and bytes1 to bytes32 can have a condition, not {of}"
            ));
        }
    };
    Ok(std::array::from_fn(|at| {
        0xff * u8::from(used.contains(&at))
    }))
}

fn head_words(of: &DynSolType) -> usize {
    match of {
        _ if of.is_dynamic() => 1,
        DynSolType::Tuple(types) => types.iter().map(head_words).fold(0, usize::saturating_add),
        DynSolType::FixedArray(of, len) => head_words(of).saturating_mul(*len),
        _ => 1,
    }
}

pub(crate) fn one_line(error: impl ToString) -> String {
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
