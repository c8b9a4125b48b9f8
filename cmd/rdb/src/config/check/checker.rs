//! Typed access to the merged settings, for their validation.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::config::Merged;
use crate::config::setting::Setting;
use crate::config::value::Value;

/// Reads typed values from the merged settings, and collects validation errors.
pub(super) struct Checker<'a> {
    pub(super) merged: &'a Merged,
    pub(super) problems: Vec<String>,
}

impl Checker<'_> {
    pub(super) fn reject(&mut self, setting: &Setting, reason: &str) {
        self.problems.push(format!("{}: {reason}", setting.name()));
    }

    pub(super) fn optional<T>(
        &self,
        setting: &Setting,
        read: fn(&Value) -> Option<T>,
    ) -> Option<T> {
        self.merged.value(setting).and_then(read)
    }

    pub(super) fn required<T>(
        &mut self,
        setting: &Setting,
        read: fn(&Value) -> Option<T>,
    ) -> Option<T> {
        let value = self.optional(setting, read);
        if value.is_none() {
            let flag = setting.flag();
            let variable = setting.variable();
            let hint = format!("set it in the configuration file, with --{flag} or {variable}");
            self.problems.push(format!("{} is not set: {hint}", setting.name()));
        }
        value
    }

    pub(super) fn is_on(&self, setting: &Setting) -> bool {
        self.merged.value(setting) == Some(&Value::Switch(true))
    }

    pub(super) fn address(&self, setting: &Setting) -> SocketAddr {
        match self.merged.value(setting) {
            Some(Value::Address(address)) => *address,
            other => unreachable!("{} has a default address, found {other:?}", setting.name()),
        }
    }

    pub(super) fn duration(&self, setting: &Setting) -> Duration {
        match self.merged.value(setting) {
            Some(Value::Duration(duration)) => *duration,
            other => unreachable!("{} has a default duration, found {other:?}", setting.name()),
        }
    }

    /// Reads a size in bytes, a count, or a fraction in millionths.
    pub(super) fn number(&self, setting: &Setting) -> u64 {
        match self.merged.value(setting) {
            Some(Value::Size(number) | Value::Count(number)) => *number,
            Some(Value::Fraction(fraction)) => fraction.scale(1_000_000),
            other => unreachable!("{} has a default number, found {other:?}", setting.name()),
        }
    }

    pub(super) fn within(&mut self, setting: &Setting, range: RangeInclusive<u64>) -> u64 {
        let number = self.number(setting);
        if !range.contains(&number) {
            let written = |number| match self.merged.value(setting) {
                Some(Value::Size(_)) => Value::Size(number).to_string().replace('"', ""),
                _ => number.to_string(),
            };
            let [given, min, max] = [number, *range.start(), *range.end()].map(written);
            self.reject(setting, &format!("{given} must be between {min} and {max}"));
        }
        number
    }
}
