//! A fast reader for canonical statements. In the canonical encoding the fields appear in ascending
//! order, so they can be read in one pass without decoding the whole message first.

/// The unread fields of a protobuf message. They must be canonical: in ascending order, not
/// unknown, repeated or set to their default, and with numbers in the fewest bytes. Otherwise a
/// method returns `None`, and the caller must discard everything that it has read.
pub struct Fields<'a>(&'a [u8]);

/// The protobuf wire types of a varint and of a length-delimited field.
const NUMBER: u8 = 0;
const DELIMITED: u8 = 2;

impl<'a> Fields<'a> {
    pub(super) fn new(message: &'a [u8]) -> Self {
        Self(message)
    }

    /// Checks that no bytes are left.
    pub(super) fn end(&self) -> Option<()> {
        self.0.is_empty().then_some(())
    }

    /// The number in a field; 0 when it is absent.
    pub(super) fn number(&mut self, field: u8) -> Option<u64> {
        match self.chosen_number(field)? {
            None => Some(0),
            Some(number) => (number != 0).then_some(number),
        }
    }

    /// The number in a `oneof` field, where 0 is encoded like any other number.
    pub(super) fn chosen_number(&mut self, field: u8) -> Option<Option<u64>> {
        match self.is_next(field, NUMBER) {
            true => Some(Some(self.varint()?)),
            false => Some(None),
        }
    }

    /// The bytes in a field; empty when it is absent.
    pub(super) fn bytes(&mut self, field: u8) -> Option<&'a [u8]> {
        match self.delimited(field)? {
            None => Some(&[]),
            Some(bytes) => (!bytes.is_empty()).then_some(bytes),
        }
    }

    /// The text in a field; empty when it is absent.
    pub(super) fn text(&mut self, field: u8) -> Option<&'a str> {
        str::from_utf8(self.bytes(field)?).ok()
    }

    /// The message in a field, if there is one: it may be empty.
    pub(super) fn message(&mut self, field: u8) -> Option<Option<Self>> {
        Some(self.delimited(field)?.map(Self))
    }

    fn delimited(&mut self, field: u8) -> Option<Option<&'a [u8]>> {
        if !self.is_next(field, DELIMITED) {
            return Some(None);
        }
        let len = usize::try_from(self.varint()?).ok()?;
        let (bytes, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(Some(bytes))
    }

    /// Whether this field comes next. If it does, its key is consumed. Keys up to field 15 are one
    /// byte, and no statement has more fields.
    fn is_next(&mut self, field: u8, kind: u8) -> bool {
        match self.0 {
            [key, rest @ ..] if *key == field << 3 | kind => {
                self.0 = rest;
                true
            }
            _ => false,
        }
    }

    fn varint(&mut self) -> Option<u64> {
        // Lengths, mostly: one byte.
        if let [byte @ ..0x80, rest @ ..] = self.0 {
            self.0 = rest;
            return Some(u64::from(*byte));
        }
        let mut number = 0;
        for (place, byte) in self.0.iter().enumerate() {
            let bits = u64::from(byte & 0x7f);
            let shift = 7 * u32::try_from(place).ok()?;
            // The tenth byte has room for one bit.
            if shift > 63 || (shift == 63 && bits > 1) {
                return None;
            }
            number |= bits << shift;
            if byte & 0x80 == 0 {
                self.0 = &self.0[place + 1..];
                // A zero at the end could be left out.
                return (*byte != 0).then_some(number);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Field 1 as a number, then as bytes, each with nothing behind it.
    fn read(message: &[u8]) -> [Option<()>; 2] {
        let mut numbers = Fields::new(message);
        let mut bytes = Fields::new(message);
        [
            numbers.number(1).and_then(|_| numbers.end()),
            bytes.bytes(1).and_then(|_| bytes.end()),
        ]
    }

    #[test]
    fn numbers_of_every_length_are_read() {
        for shift in 0..64 {
            for number in [1 << shift, u64::MAX >> shift] {
                let mut message = vec![1 << 3];
                prost::encoding::encode_varint(number, &mut message);
                assert_eq!(Fields::new(&message).number(1), Some(number));
            }
        }
    }

    #[test]
    fn one_form_is_read() {
        assert_eq!(read(&[]), [Some(()); 2]);
        assert_eq!(read(&[0x08, 1]), [Some(()), None]);
        assert_eq!(read(&[0x0a, 1, 7]), [None, Some(())]);
        let others: [&[u8]; 9] = [
            // The default value.
            &[0x08, 0],
            &[0x0a, 0],
            // More bytes than it takes, and more than there can be.
            &[0x08, 0x81, 0],
            &[0x0a, 0x81, 0, 7],
            &[0x08, 255, 255, 255, 255, 255, 255, 255, 255, 255, 2],
            // Not to its end.
            &[0x08, 0x81],
            &[0x0a, 2, 7],
            // Twice, and another field.
            &[0x08, 1, 0x08, 1],
            &[0x10, 1],
        ];
        for other in others {
            assert_eq!(read(other), [None; 2], "{other:?}");
        }
    }
}
