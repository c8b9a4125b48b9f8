//! Faults that kill or pause the proxy.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tests::process;
use tokio::time::sleep;

use super::Struck;
use super::processes::PAUSED_MAX;
use crate::proxy::Front;
use crate::testbed::Stand;

const NAME: &str = "proxy";

impl Stand {
    pub(super) async fn kill_proxy(&self, hold: Duration) -> Struck {
        let killed = self.front()?.kill();
        sleep(hold).await;
        self.front()?.open();
        match killed {
            true => Ok(NAME.to_owned()),
            false => Err("the proxy was not running".to_owned()),
        }
    }

    pub(super) async fn pause_proxy(&self, hold: Duration) -> Struck {
        let pid = self.front()?.pid().ok_or("the proxy is not running")?;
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

    fn front(&self) -> Result<&Front, String> {
        self.front.as_ref().ok_or_else(|| "there is no proxy".to_owned())
    }
}
