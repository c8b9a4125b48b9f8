//! Tests `rdbctl backup` against a stub node whose spool never gets any frames.

use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

use api::backup::{Backup, Extension, Manifest, Spool};

use crate::cluster::interrupt;
use crate::process::{command, responding};

const WAIT_MAX: Duration = Duration::from_secs(60);

#[test]
fn an_interrupted_backup_is_released_and_does_not_flush_into_a_full_pipe() {
    let (sender, requests) = sync_channel(1);
    let node = responding("200 OK", "", move |request| {
        let _test_is_over = sender.send(request.to_owned());
        let spools = vec![Spool { group: 1, node: 1 }];
        let cut = Backup::new(Manifest::default(), Some(Extension::default()), spools);
        if request.starts_with("POST") { serde_json::to_string(&cut).unwrap() } else { "".into() }
    });
    let wait_for = |start| while !requests.recv_timeout(WAIT_MAX).unwrap().starts_with(start) {};
    let (_unread, mut stdout) = UnixStream::pair().unwrap();
    stdout.set_nonblocking(true).unwrap();
    while stdout.write(&[0; 64]).is_ok() {}
    stdout.set_nonblocking(false).unwrap();
    let mut backup = command(&["backup", "-", "--unencrypted", "-e", &node]);
    let mut backup = backup.stdout(OwnedFd::from(stdout)).spawn().unwrap();
    wait_for("GET /v1/backups/");
    interrupt(backup.id());
    wait_for("DELETE");
    let start = Instant::now();
    while backup.try_wait().unwrap().is_none() && start.elapsed() < WAIT_MAX {
        thread::sleep(Duration::from_millis(20));
    }
    backup.kill().unwrap();
    assert_eq!(backup.wait().unwrap().code(), Some(1));
}
