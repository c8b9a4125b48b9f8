//! Network faults between nodes, and between nodes and clients.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use tests::raw;
use tokio::time::{sleep, timeout};

use super::Injected;
use crate::packet_delay::PacketDelayer;
use crate::plan::NODES;
use crate::rules::{Action, Direction, Rule, cut};
use crate::testbed::Testbed;

/// Bandwidth limits that fit the heartbeats of a few groups and little else.
const THIN: [&str; 3] = ["256kbit", "1mbit", "4mbit"];
/// Ends a connection attempt that hangs while packets are delayed.
const REACHED_MAX: Duration = Duration::from_secs(30);
const LOSSES: [u8; 4] = [5, 10, 20, 30];

/// The rules of some nodes.
type Table = Vec<(usize, Vec<Rule>)>;

impl Testbed {
    pub(super) async fn isolate(&self, n: usize, hold: Duration) -> Injected {
        self.under(vec![(n, cut(&self.addresses_but(&[n])))], hold).await?;
        Ok(self.names(&[n]))
    }

    pub(super) async fn cut_off(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let n = self.one(rng);
        let mut everybody = self.addresses_but(&[n]);
        everybody.push(self.sandbox.clients());
        self.under(vec![(n, cut(&everybody))], hold).await?;
        Ok(self.names(&[n]))
    }

    /// Kills a node during a partition, so that its peers and clients keep waiting for it.
    pub(super) async fn vanish(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let n = self.one(rng);
        let mut everybody = self.addresses_but(&[n]);
        everybody.push(self.sandbox.clients());
        let death = async {
            sleep(hold / 4).await;
            self.member(n).kill().await
        };
        let (cut, killed) = tokio::join!(self.under(vec![(n, cut(&everybody))], hold), death);
        cut?;
        match killed {
            true => Ok(self.names(&[n])),
            false => Err("the node was not running".to_owned()),
        }
    }

    /// Partitions the nodes into sets of the given sizes.
    pub(super) async fn split(
        &self,
        sizes: &[usize],
        rng: &mut SmallRng,
        hold: Duration,
    ) -> Injected {
        let mut rest = self.others(rng, &[]);
        let parts: Vec<Vec<usize>> =
            sizes.iter().map(|&size| rest.drain(..size.min(rest.len())).collect()).collect();
        let apart = |part: &Vec<usize>| {
            let others = cut(&self.addresses_but(part));
            part.iter().map(|&n| (n, others.clone())).collect::<Table>()
        };
        self.under(parts.iter().flat_map(apart).collect(), hold).await?;
        let names: Vec<_> = parts.iter().map(|part| self.names(part)).collect();
        Ok(names.join(" | "))
    }

    pub(super) async fn bridge(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let order = self.others(rng, &[]);
        let (Some(one), Some(bridge), Some(other)) = (order.get(..2), order.get(2), order.get(3..))
        else {
            return Err("too few nodes".to_owned());
        };
        let rules = cut(&self.addresses(other));
        self.under(one.iter().map(|&n| (n, rules.clone())).collect(), hold).await?;
        Ok(format!("{} | {} | {}", self.names(one), self.names(&[*bridge]), self.names(other)))
    }

    pub(super) async fn ring(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let order = self.others(rng, &[]);
        let at = |place: usize| order.get(place % NODES).copied().unwrap_or_default();
        let deaf = |place: usize| {
            let hears = [at(place), at(place + 1), at(place + NODES - 1)];
            (at(place), cut(&self.addresses_but(&hears)))
        };
        self.under((0..NODES).map(deaf).collect(), hold).await?;
        Ok(self.names(&order))
    }

    pub(super) async fn mute(&self, n: usize, hold: Duration) -> Injected {
        self.one_way(n, Direction::Out, hold).await
    }

    pub(super) async fn deafen(&self, n: usize, hold: Duration) -> Injected {
        self.one_way(n, Direction::In, hold).await
    }

    async fn one_way(&self, n: usize, direction: Direction, hold: Duration) -> Injected {
        let rule = Rule { direction, peers: self.addresses_but(&[n]), action: Action::Drop };
        self.under(vec![(n, vec![rule])], hold).await?;
        Ok(self.names(&[n]))
    }

    pub(super) async fn reset(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let n = self.one(rng);
        let peers = self.addresses_but(&[n]);
        self.under(
            vec![(n, vec![Rule { direction: Direction::In, peers, action: Action::Reset }])],
            hold,
        )
        .await?;
        Ok(self.names(&[n]))
    }

    pub(super) async fn flap(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let part = self.some(rng, 2);
        let rules = cut(&self.addresses_but(&part));
        let (start, mut held) = (Instant::now(), Err("no time to flap".to_owned()));
        while start.elapsed() < hold {
            let table = part.iter().map(|&n| (n, rules.clone())).collect();
            let once = self.under(table, Duration::from_millis(rng.random_range(200..1_500)));
            // Nodes that share no group may exchange no packets in a short round.
            held = held.or(once.await);
            sleep(Duration::from_millis(rng.random_range(200..1_000))).await;
        }
        held?;
        Ok(self.names(&part))
    }

    /// Drops a share of a node's packets in both directions, including those of clients.
    pub(super) async fn lose(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let n = self.one(rng);
        let percent = LOSSES.choose(rng).copied().unwrap_or(10);
        let mut peers = self.addresses_but(&[n]);
        peers.push(self.sandbox.clients());
        let rule =
            |direction| Rule { direction, peers: peers.clone(), action: Action::Lose(percent) };
        self.under(vec![(n, vec![rule(Direction::In), rule(Direction::Out)])], hold).await?;
        Ok(format!("{} {percent}%", self.names(&[n])))
    }

    pub(super) async fn thin(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let n = self.one(rng);
        let rate = THIN.choose(rng).copied().unwrap_or("1mbit");
        self.sandbox.set_rate(n, Some(rate))?;
        sleep(hold).await;
        let waited = self.sandbox.waited(n);
        self.sandbox.set_rate(n, None)?;
        match waited {
            0 => Err("the bandwidth limit delayed no packet".to_owned()),
            _ => Ok(format!("{} {rate}", self.names(&[n]))),
        }
    }

    /// Delays a node's packets by a constant time, which preserves their order.
    pub(super) async fn delay(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let by = Duration::from_millis(rng.random_range(20..150));
        self.delay_packets(&[self.one(rng)], (by, by), hold).await
    }

    /// Delays the packets of all nodes, for round trips of 50 to 150 ms between them.
    pub(super) async fn distance(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let by = Duration::from_millis(rng.random_range(25..=75));
        self.delay_packets(&Vec::from_iter(0..NODES), (by, by), hold).await
    }

    /// Delays each of a node's packets by a random time.
    pub(super) async fn reorder(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let most = Duration::from_millis(rng.random_range(10..100));
        self.delay_packets(&[self.one(rng)], (Duration::ZERO, most), hold).await
    }

    async fn delay_packets(
        &self,
        nodes: &[usize],
        by: (Duration, Duration),
        hold: Duration,
    ) -> Injected {
        let endpoint = self.member(*nodes.first().ok_or("no node")?).node.client.base();
        let delayers = nodes.iter().map(|&n| PacketDelayer::begin(&self.sandbox, n, by));
        let mut delayers = delayers.collect::<Result<Vec<_>, _>>()?;
        sleep(hold / 2).await;
        // Connecting must take at least as long as the delay.
        let start = Instant::now();
        let reached = timeout(REACHED_MAX, raw::tcp(endpoint)).await;
        let took = start.elapsed();
        sleep(hold / 2).await;
        let (least, most) = by;
        let all_hold = delayers.iter_mut().all(PacketDelayer::holds);
        match all_hold && reached.is_ok_and(|met| met.is_ok()) && took >= least {
            true => Ok(format!("{} {least:?} to {most:?}", self.names(nodes))),
            false => Err(format!("no delay was confirmed; connecting took {took:?}")),
        }
    }

    /// Applies the rules for `hold`. Fails if no packet matched some node's rules.
    async fn under(&self, table: Table, hold: Duration) -> Result<(), String> {
        let mut set = Ok(());
        for (n, rules) in &table {
            set = set.and(self.sandbox.set_rules(*n, rules));
        }
        sleep(hold).await;
        let missed: Vec<_> =
            table.iter().map(|(n, _)| *n).filter(|n| self.sandbox.hits(*n) == 0).collect();
        for (n, _) in &table {
            set = set.and(self.sandbox.set_rules(*n, &[]));
        }
        set?;
        match missed.is_empty() {
            true => Ok(()),
            false => Err(format!("no packet matched the rules of {}", self.names(&missed))),
        }
    }

    fn addresses(&self, of: &[usize]) -> Vec<Ipv4Addr> {
        of.iter().map(|&n| self.sandbox.address(n)).collect()
    }

    pub(super) fn addresses_but(&self, of: &[usize]) -> Vec<Ipv4Addr> {
        (0..NODES).filter(|n| !of.contains(n)).map(|n| self.sandbox.address(n)).collect()
    }
}
