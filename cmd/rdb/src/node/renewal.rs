//! Reloads certificates while the node runs.
//!
//! The files are polled, and read at once on SIGHUP. New connections use the new certificates;
//! open ones are left alone. An expired certificate is logged as an error but still served,
//! because it may be this node's clock that is wrong.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use certificates::{Expiry, Reloading};
use raft::transport::tls::PeerTls;
use server::Tls;
use server::expiry::{Expiries, Role};
use tokio::signal::unix::Signal;

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Watches the certificate files of both listeners until the process exits.
pub(super) async fn follow(
    clients: Option<Arc<Tls>>,
    peers: Arc<Reloading<PeerTls>>,
    expiries: Arc<Expiries>,
    mut hangup: Signal,
) {
    let mut clients =
        clients.map(|files| Watched::new("clients", Role::Https, files, Arc::clone(&expiries)));
    let mut peers = Watched::new("other nodes", Role::Peer, peers, expiries);

    loop {
        tokio::select! {
            _ = hangup.recv() => {}
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
        if let Some(clients) = &mut clients {
            clients.reload();
        }
        peers.reload();
    }
}

/// The certificate of one listener.
struct Watched<T> {
    listener: &'static str,
    role: Role,
    files: Arc<Reloading<T>>,
    expiries: Arc<Expiries>,
    /// The error that was logged last.
    logged: String,
    /// The expiry date that was already logged as passed, so that it is logged only once.
    expired: Option<Expiry>,
}

impl<T> Watched<T> {
    fn new(
        listener: &'static str,
        role: Role,
        files: Arc<Reloading<T>>,
        expiries: Arc<Expiries>,
    ) -> Self {
        let mut new =
            Self { listener, role, files, expiries, logged: String::new(), expired: None };
        new.record_expiry();
        new
    }

    /// Reloads changed files. The same error is logged only once.
    fn reload(&mut self) {
        match self.files.reload_if_changed() {
            Ok(false) => {}
            Ok(true) => {
                self.logged.clear();
                let files = self.files.files().paths();
                tracing::info!(listener = self.listener, ?files, "new certificates are in use");
            }
            Err(error) => {
                let error = error.to_string();
                if self.logged != error {
                    let listener = self.listener;
                    tracing::warn!(
                        listener,
                        error,
                        "cannot load the new certificates; keeping the old ones"
                    );
                    self.logged = error;
                }
            }
        }
        self.record_expiry();
    }

    fn record_expiry(&mut self) {
        let expiry = self.files.expiry();
        self.expiries.record(self.role, expiry);
        if expiry.has_passed(SystemTime::now()) && self.expired != Some(expiry) {
            self.expired = Some(expiry);
            let which = if expiry.is_of_ca() { "a CA of " } else { "" };
            tracing::error!(
                listener = self.listener,
                file = %self.files.files().chain.display(),
                expired = expiry.to_string(),
                "{which}this node's certificate has expired and will be rejected: renew it"
            );
        }
    }
}
