//! The faults that leave a node's process running, and do not heal by themselves.

use std::ops::Range;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

use crate::disk::Volume;
use crate::testbed::Testbed;
use crate::wire::LinkFault;

/// A fault that stops, slows or misleads a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// Writes to this volume never finish.
    Hung(Volume),
    /// Full-sized packets to and from the node are dropped.
    WrongMtu,
    /// Other nodes cannot connect to it.
    NoInbound,
    /// It cannot connect to other nodes.
    NoOutbound,
    /// Nothing passes between it and other nodes.
    Isolated,
    /// Each sync of its log takes this long.
    SlowSync(Duration),
    /// Each of its connections carries this many bytes per second.
    SlowLinks(u32),
    /// Its wall clock is off by this many milliseconds.
    WrongClock(i64),
}

impl Defect {
    /// The defects that stop a node's work.
    pub const STOPPING: [Self; 6] = [
        Self::Hung(Volume::Log),
        Self::Hung(Volume::State),
        Self::WrongMtu,
        Self::NoInbound,
        Self::NoOutbound,
        Self::Isolated,
    ];

    /// Draws a defect. Each order of magnitude of a degree is equally likely.
    pub(super) fn draw(rng: &mut SmallRng, may_change_clocks: bool) -> Self {
        let mut degree = |powers: Range<u32>| {
            let least = 1_u32 << rng.random_range(powers);
            rng.random_range(least..2 * least)
        };
        let sync = Self::SlowSync(Duration::from_millis(degree(5..14).into()));
        let links = Self::SlowLinks(degree(8..18));
        let skew_ms = i64::from(degree(9..27));
        let clock = Self::WrongClock(if rng.random() { skew_ms } else { -skew_ms });

        let stopping = *Self::STOPPING.choose(rng).expect("there are defects");
        let kinds = [stopping, stopping, sync, links, if may_change_clocks { clock } else { sync }];
        *kinds.choose(rng).expect("there are defects")
    }

    /// Whether the node can do no work. Otherwise it may go on leading, as long as it serves.
    pub(super) fn stops_work(self) -> bool {
        Self::STOPPING.contains(&self)
    }

    /// Gives node `n` this defect.
    pub fn inject(self, testbed: &Testbed<'_>, n: usize) {
        let blocked = Some(LinkFault::Blocked);
        let small = Some(LinkFault::SmallPacketsOnly);
        match self {
            Self::Hung(volume) => testbed.node(n).disk.set_hung(Some(volume)),
            Self::WrongMtu => set_links(testbed, n, small, small),
            Self::NoInbound => set_links(testbed, n, blocked, None),
            Self::NoOutbound => set_links(testbed, n, None, blocked),
            Self::Isolated => set_links(testbed, n, blocked, blocked),
            Self::SlowSync(took) => testbed.node(n).disk.set_sync(took),
            Self::SlowLinks(rate) => {
                let slow = Some(LinkFault::Slow(rate));
                set_links(testbed, n, slow, slow);
            }
            Self::WrongClock(skew_ms) => testbed.node(n).set_skew_ms(skew_ms),
        }
    }
}

/// Ends any defect of node `n`.
pub fn repair(testbed: &Testbed<'_>, n: usize) {
    let node = testbed.node(n);
    node.disk.set_hung(None);
    node.disk.set_sync(testbed.plan.syncs.get(n).copied().unwrap_or_default());
    node.set_skew_ms(testbed.plan.skews_ms.get(n).copied().unwrap_or_default());
    set_links(testbed, n, None, None);
}

/// Sets the faults of the connections to and from node `n`.
pub fn set_links(
    testbed: &Testbed<'_>,
    n: usize,
    inbound: Option<LinkFault>,
    outbound: Option<LinkFault>,
) {
    testbed.links(&[n], &testbed.present(), |_, own, other| {
        testbed.stage.wire.set_fault(other, own, inbound);
        testbed.stage.wire.set_fault(own, other, outbound);
    });
}
