//! Gives a node of a test cluster listeners for the etcd API.

use crate::cluster::{Cluster, START_MAX};
use crate::etcd::free_port;

impl Cluster {
    /// Restarts a node with an `etcd.listen` port for each entry, and returns their URLs.
    ///
    /// An entry is the part of the setting before the address: `""`, `"events="`, `"http://"` or
    /// `"events=http://"`.
    pub async fn listen_etcd<const N: usize>(
        &mut self,
        index: usize,
        entries: [&str; N],
    ) -> [String; N] {
        let ports = entries.map(|entry| (entry, free_port()));
        let setting = ports.map(|(entry, port)| format!("{entry}127.0.0.1:{port}")).join(",");
        let node = self.nodes.get_mut(index).expect("a node of the cluster");
        node.terminate();
        node.command.extend(["--etcd-listen".to_owned(), setting]);
        node.start_ready(START_MAX).await;
        self.wait_settled().await;
        ports.map(|(entry, port)| {
            if entry.ends_with("http://") {
                format!("http://127.0.0.1:{port}")
            } else {
                format!("https://localhost:{port}")
            }
        })
    }
}
