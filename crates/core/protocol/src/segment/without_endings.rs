//! Decodes a batch's messages exactly as nodes before protocol 10 do, which skip the field `ending`.
//!
//! A liar could otherwise put a malformed ending, or one behind a vote, into a message. Older nodes
//! would record that vote and newer nodes would not, so their states would differ.

use prost::bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType, skip_field};
use prost::{DecodeError, Message};

use crate::wire::{LogMessage, LogMessages};

/// The number of the field `LogMessage.ending`.
const ENDING: u32 = 19;

#[derive(Message)]
struct OlderMessages {
    #[prost(message, repeated, tag = "1")]
    messages: Vec<OlderMessage>,
}

#[derive(Debug, Default)]
struct OlderMessage(LogMessage);

impl Message for OlderMessage {
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        match tag {
            ENDING => skip_field(wire_type, tag, buf, context),
            _ => self.0.merge_field(tag, wire_type, buf, context),
        }
    }

    fn encode_raw(&self, buf: &mut impl BufMut) {
        self.0.encode_raw(buf);
    }

    fn encoded_len(&self) -> usize {
        self.0.encoded_len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

pub(super) fn decode(bytes: &[u8]) -> Result<LogMessages, DecodeError> {
    let older = OlderMessages::decode(bytes)?.messages.into_iter();
    Ok(LogMessages {
        messages: older.map(|message| message.0).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::log_message::Said;

    #[test]
    fn an_ending_behind_a_note_neither_hides_it_nor_voids_the_batch() {
        // One message with the note "x", and then field 19 as a number or as an empty statement.
        for bytes in [
            b"\x0a\x06\x52\x01x\x98\x01\x07",
            b"\x0a\x06\x52\x01x\x9a\x01\x00",
        ] {
            let read = decode(bytes).unwrap();
            assert!(matches!(read.messages[0].said, Some(Said::Note(_))));
            assert_ne!(LogMessages::decode(&bytes[..]).ok(), Some(read));
        }
    }
}
