//! Converts protobuf messages to JSON, with the field names of the .proto files.
//!
//! Every field is present, bytes are hexadecimal, and enum values have no prefix. Numbers that were
//! voted for and amounts of money are strings, as in protobuf's own JSON, because jq and JavaScript
//! round numbers above 2^53. Times, revisions and nonces stay below that limit, so they are
//! numbers. A value that is a payment or a call also gets a `call` field that describes it.

use std::sync::LazyLock;

use prost::Message;
use prost_reflect::{
    DescriptorPool, DynamicMessage, EnumDescriptor, FieldDescriptor, Kind, MapKey, ReflectMessage,
    Value,
};
use quorate_wire::v1::PayloadEncoding;
use serde_json::{Map, Value as Json, json};

use super::words::call_text;

static POOL: LazyLock<Option<DescriptorPool>> =
    LazyLock::new(|| DescriptorPool::decode(quorate_grpc::BARE_DESCRIPTOR_SET).ok());

/// A message of package `quorate.v1` by its name.
pub fn message_json(name: &str, message: &impl Message) -> Json {
    message_json_as(PayloadEncoding::Unspecified, name, message)
}

/// Like [`message_json`], for a message that does not carry the encoding of its values.
pub fn message_json_as(encoding: PayloadEncoding, name: &str, message: &impl Message) -> Json {
    POOL.as_ref()
        .and_then(|pool| pool.get_message_by_name(&format!("quorate.v1.{name}")))
        .and_then(|descriptor| DynamicMessage::decode(descriptor, &*message.encode_to_vec()).ok())
        .map_or(Json::Null, |message| object(encoding, &message))
}

fn object(encoding: PayloadEncoding, message: &DynamicMessage) -> Json {
    let mut map = Map::new();
    // A ballot carries the encoding of its values in its rules.
    let own = message.get_field_by_name("rules").and_then(|rules| {
        let encoding = rules.as_message()?.get_field_by_name("encoding")?;
        PayloadEncoding::try_from(encoding.as_enum_number()?).ok()
    });
    let encoding = own.unwrap_or(encoding);
    for field in message.descriptor().fields() {
        // Of a oneof only the member that is set says anything.
        if field.containing_oneof().is_some() && !message.has_field(&field) {
            continue;
        }
        let is_message = matches!(field.kind(), Kind::Message(_));
        let json =
            if is_message && !field.is_list() && !field.is_map() && !message.has_field(&field) {
                Json::Null
            } else {
                match message.get_field(&field).as_ref() {
                    Value::U64(exact) if is_exact(&field) => json!(exact.to_string()),
                    found => value(encoding, found, &field.kind()),
                }
            };
        map.insert(field.name().to_owned(), json);
    }
    if message.descriptor().name() == "Choice"
        && let Some(data) = message.get_field_by_name("data")
        && let Some(call) = data.as_bytes().and_then(|data| call_text(encoding, data))
    {
        map.insert("call".into(), json!(call));
    }
    Json::Object(map)
}

/// Whether a 64-bit field says what was voted for, or an amount.
fn is_exact(field: &FieldDescriptor) -> bool {
    let message = field.parent_message();
    field.name().ends_with("wei") || (message.name() == "Choice" && field.name() == "number")
}

fn value(encoding: PayloadEncoding, found: &Value, kind: &Kind) -> Json {
    match found {
        Value::Bool(x) => json!(x),
        Value::I32(x) => json!(x),
        Value::I64(x) => json!(x),
        Value::U32(x) => json!(x),
        Value::U64(x) => json!(x),
        Value::F32(x) => json!(x),
        Value::F64(x) => json!(x),
        Value::String(x) => json!(x),
        Value::Bytes(x) => json!(hex::encode(x)),
        Value::EnumNumber(number) => match kind {
            Kind::Enum(descriptor) => enum_name(descriptor, *number),
            _ => json!(number),
        },
        Value::Message(message) => object(encoding, message),
        Value::List(items) => items
            .iter()
            .map(|item| value(encoding, item, kind))
            .collect(),
        Value::Map(entries) => {
            let entries = entries
                .iter()
                .map(|(key, item)| (map_key(key), value(encoding, item, kind)));
            Json::Object(entries.collect())
        }
    }
}

fn map_key(key: &MapKey) -> String {
    match key {
        MapKey::Bool(x) => x.to_string(),
        MapKey::I32(x) => x.to_string(),
        MapKey::I64(x) => x.to_string(),
        MapKey::U32(x) => x.to_string(),
        MapKey::U64(x) => x.to_string(),
        MapKey::String(x) => x.clone(),
    }
}

/// `BALLOT_STATE_CONFIRMED` of `BallotState` is `CONFIRMED`; the prefix is that of
/// the value 0, as the style guide asks.
fn enum_name(descriptor: &EnumDescriptor, number: i32) -> Json {
    let zero = descriptor.default_value();
    let prefix = zero.name().strip_suffix("UNSPECIFIED").unwrap_or_default();
    match descriptor.get_value(number) {
        Some(known) => json!(known.name().strip_prefix(prefix).unwrap_or(known.name())),
        None => json!(number),
    }
}

#[cfg(test)]
mod tests {
    use quorate_wire::v1;

    use super::*;

    #[test]
    fn fields_keep_their_names_and_are_always_there() {
        let json = message_json("Ballot", &v1::Ballot::default());
        let names: Vec<_> = json.as_object().unwrap().keys().cloned().collect();
        // Scripts rely on these: add, never rename.
        let mut expected = [
            "tx_id",
            "state",
            "since_ms",
            "opened_ms",
            "rules",
            "tally",
            "trustees",
            "votes_missing",
            "reachable",
            "any_reachable",
            "started",
            "deadline_ms",
            "value",
            "submission",
            "violations",
            "reason",
            "revision",
            "path",
            "continued_as",
            "failure",
            "undone_ms",
            "advice",
            "replaceable",
            "cancelled_by",
            "given_up_by",
            "promised_by",
        ];
        let mut names: Vec<_> = names.iter().map(String::as_str).collect();
        names.sort_unstable();
        expected.sort_unstable();
        assert_eq!(names, expected);
        assert_eq!(json["state"], "UNSPECIFIED");
        assert_eq!(json["value"], Json::Null);
    }

    #[test]
    fn values_are_readable_and_exact() {
        let ballot = v1::Ballot {
            state: v1::BallotState::AbortedByzantine.into(),
            value: Some(v1::Choice {
                kind: Some(v1::choice::Kind::Number(u64::MAX)),
            }),
            tally: vec![v1::Tally {
                value: Some(v1::Choice {
                    kind: Some(v1::choice::Kind::Data(vec![0xde, 0xad])),
                }),
                count: 2,
            }],
            ..Default::default()
        };
        let json = message_json("Ballot", &ballot);
        assert_eq!(json["state"], "ABORTED_BYZANTINE");
        assert_eq!(json["value"], json!({ "number": "18446744073709551615" }));
        assert_eq!(json["tally"][0]["value"], json!({ "data": "dead" }));
        assert_eq!(json["tally"][0]["count"], 2);
    }

    #[test]
    fn a_value_that_pays_says_so_where_values_are_calls() {
        let call = quorate_ethereum_rules::Call {
            to: quorate_ethereum_rules::ChainAddress([7; 20]),
            amount: quorate_ethereum_rules::Amount(17),
            data: Vec::new(),
            again: None,
        };
        let value = v1::Choice {
            kind: Some(v1::choice::Kind::Data(call.to_value())),
        };
        let mut ballot = v1::Ballot {
            value: Some(value.clone()),
            rules: Some(v1::RulesSummary::default()),
            ..Default::default()
        };
        let json = message_json("Ballot", &ballot);
        assert_eq!(json["value"].get("call"), None);
        if let Some(rules) = &mut ballot.rules {
            rules.set_encoding(PayloadEncoding::EvmCall);
        }
        let json = message_json("Ballot", &ballot);
        assert_eq!(json["value"]["call"], call.to_string());
        assert_eq!(json["value"]["data"], hex::encode(call.to_value()));
        let json = message_json_as(PayloadEncoding::EvmCall, "Choice", &value);
        assert_eq!(json["call"], call.to_string());
    }
}
