//! Parses a Solidity function signature and its arguments as people type them, and ABI-encodes the
//! call.
//!
//! alloy reads the signature and the numbers, as Foundry's `cast` does, and encodes. The list of
//! arguments is split here, because alloy accepts an address with a wrong checksum, and has no
//! way to put a quote into a quoted text.

use alloy_dyn_abi::{DynSolType, DynSolValue};
use quorate_ethereum_rules::{ChainAddress, ChainAddressError};

/// What is wrong with something that a person has typed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mistake {
    /// A stable, upper-case reason.
    pub reason: &'static str,
    /// A human-readable description.
    pub message: String,
    /// What to do instead, if the description does not say so.
    pub hint: Option<&'static str>,
}

impl Mistake {
    fn named(reason: &'static str, message: String) -> Self {
        Self {
            reason,
            message,
            hint: None,
        }
    }

    fn hint(self, hint: &'static str) -> Self {
        Self {
            hint: Some(hint),
            ..self
        }
    }
}

type Outcome<T> = Result<T, Mistake>;

/// The call of `function`, such as `transfer(address to, uint256 amount)`, with arguments that
/// are separated by commas.
///
/// # Errors
/// `BAD_FUNCTION` and `BAD_ARGUMENT`, with what is wrong.
pub fn encode_call(function: &str, args: &str) -> Outcome<Vec<u8>> {
    let bad = |why: String| {
        Mistake::named(
            "BAD_FUNCTION",
            format!("the function {function:?} is not valid: {why}"),
        )
        .hint(
            "give the function's name and parameter types, as in --function \
             'transfer(address,uint256)', or give the encoded call with --call-data",
        )
    };
    let signature = crate::signature::function(function).map_err(bad)?;
    let types = signature
        .params
        .iter()
        .map(|it| it.type_name.parse::<DynSolType>());
    let types = types
        .collect::<Result<Vec<_>, _>>()
        .map_err(|it| bad(it.to_string()))?;
    let values = Reader(args).list(|i| types.get(i), None)?;
    if values.len() != types.len() {
        let why = format!(
            "wrong number of arguments: {function} takes {}, not {}",
            types.len(),
            values.len()
        );
        return Err(Mistake::named("BAD_ARGUMENT", why)
            .hint("separate the arguments with commas, as in --args 0x…,25000000"));
    }
    let encoded = DynSolValue::Tuple(values).abi_encode_params();
    Ok([&signature.selector[..], &encoded].concat())
}

fn bad_argument(arg: &str, why: &str) -> Mistake {
    Mistake::named(
        "BAD_ARGUMENT",
        format!("the argument {arg:?} is not valid: {why}"),
    )
}

/// The part of the argument list that has not been parsed yet.
struct Reader<'a>(&'a str);

impl<'a> Reader<'a> {
    fn eat(&mut self, wanted: char) -> bool {
        let rest = self.0.trim_start().strip_prefix(wanted);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    /// Reads values up to a closing bracket, or up to the end. Values beyond the expected types
    /// are read as texts, so that the caller can say how many there are.
    fn list<'t>(
        &mut self,
        types: impl Fn(usize) -> Option<&'t DynSolType>,
        close: Option<char>,
    ) -> Outcome<Vec<DynSolValue>> {
        let (whole, mut values) = (self.0, Vec::new());
        let ends = |reader: &mut Self| match close {
            Some(close) => reader.eat(close),
            None => reader.0.trim().is_empty(),
        };
        if ends(self) {
            return Ok(values);
        }
        loop {
            values.push(self.value(types(values.len()).unwrap_or(&DynSolType::String), close)?);
            if ends(self) {
                return Ok(values);
            }
            if !self.eat(',') {
                let why = match (self.0.trim(), close) {
                    ("", Some(close)) => format!("a {close} is missing"),
                    (rest, _) if rest.starts_with(']') => "it has too many ] brackets".into(),
                    (rest, _) => format!("a comma is missing before {rest:?}"),
                };
                return Err(bad_argument(whole, &why));
            }
        }
    }

    fn value(&mut self, of: &DynSolType, close: Option<char>) -> Outcome<DynSolValue> {
        let text = self.0;
        let counted = |items: Vec<_>, len: usize| match items.len() {
            found if found == len => Ok(items),
            found => Err(bad_argument(
                text,
                &format!("it must have {len} items, not {found}"),
            )),
        };
        Ok(match of {
            DynSolType::Array(item) if self.eat('[') => {
                DynSolValue::Array(self.list(|_| Some(item), Some(']'))?)
            }
            DynSolType::FixedArray(item, len) if self.eat('[') => {
                DynSolValue::FixedArray(counted(self.list(|_| Some(item), Some(']'))?, *len)?)
            }
            DynSolType::Tuple(types) if self.eat('(') => DynSolValue::Tuple(counted(
                self.list(|i| types.get(i), Some(')'))?,
                types.len(),
            )?),
            DynSolType::Array(_) | DynSolType::FixedArray(..) => {
                return Err(bad_argument(text, "write an array as [a,b]"));
            }
            DynSolType::Tuple(_) => return Err(bad_argument(text, "write a tuple as (a,b)")),
            DynSolType::String => DynSolValue::String(self.text(close)?),
            simple => scalar(simple, self.bare(close)?)?,
        })
    }

    /// A text in double quotes, in which `\"` is a quote; in single quotes; or in none.
    fn text(&mut self, close: Option<char>) -> Outcome<String> {
        let start = self.0.trim_start();
        if let Some(quoted) = start.strip_prefix('"') {
            let mut quotes = quoted.match_indices('"').map(|(at, _)| at);
            let end = quotes.find(|at| !quoted[..*at].ends_with('\\'));
            let end = end.ok_or_else(|| bad_argument(start, "a \" is missing"))?;
            self.0 = &quoted[end + 1..];
            return Ok(quoted[..end].replace("\\\"", "\""));
        }
        // An apostrophe only ends a text where a value can end.
        let is_end = |rest: &str| {
            rest.trim_start()
                .chars()
                .next()
                .is_none_or(|c| c == ',' || Some(c) == close)
        };
        if let Some(quoted) = start.strip_prefix('\'')
            && let Some((end, _)) = quoted
                .match_indices('\'')
                .find(|(at, _)| is_end(&quoted[at + 1..]))
        {
            self.0 = &quoted[end + 1..];
            return Ok(quoted[..end].to_owned());
        }
        self.bare(close).map(str::to_owned)
    }

    /// Everything up to the next comma or closing bracket that is not within brackets.
    fn bare(&mut self, close: Option<char>) -> Outcome<&'a str> {
        let (mut depth, in_tuple) = (0_usize, close == Some(')'));
        let end = self.0.find(|c| {
            let closes = c == ']' || (c == ')' && in_tuple);
            let ends = depth == 0 && (c == ',' || closes);
            depth = (depth + usize::from(c == '[' || (c == '(' && in_tuple)))
                .saturating_sub(closes.into());
            ends
        });
        let (bare, rest) = self.0.split_at(end.unwrap_or(self.0.len()));
        self.0 = rest;
        if depth > 0 || bare.matches('"').count() % 2 == 1 {
            let why = "a bracket or a quote is missing. If a string contains one, put the string \
                 in double quotes, and write \\\" for a quote inside it";
            return Err(bad_argument(bare, why));
        }
        Ok(bare.trim())
    }
}

fn scalar(of: &DynSolType, text: &str) -> Outcome<DynSolValue> {
    let bad = |why: &str| bad_argument(text, why);
    let bytes = || {
        let bytes = text
            .strip_prefix("0x")
            .and_then(|digits| hex::decode(digits).ok());
        bytes.ok_or_else(|| bad("write bytes as 0x followed by pairs of hexadecimal digits"))
    };
    match of {
        DynSolType::Address => Ok(DynSolValue::Address(checksummed(text)?.0.into())),
        DynSolType::Bool => match text {
            "true" | "false" => Ok(DynSolValue::Bool(text == "true")),
            _ => Err(bad("it must be true or false")),
        },
        DynSolType::Bytes => Ok(DynSolValue::Bytes(bytes()?)),
        DynSolType::FixedBytes(len) => match bytes()?.len() {
            found if found == *len => of.coerce_str(text).map_err(|e| bad(&e.to_string())),
            found => Err(bad(&format!("it must have {len} bytes, not {found}"))),
        },
        DynSolType::Uint(bits) | DynSolType::Int(bits) => number(of, text).ok_or_else(|| {
            let sign = if matches!(of, DynSolType::Uint(_)) {
                " and is not negative"
            } else {
                ""
            };
            bad(&format!(
                "it must be a whole number that fits into {bits} bits{sign}, such as 25000000, \
                 25e6 or 1.5 ether. A token's amount is counted in its smallest unit"
            ))
        }),
        other => Err(bad(&format!(
            "a value of type {other} can only be given with --call-data"
        ))),
    }
}

fn number(of: &DynSolType, text: &str) -> Option<DynSolValue> {
    let mut text = text.to_ascii_lowercase();
    // alloy would read a fraction or a unit after hexadecimal digits, and no digits as 0.
    if let Some(digits) = text.trim_start_matches(['-', '+']).strip_prefix("0x")
        && (digits.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
    {
        return None;
    }
    if text.ends_with("eth") {
        text.push_str("er");
    }
    of.coerce_str(&text).ok()
}

/// Parses an address that money is sent to. It must have its checksum, which reveals typing errors.
///
/// # Errors
/// `BAD_ADDRESS`, `ADDRESS_CHECKSUM`.
pub fn checksummed(text: &str) -> Outcome<ChainAddress> {
    let copy = "copy the address from the payee's wallet or from a block explorer";
    let bad = |reason, why: &str| {
        Mistake::named(
            reason,
            format!("the address {text:?} is not accepted: {why}"),
        )
        .hint(copy)
    };
    match text.parse::<ChainAddress>() {
        // An address without letters has no case, so it passes this check.
        Ok(address) if address.to_string() == text => Ok(address),
        Ok(_) => Err(bad(
            "ADDRESS_CHECKSUM",
            "it is all in one case, so it has no checksum that would reveal a typing error. Give \
             it in upper and lower case",
        )),
        Err(error @ ChainAddressError::Checksum) => {
            Err(bad("ADDRESS_CHECKSUM", &error.to_string()))
        }
        Err(error) => Err(bad("BAD_ADDRESS", &error.to_string())),
    }
}
