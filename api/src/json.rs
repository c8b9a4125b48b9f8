//! Rejects JSON in which an object repeats a member.
//!
//! Derived `Deserialize` types do that themselves. Readers of dynamic JSON keep only the last
//! member, and would run a part of a request, so they call [`check_unique`] first.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

/// The most members of one object, which bounds the memory for their names.
const MEMBERS_MAX: usize = 256;

/// Checks that no object in `json` has two members with the same `canonical` name.
pub fn check_unique(json: &[u8], canonical: fn(&str) -> String) -> serde_json::Result<()> {
    Unique { canonical }.deserialize(&mut serde_json::Deserializer::from_slice(json))
}

#[derive(Clone, Copy)]
struct Unique {
    canonical: fn(&str) -> String,
}

impl<'de> DeserializeSeed<'de> for Unique {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Unique {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        let mut names = BTreeSet::new();
        while let Some(name) = object.next_key::<String>()? {
            if !names.insert((self.canonical)(&name)) {
                let shown: String = name.escape_default().take(64).collect();
                return Err(Error::custom(format!("duplicate field `{shown}`")));
            }
            if names.len() > MEMBERS_MAX {
                return Err(Error::custom(format!("an object has over {MEMBERS_MAX} fields")));
            }
            object.next_value_seed(self)?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<(), A::Error> {
        while array.next_element_seed(self)?.is_some() {}
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(json: &str) -> Result<(), String> {
        check_unique(json.as_bytes(), str::to_owned).map_err(|error| error.to_string())
    }

    #[test]
    fn a_name_may_recur_only_in_another_object() {
        assert_eq!(check(r#"{"a": [{"a": "a"}, {"a": null}, true, 1, -1, 0.5]}"#), Ok(()));
        for json in [r#"{"a": null, "a": 1}"#, r#"[{"b": {"a": 1, "\u0061": 1}}]"#] {
            assert!(check(json).unwrap_err().starts_with("duplicate field `a`"), "{json}");
        }
    }

    #[test]
    fn very_wide_and_very_deep_values_are_rejected() {
        let members = Vec::from_iter((0..=MEMBERS_MAX).map(|name| format!("\"{name}\": 0")));
        assert!(check(&format!("{{{}}}", members.join(","))).unwrap_err().contains("over 256"));
        assert!(check(&"[".repeat(100_000)).unwrap_err().contains("recursion limit"));
    }
}
