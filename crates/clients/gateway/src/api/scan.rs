//! Checks a JSON body without building any of it: its lists must not be too long, and its numbers must
//! be exact. A short row takes a hundred times its size once it is built.

use std::fmt;

use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};

/// No method takes a longer list.
const MOST_IN_LIST: usize = 20_000;

/// The most objects and the most values in a body. The longest list of rows has fewer.
const MOST_OBJECTS: usize = 70_000;
const MOST_VALUES: usize = 400_000;

#[derive(Default)]
struct Counts {
    objects: usize,
    values: usize,
}

/// Looks at the value of the field with this name.
struct Scan<'a> {
    name: &'a str,
    counts: &'a mut Counts,
}

impl Scan<'_> {
    /// A vote for a number that was rounded on its way would be a dissent, which gets the trustee banned.
    fn inexact<E: Error>(&self) -> Result<(), E> {
        Err(E::custom(format!(
            "{} must be a whole number, not negative, and in quotes from 2^53 on",
            self.name
        )))
    }
}

impl<'de> DeserializeSeed<'de> for Scan<'_> {
    type Value = ();

    fn deserialize<D: serde::Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        self.counts.values += 1;
        if self.counts.values > MOST_VALUES || self.counts.objects > MOST_OBJECTS {
            return Err(D::Error::custom(
                "it has too many items, so send it in parts",
            ));
        }
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Scan<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<(), E> {
        if number < 1 << 53 {
            Ok(())
        } else {
            self.inexact()
        }
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<(), E> {
        self.inexact()
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<(), E> {
        self.inexact()
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let Self { name, counts } = self;
        for _ in 0..=MOST_IN_LIST {
            if list.next_element_seed(Scan { name, counts })?.is_none() {
                return Ok(());
            }
        }
        Err(A::Error::custom(format!(
            "{name} has too many items, so send it in parts"
        )))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let counts = self.counts;
        counts.objects += 1;
        while let Some(name) = fields.next_key::<String>()? {
            fields.next_value_seed(Scan {
                name: &name,
                counts,
            })?;
        }
        Ok(())
    }
}

/// Checks that a body is one object that may be built.
pub(super) fn check(body: &[u8]) -> Result<(), serde_json::Error> {
    let mut json = serde_json::Deserializer::from_slice(body);
    let scan = Scan {
        name: "",
        counts: &mut Counts::default(),
    };
    serde::Deserializer::deserialize_map(&mut json, scan)?;
    json.end()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_list_passes_and_no_longer_one_at_any_depth() {
        let list = |item: &str, count| format!("[{}]", vec![item; count].join(","));
        let passes = |items: String| check(format!("{{\"items\": {items}}}").as_bytes()).is_ok();
        let row =
            r#"{"txId": "a", "memo": "", "order": {"payee": "b", "amount": "1", "asset": "c"}}"#;
        assert!(passes(list(row, MOST_IN_LIST)));
        assert!(!passes(list("{}", MOST_IN_LIST + 1)));
        assert!(!passes(list(&list("{}", 1_000), 1_000)));
    }
}
