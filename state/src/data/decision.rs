//! Decides the effect of an operation on a row.
//!
//! The decision is a pure function of the operation and the current row. The entry's batch then
//! applies it.

use api::limits::{KEY_BYTES_MAX, VALUE_BYTES_HARD_MAX};
use api::{Operation, Verdict};
use bytes::{Bytes, BytesMut};

use crate::format::row::Row;

/// The effect and the result of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Decision {
    /// What happens to the row.
    pub change: Change,
    /// The verdict to report to the client.
    pub verdict: Verdict,
    /// Which value the result includes.
    pub reply: Reply,
}

/// What happens to a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The row stays as it is.
    Keep,
    /// The row is written with this value and a new version.
    Write(Bytes),
    /// The row is removed.
    Remove,
}

/// Which value a result includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// No value.
    Nothing,
    /// The row's value before the operation.
    Present,
    /// The value that was written.
    Written,
}

/// Decides what `operation` does to the row `present`.
pub(crate) fn decide(operation: &Operation, present: Option<&Row<'_>>) -> Decision {
    // The format's limits are checked again here: an oversized key or value must not reach the
    // tables, whatever the proposing node accepted.
    if operation.key().len() > KEY_BYTES_MAX {
        return keep(Verdict::TooLarge);
    }

    match operation {
        Operation::Put { condition, .. } | Operation::Delete { condition, .. }
            if !condition.holds(present.map(|row| (row.version, row.value))) =>
        {
            Decision { reply: Reply::Present, ..keep(Verdict::Mismatch) }
        }
        Operation::Put { value, .. } => write(value.clone()),
        Operation::PutValue { value, .. } => match present {
            None => write(value.clone()),
            Some(row) if row.value == value => keep(Verdict::Already),
            Some(_) => keep(Verdict::Conflict),
        },
        Operation::Delete { .. } => match present {
            None => keep(Verdict::NotFound),
            Some(_) => Decision { reply: Reply::Present, ..remove() },
        },
        Operation::DeleteValue { value, .. } => match present {
            None => keep(Verdict::NotFound),
            Some(row) if row.value == value => remove(),
            Some(_) => keep(Verdict::Conflict),
        },
        Operation::Append { value, bytes_max, .. } => append(present, value, *bytes_max),
        Operation::Increment { by, .. } => increment(present, *by),
    }
}

/// Parses a row's value as a decimal integer. A missing row counts as 0.
pub(crate) fn number_in(row: Option<&Row<'_>>) -> Option<i64> {
    row.map_or(Some(0), |row| str::from_utf8(row.value).ok()?.parse().ok())
}

fn increment(present: Option<&Row<'_>>, by: i64) -> Decision {
    let Some(number) = number_in(present) else { return keep(Verdict::Conflict) };
    let Some(sum) = number.checked_add(by) else { return keep(Verdict::TooLarge) };
    Decision { reply: Reply::Written, ..write(sum.to_string().into()) }
}

fn append(present: Option<&Row<'_>>, more: &Bytes, bytes_max: u32) -> Decision {
    let present = present.map_or(&[][..], |row| row.value);
    let length = present.len() + more.len();
    if length > bytes_max as usize || length > VALUE_BYTES_HARD_MAX {
        return keep(Verdict::TooLarge);
    }
    let mut whole = BytesMut::with_capacity(length);
    whole.extend_from_slice(present);
    whole.extend_from_slice(more);
    Decision { reply: Reply::Written, ..write(whole.freeze()) }
}

fn keep(verdict: Verdict) -> Decision {
    Decision { change: Change::Keep, verdict, reply: Reply::Nothing }
}

fn write(value: Bytes) -> Decision {
    if value.len() > VALUE_BYTES_HARD_MAX {
        return keep(Verdict::TooLarge);
    }
    Decision { change: Change::Write(value), verdict: Verdict::Done, reply: Reply::Nothing }
}

fn remove() -> Decision {
    Decision { change: Change::Remove, verdict: Verdict::Done, reply: Reply::Nothing }
}

#[cfg(test)]
mod tests {
    use api::{CollectionId, Condition};

    use super::*;

    const KEY: Bytes = Bytes::from_static(b"key");
    const OLD: Bytes = Bytes::from_static(b"old");
    const NEW: Bytes = Bytes::from_static(b"new");

    fn row() -> Row<'static> {
        Row::new(CollectionId(1), &KEY, 7, b"old")
    }

    fn mismatch() -> Decision {
        Decision { reply: Reply::Present, ..keep(Verdict::Mismatch) }
    }

    #[test]
    fn a_put_writes_if_its_condition_holds() {
        let put = |condition| Operation::Put { key: KEY, value: NEW, condition };
        let cases = [
            (Condition::Always, true, true),
            (Condition::Absent, false, true),
            (Condition::Version(7), true, false),
            (Condition::Version(8), false, false),
            (Condition::Version(0), false, true),
            (Condition::Value(OLD), true, false),
            (Condition::Value(NEW), false, false),
        ];
        for (condition, on_row, on_none) in cases {
            let expected = |holds| if holds { write(NEW) } else { mismatch() };
            let put = put(condition);
            assert_eq!(decide(&put, Some(&row())), expected(on_row), "{put:?} on a row");
            assert_eq!(decide(&put, None), expected(on_none), "{put:?} on none");
            assert_eq!(put.creates_row(), on_none, "{put:?}");
        }
    }

    #[test]
    fn a_blind_write_comes_to_the_same_whatever_row_is_there() {
        let always = Operation::Put { key: KEY, value: NEW, condition: Condition::Always };
        assert_eq!(decide(&always, None).change, Change::Write(NEW));
        assert_eq!(decide(&always, Some(&row())), decide(&always, None));
        let value = vec![0; VALUE_BYTES_HARD_MAX + 1].into();
        let long = Operation::Put { key: KEY, value, condition: Condition::Always };
        assert_eq!(decide(&long, None), keep(Verdict::TooLarge));
    }

    #[test]
    fn a_delete_checks_its_condition_first() {
        let delete = |condition| Operation::Delete { key: KEY, condition };
        let removed = Decision { reply: Reply::Present, ..remove() };
        assert_eq!(decide(&delete(Condition::Always), Some(&row())), removed);
        assert_eq!(decide(&delete(Condition::Version(7)), Some(&row())), removed);
        assert_eq!(decide(&delete(Condition::Version(1)), Some(&row())), mismatch());
        assert_eq!(decide(&delete(Condition::Version(1)), None), mismatch());
        assert_eq!(decide(&delete(Condition::Always), None), keep(Verdict::NotFound));
        assert_eq!(decide(&delete(Condition::Version(0)), None), keep(Verdict::NotFound));
    }

    #[test]
    fn values_are_verified_before_they_count_as_the_same() {
        let put = |value| Operation::PutValue { key: KEY, value };
        let delete = |value| Operation::DeleteValue { key: KEY, value };
        assert_eq!(decide(&put(NEW), None), write(NEW));
        assert_eq!(decide(&put(OLD), Some(&row())), keep(Verdict::Already));
        assert_eq!(decide(&put(NEW), Some(&row())), keep(Verdict::Conflict));
        assert_eq!(decide(&delete(OLD), Some(&row())), remove());
        assert_eq!(decide(&delete(NEW), Some(&row())), keep(Verdict::Conflict));
        assert_eq!(decide(&delete(OLD), None), keep(Verdict::NotFound));
    }

    #[test]
    fn an_append_stops_at_its_limit_and_at_the_hard_one() {
        let append = |value: Bytes, bytes_max| Operation::Append { key: KEY, value, bytes_max };
        let written =
            |value: &'static str| Decision { reply: Reply::Written, ..write(value.into()) };
        assert_eq!(decide(&append(NEW, 6), Some(&row())), written("oldnew"));
        assert_eq!(decide(&append(NEW, 5), Some(&row())), keep(Verdict::TooLarge));
        assert_eq!(decide(&append(NEW, 3), None), written("new"));
        let hard = Bytes::from(vec![0; VALUE_BYTES_HARD_MAX]);
        assert_eq!(decide(&append(hard, u32::MAX), Some(&row())), keep(Verdict::TooLarge));
    }

    #[test]
    fn nothing_longer_than_the_format_allows_is_written() {
        let put = |key: usize, value: usize| Operation::Put {
            key: vec![b'k'; key].into(),
            value: vec![b'v'; value].into(),
            condition: Condition::Always,
        };
        let verdict = |put| decide(&put, None).verdict;
        assert_eq!(verdict(put(KEY_BYTES_MAX, VALUE_BYTES_HARD_MAX)), Verdict::Done);
        assert_eq!(verdict(put(KEY_BYTES_MAX + 1, 0)), Verdict::TooLarge);
        assert_eq!(verdict(put(1, VALUE_BYTES_HARD_MAX + 1)), Verdict::TooLarge);
    }
}
