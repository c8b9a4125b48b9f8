//! TCP relays that delay every byte, to put a round trip between the members of a cluster.
//!
//! They use threads, because tokio's timers would add up to a millisecond in each direction.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

const CHUNK_BYTES_MAX: usize = 64 << 10;

/// The most chunks in flight in one direction, far more than arrive within one delay.
const CHUNKS_MAX: usize = 1_024;

/// Running relays. Dropping this closes their ports. A connection lasts until its ends close it.
pub(crate) struct Relays {
    _listeners: JoinSet<()>,
}

impl Relays {
    /// Relays `count` consecutive ports that begin at `from` to those that begin at `to`.
    pub(crate) fn start(
        from: u16,
        to: u16,
        count: u16,
        round_trip: Duration,
    ) -> Result<Self, String> {
        let mut listeners = JoinSet::new();
        for (from, to) in (from..from + count).zip(to..) {
            let listener =
                listen(from).map_err(|error| format!("listen on port {from}: {error}"))?;
            listeners.spawn(async move {
                while let Ok((near, _)) = listener.accept().await {
                    // A member that is not up yet refuses the connection, and is dialed again.
                    let _closed = near.into_std().and_then(|it| connect(it, to, round_trip / 2));
                }
            });
        }
        Ok(Self { _listeners: listeners })
    }
}

fn listen(port: u16) -> io::Result<tokio::net::TcpListener> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    listener.set_nonblocking(true)?;
    listener.try_into()
}

fn connect(near: TcpStream, port: u16, delay: Duration) -> io::Result<()> {
    let far = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    near.set_nonblocking(false)?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    forward(near.try_clone()?, far.try_clone()?, delay);
    forward(far, near, delay);
    Ok(())
}

/// Copies one direction. Reading continues while earlier chunks wait, so delays do not add up.
fn forward(mut source: TcpStream, mut target: TcpStream, delay: Duration) {
    let (sender, receiver) = sync_channel(CHUNKS_MAX);
    thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES_MAX];
        while let Ok(length @ 1..) = source.read(&mut buffer) {
            if sender.send((Instant::now() + delay, buffer.split_at(length).0.to_vec())).is_err() {
                return;
            }
        }
    });
    thread::spawn(move || {
        let _broken = receiver.iter().try_for_each(|(due, chunk): (Instant, Vec<u8>)| {
            thread::sleep(due.duration_since(Instant::now()));
            target.write_all(&chunk)
        });
        let _closed = target.shutdown(Shutdown::Write);
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_and_the_end_of_a_stream_arrive_after_the_delay_in_both_directions() {
        let bind = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let (relay, server, delay) = (bind(), bind(), Duration::from_millis(20));
        let client = TcpStream::connect(relay.local_addr().unwrap()).unwrap();
        connect(relay.accept().unwrap().0, server.local_addr().unwrap().port(), delay).unwrap();
        let server = server.accept().unwrap().0;
        for (mut from, to) in [(&client, &server), (&server, &client)] {
            let start = Instant::now();
            from.write_all(b"hello").unwrap();
            from.shutdown(Shutdown::Write).unwrap();
            assert_eq!(io::read_to_string(to).unwrap(), "hello");
            assert!(start.elapsed() >= delay);
        }
    }
}
