//! Reads and writes the JSON files of Safe's Transaction Builder.
//!
//! A file gives the same bytes as in the Builder, or is refused. The Builder itself replaces a call
//! that it cannot encode by a call without data, and says nothing.

use alloy_dyn_abi::{DynSolType, DynSolValue};
use quorate_chain::Doubt;
use quorate_chain::contracts::{Encoded, Label, OwnFile};
use quorate_ethereum_rules::batch::{MAX_CALLS, SPLIT_ADVICE};
use quorate_ethereum_rules::network::network_name;
use quorate_ethereum_rules::{Amount, Call, ChainAddress, Safe, abi, keccak};
use quorate_invoice::Finding;
use quorate_invoice::warning::item_error;
use quorate_protocol::message::Message;
use quorate_protocol::wire::ItemError;
use serde_json::{Value as Json, json};

use super::Named;
use super::decode::neutral;
use super::values::{self, quoted};
use crate::encoding::data;

/// The largest file, in bytes.
pub const MAX_FILE_LEN: usize = 1 << 20;

/// The most calls whose errors are listed.
const LISTED: usize = 20;

/// The most characters that are shown of a file's name, and of its description.
const LONGEST_TEXT: usize = 1_000;

/// Names are repeated for each item of an array, so those in deeper tuples are dropped.
const NAMED_LEVELS: usize = 8;

fn invalid(why: impl Into<Message>) -> ItemError {
    item_error("value", "BAD_BATCH_FILE", why)
}

pub(crate) fn read(
    bytes: &[u8],
    safe: &Safe,
    encoded: &mut Encoded,
) -> Result<Vec<Named>, ItemError> {
    if bytes.len() > MAX_FILE_LEN {
        return Err(invalid(
            "a Transaction Builder file may have 1 MiB, and this one is larger",
        ));
    }
    let text = quorate_crypto::file::text(bytes)
        .ok_or_else(|| invalid("the file is not text in UTF-8 or UTF-16"))?;
    let file: Json = serde_json::from_str(&text)
        .map_err(|why| invalid(format!("the file is not valid JSON: {why}. Give a file from the Transaction Builder, and not a spreadsheet")))?;
    let Some(listed) = file["transactions"].as_array().filter(|it| !it.is_empty()) else {
        return Err(invalid(
            "the file has no list named \"transactions\" with a call in it: give a file that the \
             Transaction Builder can open",
        ));
    };
    if listed.len() > MAX_CALLS {
        return Err(invalid(format!(
            "the file has {} calls, but a batch may have {MAX_CALLS}. {SPLIT_ADVICE}",
            listed.len()
        )));
    }
    check_origin(&file, safe, &mut encoded.warnings)?;
    let (mut calls, mut errors) = (Vec::new(), Vec::new());
    for (number, entry) in (1..).zip(listed) {
        let mut warn = |why| {
            encoded.warnings.push(Doubt::new(
                Finding::DataOverrides,
                Message::of_call(number, why),
            ))
        };
        let checked = |it: Named| {
            it.0.check(&safe.account)
                .map(|()| it)
                .map_err(|why| why.to_string())
        };
        match call(entry, &mut warn).and_then(checked) {
            Ok(named) => calls.push(named),
            Err(why) => errors.push(format!("call {number}: {why}")),
        }
    }
    let more = errors.len().saturating_sub(LISTED);
    errors.truncate(LISTED);
    errors.extend((more > 0).then(|| format!("and {more} more calls")));
    match errors.is_empty() {
        true => {
            encoded.file = Some(own_file(&file, &calls));
            Ok(calls)
        }
        false => Err(invalid(format!(
            "the file cannot be used:\n  {}",
            errors.join("\n  ")
        ))),
    }
}

fn own_file(file: &Json, calls: &[Named]) -> OwnFile {
    fn labels(inputs: &Json, levels: usize) -> Vec<Label> {
        let inputs = inputs
            .as_array()
            .filter(|_| levels > 0)
            .into_iter()
            .flatten();
        Vec::from_iter(inputs.map(|it| {
            let [of, name] = ["type", "name"].map(|key| it[key].as_str().unwrap_or_default());
            crate::signature::label(of, name, labels(&it["components"], levels - 1))
        }))
    }
    let texts = Vec::from_iter(["name", "description"].into_iter().filter_map(|key| {
        // A run of spaces could push words to the start of a terminal's next line.
        let mut text = crate::signature::one_line(file["meta"][key].as_str()?);
        if let Some((at, _)) = text.char_indices().nth(LONGEST_TEXT) {
            text.replace_range(at.., "…");
        }
        (!text.is_empty()).then(|| format!("the {key} {text:?}"))
    }));
    let mut own = OwnFile::default();
    if !texts.is_empty() {
        own.about = format!("Your file has {}", texts.join(" and "));
    }
    for (at, (call, function)) in calls.iter().enumerate() {
        if let Some(Ok(mut function)) = function.as_deref().map(crate::signature::function) {
            let inputs = &file["transactions"][at]["contractMethod"]["inputs"];
            function.labels = labels(inputs, NAMED_LEVELS);
            let key = (neutral(call.to), function.selector);
            own.functions.entry(key).or_insert(function);
        }
    }
    own
}

/// Checks for which chain and Safe the file was made, and whether it was edited since.
fn check_origin(file: &Json, safe: &Safe, warnings: &mut Vec<Doubt>) -> Result<(), ItemError> {
    let (chain, meta, own) = (&file["chainId"], &file["meta"], network_name(safe.chain_id));
    let in_text = chain
        .as_str()
        .map(str::trim)
        .and_then(|it| match it.strip_prefix("0x") {
            Some(digits) => u64::from_str_radix(digits, 16).ok(),
            None => it.parse().ok(),
        });
    match in_text.or(chain.as_u64()) {
        Some(id) if id == safe.chain_id => {}
        Some(id) => {
            let why = format!(
                "the file is for {}, but this cluster pays on {own}",
                network_name(id)
            );
            return Err(item_error("value", "WRONG_CHAIN", why));
        }
        None => warnings.push(Doubt::new(
            Finding::FileWithoutChain,
            format!(
                "the file has no valid chainId, so check that its addresses are those on {own}"
            ),
        )),
    }
    let named = meta["createdFromSafeAddress"].as_str().unwrap_or_default();
    let address = named.rsplit(':').next().unwrap_or_default().trim();
    match address.to_lowercase().parse::<ChainAddress>() {
        Ok(other) if other != safe.account => {
            let why = format!(
                "the file was made for the Safe {other}, but this cluster pays from {}",
                safe.account
            );
            return Err(item_error("value", "WRONG_SAFE", why));
        }
        Err(_) if !address.is_empty() => warnings.push(Doubt::new(
            Finding::FileWithoutSafe,
            format!(
                "the file names its Safe as {}, so check that it is meant for {}",
                quoted(named),
                safe.account
            ),
        )),
        _ => {}
    }
    let stated = meta["checksum"].as_str().filter(|it| !it.is_empty());
    // Early versions of the Builder included the batch's name in the checksum.
    if stated.is_some_and(|it| {
        [false, true]
            .iter()
            .all(|named| checksum(file, *named) != it)
    }) {
        let why = "the file was changed after the Transaction Builder saved it, because its checksum is wrong";
        warnings.push(Doubt::new(Finding::EditedFile, why));
    }
    Ok(())
}

fn checksum(file: &Json, has_name: bool) -> Json {
    fn serialise(json: &Json) -> String {
        match json {
            Json::Array(items) => format!(
                "[{}]",
                Vec::from_iter(items.iter().map(serialise)).join(",")
            ),
            Json::Object(fields) => {
                let mut keys = Vec::from_iter(fields.keys());
                keys.sort();
                let values = keys.iter().map(|it| serialise(&fields[*it]) + ",");
                format!("{{{}{}}}", json!(keys), String::from_iter(values))
            }
            plain => plain.to_string(),
        }
    }
    let mut file = file.clone();
    if let Some(meta) = file["meta"].as_object_mut() {
        meta.remove("checksum");
        meta.extend((!has_name).then(|| ("name".into(), Json::Null)));
    }
    data(&keccak(&[serialise(&file).as_bytes()]))
}

fn call(entry: &Json, warn: &mut dyn FnMut(&'static str)) -> Result<Named, String> {
    let to = values::address(entry["to"].as_str().ok_or("\"to\" is missing")?);
    let to = to.map_err(|why| format!("to: {why}"))?;
    if ![Json::Null, json!(0), json!("0")].contains(&entry["operation"]) {
        return Err(
            "it has an \"operation\" other than 0, but a batch cannot make delegate calls".into(),
        );
    }
    let amount = wei(&entry["value"]).map_err(|why| format!("value in wei: {why}"))?;
    let (method, inputs) = (&entry["contractMethod"], &entry["contractInputsValues"]);
    let function = match method["name"].as_str() {
        Some("receive" | "fallback") => None,
        Some(name) if !name.is_empty() => Some(signature(name, method)),
        _ if inputs.as_object().is_some_and(|it| !it.is_empty()) => {
            Some(Err("it has arguments, but no function's name".into()))
        }
        _ => None,
    };
    let encoded = function.clone().map(|it| encode(&it?, method, inputs));
    let data = match (&entry["data"], encoded) {
        (Json::String(raw), Some(_)) if raw == "0x" => {
            return Err("the Transaction Builder would not call the function, because \"data\" is \"0x\": set it to null".into());
        }
        (Json::String(raw), encoded) if !raw.is_empty() => {
            let raw = values::bytes(raw).map_err(|why| format!("data: {why}"))?;
            if encoded.is_some_and(|it| it.as_ref() != Ok(&raw)) {
                warn(
                    "the file's data is used, and is not the call of its function with its arguments",
                );
            }
            raw
        }
        (Json::String(_) | Json::Null, encoded) => encoded.transpose()?.unwrap_or_default(),
        _ => return Err("data: it must be hexadecimal digits in quotes, or null".into()),
    };
    let again = None;
    Ok((
        Call {
            to,
            amount,
            data,
            again,
        },
        function.and_then(Result::ok),
    ))
}

fn wei(value: &Json) -> Result<Amount, String> {
    let text = match value {
        Json::String(text) if !text.is_empty() => text,
        Json::String(_) | Json::Null => return Ok(Amount(0)),
        // A larger number may have been rounded by whatever wrote it.
        other => {
            let small = other.as_u64().filter(|it| *it < 1 << 53);
            return small
                .map(|it| Amount(it.into()))
                .ok_or("write the wei as digits in double quotes".into());
        }
    };
    let word = values::integer(&DynSolType::Uint(128), text)?.as_word();
    Ok(Amount(
        word.and_then(|it| abi::read_number(&it.0))
            .unwrap_or_default(),
    ))
}

/// The text from which the Builder computes the selector.
fn signature(name: &str, method: &Json) -> Result<String, String> {
    fn types(parameters: &Json) -> Option<String> {
        let each = parameters.as_array()?.iter().map(|it| {
            let named = it["type"].as_str()?;
            match named.strip_prefix("tuple") {
                Some(brackets) => Some(types(&it["components"])? + brackets),
                None => Some(named.to_owned()),
            }
        });
        Some(format!("({})", each.collect::<Option<Vec<_>>>()?.join(",")))
    }
    let types = types(&method["inputs"]).ok_or("the function has no valid list of \"inputs\"")?;
    let text = format!("{name}{types}");
    match crate::signature::function(&text) {
        Ok(parsed) if parsed.canonical == text && text.len() <= 2_048 => Ok(text),
        _ => Err(format!(
            "{} is not a function's signature with full types such as uint256, so the Transaction Builder would call another function",
            quoted(&text)
        )),
    }
}

fn encode(signature: &str, method: &Json, given: &Json) -> Result<Vec<u8>, String> {
    let function = crate::signature::function(signature)?;
    let arguments = function.params.iter().enumerate().map(|(at, parameter)| {
        let name = method["inputs"][at]["name"]
            .as_str()
            .filter(|it| !it.is_empty());
        let key = name.map_or(at.to_string(), str::to_owned);
        let of = parameter
            .type_name
            .parse::<DynSolType>()
            .map_err(|it| it.to_string())?;
        values::argument(&of, given.get(&key))
            .map_err(|why| format!("argument {} of {signature:.120}: {why}", quoted(&key)))
    });
    let arguments = DynSolValue::Tuple(arguments.collect::<Result<_, _>>()?);
    Ok([&function.selector[..], &arguments.abi_encode_params()].concat())
}

/// A file in which a Safe makes these calls to itself.
pub fn file(safe: &Safe, name: &str, calls: &[Vec<u8>], created_ms: u64) -> Json {
    let account = safe.account.to_string();
    let calls = calls
        .iter()
        .map(|it| json!({ "to": account, "value": "0", "data": data(it) }));
    let mut file = json!({
        "version": "1.0",
        "chainId": safe.chain_id.to_string(),
        "createdAt": created_ms,
        "meta": { "name": name, "description": "", "createdFromSafeAddress": account },
        "transactions": Json::from_iter(calls),
    });
    file["meta"]["checksum"] = checksum(&file, false);
    file
}

#[cfg(test)]
mod tests;
