//! Names the party that a call's work is charged to, on this node and on others.

use xxhash_rust::xxh3::xxh3_64;

/// A party among which a node divides its threads for reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tenant {
    /// Auth is disabled, or the node makes the call itself. Each collection counts as one tenant.
    Unnamed,
    /// The holder of an operator's certificate.
    Operator,
    /// A watch feed, which reads for the watchers of all roles.
    Feed,
    /// All principals of one role.
    Role {
        /// A hash of the role's name.
        hash: [u8; 7],
        /// The role's share, from 1 to 100.
        percent: u8,
    },
}

impl Tenant {
    /// Returns the tenant of the role with this name and this share of the queues.
    pub fn role(name: &str, percent: u64) -> Self {
        let [_, hash @ ..] = xxh3_64(name.as_bytes()).to_be_bytes();
        Self::Role { hash, percent: percent.clamp(1, 100) as u8 }
    }
}

/// The encoding between nodes. A role has its percentage in the highest byte.
impl From<Tenant> for u64 {
    fn from(tenant: Tenant) -> Self {
        match tenant {
            Tenant::Unnamed => 0,
            Tenant::Operator => 1,
            Tenant::Feed => 2,
            Tenant::Role { hash, percent } => {
                hash.iter().fold(percent.into(), |high, byte| high << 8 | Self::from(*byte))
            }
        }
    }
}

impl From<u64> for Tenant {
    fn from(number: u64) -> Self {
        match (number, number.to_be_bytes()) {
            (1, _) => Self::Operator,
            (2, _) => Self::Feed,
            (_, [percent @ 1..=100, hash @ ..]) => Self::Role { hash, percent },
            _ => Self::Unnamed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_survives_its_encoding() {
        for tenant in [Tenant::Unnamed, Tenant::Operator, Tenant::Feed, Tenant::role("app", 10)] {
            assert_eq!(Tenant::from(u64::from(tenant)), tenant);
        }
    }
}
