//! Reads `bench/features.toml`, whose header explains the format.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use serde::Deserialize;

pub(super) static CATALOG: LazyLock<Catalog> = LazyLock::new(|| {
    toml::from_str(include_str!("../../features.toml")).expect("features.toml is valid")
});

/// The steps for each interface, one per line.
pub(super) type Steps = BTreeMap<Interface, String>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Catalog {
    pub(super) setup: Steps,
    #[serde(rename = "feature")]
    features: Vec<Feature>,
}

#[derive(Deserialize)]
pub(super) struct Feature {
    pub(super) name: String,
    yardstick: String,
    #[serde(default)]
    pub(super) before: Steps,
    #[serde(flatten)]
    cases: Steps,
}

/// The steps of a preparation run in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Interface {
    Rest,
    Command,
    Grpc,
    EtcdGrpc,
    EtcdJson,
    Ravel,
    Dkv,
    Shell,
    Python,
}

/// One feature through one interface.
pub(super) struct Case {
    pub(super) feature: &'static Feature,
    pub(super) interface: Interface,
    pub(super) steps: &'static str,
}

impl Catalog {
    pub(super) fn cases(&'static self) -> impl Iterator<Item = Case> {
        self.features.iter().flat_map(Feature::cases)
    }
}

impl Feature {
    fn cases(&'static self) -> impl Iterator<Item = Case> {
        self.cases.iter().map(move |(&interface, steps)| Case { feature: self, interface, steps })
    }
}

impl Case {
    /// Returns the case that this one is compared with.
    pub(super) fn yardstick(&self) -> Self {
        let feature =
            CATALOG.features.iter().find(|feature| feature.name == self.feature.yardstick);
        let feature = feature.expect("a yardstick is a feature");

        let is_own_yardstick = feature.name == self.feature.name;
        let same_interface = feature.cases().find(|case| case.interface == self.interface);
        let chosen = same_interface.filter(|_| !is_own_yardstick);
        chosen.or_else(|| feature.cases().next()).expect("a feature has a case")
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {:?}", self.feature.name, self.interface)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_case_has_a_yardstick_that_is_its_own_or_a_simpler_feature() {
        let position = |case: &Case| {
            CATALOG.features.iter().position(|feature| feature.name == case.feature.name)
        };
        for case in CATALOG.cases() {
            assert!(position(&case.yardstick()) <= position(&case), "{case}");
        }
    }
}
