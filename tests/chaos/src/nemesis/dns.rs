//! Faults of name resolution.
//!
//! Established connections never notice them. So each fault kills and restarts a leader, and lasts
//! until the cluster has served both without that node and with it.

use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::SmallRng;
use tests::{Client, Protocol};
use tokio::time::sleep;

use super::outage::{self, OUTAGE_MAX};
use super::{Injected, POLL_INTERVAL};
use crate::plan::{HOSTS, NODES};
use crate::rules::{Action, Direction, Rule};
use crate::sandbox::{NAME_SERVERS, SILENT_HOST};
use crate::testbed::Testbed;

/// What is wrong with name resolution.
struct Breakage {
    description: &'static str,
    /// The hosts of the sandbox that apply `action` to every packet that they receive.
    hosts: &'static [usize],
    action: Action,
    /// Whether every name gets the silent host's address.
    lists_silent_address: bool,
    /// Whether the proxy restarts too. A new gateway knows no address, so it needs a name server.
    restarts_proxy: bool,
}

impl Testbed {
    /// Silences the first name server, so that each lookup takes the resolver's timeout of 5 s.
    pub(super) async fn silence_name_server(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let breakage = Breakage {
            description: "a silent first name server",
            hosts: &[NAME_SERVERS[0]],
            action: Action::Drop,
            lists_silent_address: false,
            restarts_proxy: true,
        };
        self.break_names(&breakage, rng, hold).await
    }

    /// Makes every lookup fail, either after all timeouts or at once.
    pub(super) async fn stop_dns(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let (description, action) = match rng.random() {
            true => ("two silent name servers", Action::Drop),
            false => ("two refusing name servers", Action::Refuse),
        };
        let breakage = Breakage {
            description,
            hosts: &NAME_SERVERS,
            action,
            lists_silent_address: false,
            restarts_proxy: false,
        };
        self.break_names(&breakage, rng, hold).await
    }

    /// Gives every name a first address that drops packets.
    pub(super) async fn list_silent_address(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        let breakage = Breakage {
            description: "a silent first address",
            hosts: &[SILENT_HOST],
            action: Action::Drop,
            lists_silent_address: true,
            restarts_proxy: true,
        };
        self.break_names(&breakage, rng, hold).await
    }

    async fn break_names(
        &self,
        breakage: &Breakage,
        rng: &mut SmallRng,
        hold: Duration,
    ) -> Injected {
        // A process that an earlier fault has restarted may not have learned any address yet.
        self.until_connected().await?;
        let leader = self.some_leader(rng).await?;

        let reconnected = async {
            self.set_broken(breakage, true)?;
            self.kill(&[leader], Duration::ZERO).await?;
            Ok::<_, String>(self.serve_and_reconnect(breakage, leader, hold).await)
        };
        let reconnected = reconnected.await;
        let was_met = breakage.hosts.iter().all(|&host| self.sandbox.hits(host) > 0);
        self.set_broken(breakage, false)?;

        let fault = format!("{} killed with {}", self.names(&[leader]), breakage.description);
        match reconnected? {
            Ok(took) if was_met => Ok(format!("{fault}: reconnected in {took:.1?}")),
            Ok(_) => Err(format!("no packet met {}", breakage.description)),
            Err(why) => {
                self.context.violated(format!("{fault}: {why}"));
                // Count the fault as injected: another attempt would only time out again.
                Ok(format!("{fault} NOT SERVED: {why}"))
            }
        }
    }

    fn set_broken(&self, breakage: &Breakage, is_broken: bool) -> Result<(), String> {
        let nodes = (0..HOSTS).map(|n| self.sandbox.address(n));
        let peers = nodes.chain([self.sandbox.clients()]).collect();
        let rule = Rule { direction: Direction::In, peers, action: breakage.action };
        let rules = Vec::from_iter(is_broken.then_some(rule));
        for &host in breakage.hosts {
            self.sandbox.set_rules(host, &rules)?;
        }

        if breakage.lists_silent_address {
            let servers = self.sandbox.name_servers().ok_or("there are no name servers")?;
            servers.set_silent_address(is_broken)?;
        }
        Ok(())
    }

    /// Checks that the others serve without the node `dead`, restarts it, and checks that all do.
    /// Returns how long it took to reconnect.
    async fn serve_and_reconnect(
        &self,
        breakage: &Breakage,
        dead: usize,
        hold: Duration,
    ) -> Result<Duration, String> {
        let others = Vec::from_iter((0..NODES).filter(|n| *n != dead));
        let failover = outage::measure(&self.clients_with_proxy(&others), hold / 2).await;
        failover.map_err(|why| format!("the others do not serve: {why}"))?;

        let start = Instant::now();
        self.member(dead).start(&self.sandbox);
        if let Some(proxy) = self.proxy.as_ref().filter(|_| breakage.restarts_proxy) {
            if !proxy.kill() {
                return Err("the proxy had exited".to_owned());
            }
            proxy.open();
        }
        self.until_connected().await.map_err(|why| format!("after its restart, {why}"))?;
        let back = start.elapsed();

        let all = Vec::from_iter(0..NODES);
        let served = outage::measure(&self.clients_with_proxy(&all), hold / 2).await;
        served.map_err(|why| format!("after its restart, {why}"))?;
        Ok(back)
    }

    /// Waits until all nodes serve, and the gateway is connected to each. Requests do not show the
    /// latter, because the gateway sends them to any node that it reaches.
    async fn until_connected(&self) -> Result<(), String> {
        self.wait_serving(OUTAGE_MAX).await?;

        let Some(proxy) = &self.proxy else { return Ok(()) };
        let start = Instant::now();
        loop {
            match self.members().try_for_each(|member| proxy.is_connected(&member.node.name)) {
                Err(_) if start.elapsed() < OUTAGE_MAX => sleep(POLL_INTERVAL).await,
                result => return result,
            }
        }
    }

    fn clients_with_proxy(&self, nodes: &[usize]) -> Vec<Client> {
        let mut clients = self.clients_of(nodes);
        if let Some(proxy) = &self.proxy {
            clients.push(Client::new(&proxy.base(), &self.context.ca, Protocol::Http1));
        }
        clients
    }
}
