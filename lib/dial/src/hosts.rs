//! Keeps the hosts of a caller that connects to many names.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::Host;

/// Far more names than a cluster has at one time. Forgetting them costs only a lookup each.
const HOSTS_MAX: usize = 1024;

/// Hosts by their `host:port`. The lock is held only to find or add one.
#[derive(Debug, Default)]
pub struct Hosts(Mutex<BTreeMap<String, Arc<Host>>>);

impl Hosts {
    /// Returns the host with this name, with what earlier lookups have found.
    pub fn get(&self, name: &str) -> Arc<Host> {
        let mut hosts = self.0.lock();
        if hosts.len() >= HOSTS_MAX {
            hosts.clear();
        }
        Arc::clone(hosts.entry(name.to_owned()).or_insert_with(|| Arc::new(Host::new(name))))
    }
}
