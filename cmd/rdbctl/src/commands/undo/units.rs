//! Groups the keys that must be reverted together, with a union-find structure.
//!
//! A key returns to its state before all chosen revisions. Two transactions that share a key can
//! therefore only be reverted together.

use std::collections::BTreeMap;

use super::keys::KeyId;

/// A unit is named after its first key. A key that was never joined is a unit by itself.
#[derive(Default)]
pub(super) struct Units {
    /// For every other key, an earlier key of its unit.
    parents: BTreeMap<KeyId, KeyId>,
}

impl Units {
    /// Returns the unit of a key.
    pub(super) fn find(&self, mut key: KeyId) -> KeyId {
        while let Some(parent) = self.parents.get(&key) {
            key = *parent;
        }
        key
    }

    /// Merges the units of these keys.
    pub(super) fn join(&mut self, keys: &[KeyId]) {
        let Some(unit) = keys.iter().map(|key| self.find(*key)).min() else { return };
        for key in keys {
            let mut next = Some(*key);
            while let Some(member) = next.filter(|member| *member != unit) {
                next = self.parents.insert(member, unit);
            }
        }
    }

    /// Makes every later lookup a single step.
    pub(super) fn flatten(&mut self) {
        let keys: Vec<_> = self.parents.keys().copied().collect();
        for key in keys {
            self.parents.insert(key, self.find(key));
        }
    }
}
