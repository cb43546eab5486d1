//! Counts the items of a large request before it is decoded. An empty item takes two bytes on the wire,
//! and a hundred times as many in memory.

use std::sync::LazyLock;

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{DescriptorPool, MessageDescriptor};
use quorate_node_common::shared::status::{ApiError, invalid};

/// The flag and the length before each message of gRPC.
pub(super) const HEADER_LEN: usize = 5;

/// The most elements in all lists of a request together, at any depth. No valid request has more.
const MOST_ELEMENTS: usize = 200_000;

/// Our requests are not nested as deeply as this.
const MOST_DEPTH: usize = 8;

/// The uncompressed messages of a request's body. The service refuses whatever else it has.
pub(super) fn messages(mut body: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let ([0, len @ ..], rest) = body.split_first_chunk::<HEADER_LEN>()? else {
            return None;
        };
        let message;
        (message, body) = rest.split_at_checked(u32::from_be_bytes(*len) as usize)?;
        Some(message)
    })
}

/// Adds the elements of a message's lists to `count`. It stops where decoding would fail.
fn add(kind: &MessageDescriptor, mut bytes: &[u8], depth: usize, count: &mut usize) -> Option<()> {
    while !bytes.is_empty() && *count <= MOST_ELEMENTS {
        let (number, wire_type) = decode_key(&mut bytes).ok()?;
        if wire_type != WireType::LengthDelimited {
            skip_field(wire_type, number, &mut bytes, DecodeContext::default()).ok()?;
            continue;
        }
        let len = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
        let content;
        (content, bytes) = bytes.split_at_checked(len)?;
        let Some(field) = kind.get_field(number) else {
            continue;
        };
        *count += usize::from(field.is_list());
        if let Some(inner) = field.kind().as_message() {
            add(inner, content, depth.checked_sub(1)?, count)?;
        }
    }
    Some(())
}

fn request_of(path: &str) -> Option<MessageDescriptor> {
    static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
        DescriptorPool::decode(quorate_grpc::FILE_DESCRIPTOR_SET).unwrap_or_default()
    });
    let (service, name) = path.strip_prefix('/')?.split_once('/')?;
    let service = POOL.get_service_by_name(service)?;
    let method = service.methods().find(|method| method.name() == name)?;
    Some(method.input())
}

/// Refuses a request to this path that has far more items than any method takes.
pub(super) fn check(path: &str, body: &[u8]) -> Result<(), ApiError> {
    if body.len() <= 2 * MOST_ELEMENTS {
        return Ok(());
    }
    let Some(kind) = request_of(path) else {
        return Ok(());
    };
    let mut count = 0;
    for message in messages(body) {
        add(&kind, message, MOST_DEPTH, &mut count);
    }
    match count {
        ..=MOST_ELEMENTS => Ok(()),
        _ => Err(invalid(
            "items",
            format!(
                "the lists of this request have more than {MOST_ELEMENTS} elements: send it in parts"
            ),
        )),
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use quorate_protocol::wire::request_item::What;
    use quorate_protocol::wire::{CallsOrder, CreateRequestsRequest, RequestItem};

    use super::*;

    #[test]
    fn items_are_counted_at_every_depth() {
        let passes = |items: usize, calls: usize| {
            let order = CallsOrder {
                calls: vec![Default::default(); calls],
                ..Default::default()
            };
            let item = RequestItem {
                what: Some(What::Calls(order)),
                ..Default::default()
            };
            let request = CreateRequestsRequest {
                items: vec![item; items],
                lifetime_ms: 7,
            };
            let message = request.encode_to_vec();
            let body = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
            check("/quorate.v1.RequestService/CreateRequests", &body).is_ok()
        };
        assert!(passes(1_000, 199) && passes(MOST_ELEMENTS, 0));
        assert!(!passes(MOST_ELEMENTS + 1, 0) && !passes(1, MOST_ELEMENTS));
    }
}
