//! Memory that is set aside for the pools other than [`Pool::Data`].

use runtime::budget::MemoryBudget;
use runtime::memory::NodeMemory;

use super::pool::{PerPool, Pool};

/// The size of each reserve. Small bodies and responses need no budget at all.
const RESERVE_BYTES: usize = 4 << 20;

/// The reserves of all pools.
#[derive(Debug)]
pub(crate) struct Reserves {
    bodies: PerPool<MemoryBudget>,
    responses: PerPool<MemoryBudget>,
}

/// The reserves that one request uses instead of its share of the node's budgets.
#[derive(Debug)]
pub(crate) struct ReserveUse {
    pub(crate) body: Option<MemoryBudget>,
    pub(crate) response: Option<MemoryBudget>,
}

impl Reserves {
    pub(crate) fn new() -> Self {
        let budgets = || PerPool::new(|_| MemoryBudget::new(RESERVE_BYTES));
        Self { bodies: budgets(), responses: budgets() }
    }

    /// Decides which reserves a new request uses.
    pub(crate) fn select(&self, pool: Pool, node: &NodeMemory) -> ReserveUse {
        let select = |reserves: &PerPool<MemoryBudget>, is_node_busy: &dyn Fn() -> bool| {
            let reserve = &reserves[pool];
            let is_used = match pool {
                Pool::Data => false,
                Pool::Renewals | Pool::Public => true,
                // These may do bulk work themselves, for which a reserve is too small.
                Pool::Admin | Pool::Operator => is_node_busy() && !is_above(reserve, 50),
            };
            is_used.then(|| reserve.clone())
        };
        ReserveUse {
            body: select(&self.bodies, &|| is_above(&node.requests, 75)),
            // From here on, a large read may be waiting, and later ones queue behind it.
            response: select(&self.responses, &|| is_above(&node.responses, 25)),
        }
    }
}

fn is_above(budget: &MemoryBudget, percent: usize) -> bool {
    budget.used() > budget.capacity() / 100 * percent
}

#[cfg(test)]
mod tests {
    use runtime::budget::Reservation;

    use super::*;

    #[test]
    fn the_operator_uses_its_reserve_only_while_the_node_is_busy() {
        let reserves = Reserves::new();
        let node = NodeMemory::default();
        let uses_reserve = |pool| reserves.select(pool, &node).body.is_some();
        let mut bulk = Reservation::default();
        assert!(node.requests.grow(&mut bulk, node.requests.capacity()));
        assert!(uses_reserve(Pool::Operator) && !uses_reserve(Pool::Data));
        drop(bulk);
        assert!(!uses_reserve(Pool::Operator) && uses_reserve(Pool::Public));
    }
}
