//! Faults that kill or pause the proxy.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tests::process;
use tokio::time::sleep;

use super::Injected;
use super::processes::PAUSED_MAX;
use crate::proxy::ProxyProcess;
use crate::testbed::Testbed;

const NAME: &str = "proxy";

impl Testbed {
    pub(super) async fn kill_proxy(&self, hold: Duration) -> Injected {
        let killed = self.proxy()?.kill();
        sleep(hold).await;
        self.proxy()?.open();
        match killed {
            true => Ok(NAME.to_owned()),
            false => Err("the proxy was not running".to_owned()),
        }
    }

    pub(super) async fn pause_proxy(&self, hold: Duration) -> Injected {
        let pid = self.proxy()?.pid().ok_or("the proxy is not running")?;
        process::signal(pid, Signal::SIGSTOP);
        let start = Instant::now();
        while !process::is_paused(pid) && start.elapsed() < PAUSED_MAX {
            sleep(Duration::from_millis(5)).await;
        }
        let paused = process::is_paused(pid);
        sleep(hold).await;
        process::signal(pid, Signal::SIGCONT);
        match paused {
            true => Ok(NAME.to_owned()),
            false => Err("the proxy did not pause".to_owned()),
        }
    }

    fn proxy(&self) -> Result<&ProxyProcess, String> {
        self.proxy.as_ref().ok_or_else(|| "there is no proxy".to_owned())
    }
}
