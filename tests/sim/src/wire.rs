//! Counts the traffic between nodes, and injects message loss and [`LinkFault`]s.
//!
//! A loss resets the connection at both ends. (With turmoil's own loss, the connection would stall
//! until pings time out.) Nodes speak HTTP/2, so requests can be counted: each request, whether
//! unary or part of a stream, is one data frame from the dialer.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use turmoil::net::TcpStream;

/// How often a write between nodes ends its connection, while it is unreliable. Several
/// writes make a call, and several calls share a connection and fail with it.
const WRITE_LOSS: f64 = 0.02;

/// The probability that a client's request is lost while unreliable, and likewise its response.
const CALL_LOSS: f64 = 0.1;

/// The length of the HTTP/2 connection preface.
const PREFACE_BYTES: usize = 24;
/// The head of a frame.
const HEAD_BYTES: usize = 9;
/// The type of a frame that carries data.
const DATA: u8 = 0;

/// The largest write that fits into one packet.
const PACKET_BYTES: usize = 1400;

/// What each write costs a slow link, besides the data of its frames.
const OVERHEAD_BYTES: usize = 60;

/// The largest write on a slow link, which is one TLS record.
const RECORD_BYTES: usize = 16 << 10;

/// A fault of the connections that one node dials to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkFault {
    /// Nothing passes, as behind a firewall.
    Blocked,
    /// Nothing passes from the first full-sized packet of a connection on, as with a wrong MTU.
    SmallPacketsOnly,
    /// Each connection carries this many bytes per second.
    Slow(u32),
}

/// The names of a dialer and its peer.
type Ends = (String, String);

/// All that passes between the nodes of a run.
#[derive(Clone)]
pub struct Wire(Arc<WireState>);

struct WireState {
    bytes: AtomicU64,
    requests: AtomicU64,
    loss: Mutex<Loss>,
    /// The blocked pairs of sender and receiver.
    held: Mutex<BTreeSet<Ends>>,
    faults: Mutex<BTreeMap<Ends, LinkFault>>,
}

struct Loss {
    unreliable: bool,
    rng: SmallRng,
}

/// What passed so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Traffic {
    /// Bytes, both ways.
    pub bytes: u64,
    /// Requests.
    pub requests: u64,
}

impl Wire {
    /// Loses nothing yet; what it will lose follows from `seed`.
    pub fn new(seed: u64) -> Self {
        let rng = SmallRng::seed_from_u64(seed ^ 0x105e);
        let loss = Mutex::new(Loss { unreliable: false, rng });
        let (bytes, requests) = (AtomicU64::new(0), AtomicU64::new(0));
        let held = Mutex::default();
        Self(Arc::new(WireState { bytes, requests, loss, held, faults: Mutex::default() }))
    }

    /// Sets or clears the fault of the connections that node `from` dials to node `to`.
    pub fn set_fault(&self, from: &str, to: &str, fault: Option<LinkFault>) {
        let ends = (from.to_owned(), to.to_owned());
        match fault {
            Some(fault) => self.0.faults.lock().insert(ends, fault),
            None => self.0.faults.lock().remove(&ends),
        };
    }

    /// Whether dials of node `from` to node `to` time out.
    pub fn blocks(&self, from: &str, to: &str) -> bool {
        self.0.faults.lock().get(&(from.to_owned(), to.to_owned())) == Some(&LinkFault::Blocked)
    }

    /// Whether things are lost from now on.
    pub fn set_unreliable(&self, unreliable: bool) {
        self.0.loss.lock().unreliable = unreliable;
    }

    /// Blocks the writes of node `from` to node `to`. They are lost if the sender crashes.
    pub fn hold(&self, from: &str, to: &str) {
        self.0.held.lock().insert((from.to_owned(), to.to_owned()));
    }

    /// Unblocks the connections that node `from` makes from now on.
    pub fn free(&self, from: &str) {
        self.0.held.lock().retain(|(other, _)| other != from);
    }

    /// What passed so far.
    pub fn traffic(&self) -> Traffic {
        let [bytes, requests] =
            [&self.0.bytes, &self.0.requests].map(|count| count.load(Ordering::Relaxed));
        Traffic { bytes, requests }
    }

    /// Decides whether a client's request, or its response, is lost.
    pub fn loses_a_call(&self) -> bool {
        self.loses(CALL_LOSS)
    }

    /// A connection that node `from` made to node `to`; requests go out on it.
    pub fn dialled(&self, from: &str, to: &str, stream: TcpStream) -> Carried {
        let frames = Frames { rest: PREFACE_BYTES, ..Frames::default() };
        Carried { is_dialled: true, frames, ..self.accepted(from, to, stream) }
    }

    /// Wraps an accepted connection, which carries responses out.
    pub fn accepted(&self, from: &str, to: &str, stream: TcpStream) -> Carried {
        Carried {
            wire: self.clone(),
            stream: Some(stream),
            ends: (from.to_owned(), to.to_owned()),
            is_dialled: false,
            frames: Frames::default(),
            is_stuck: false,
            sending: None,
        }
    }

    /// Draws no random number while the network is reliable, so runs without loss are unaffected.
    fn loses(&self, rate: f64) -> bool {
        let mut loss = self.0.loss.lock();
        loss.unreliable && loss.rng.random_bool(rate)
    }

    fn count(&self, bytes: usize, requests: u64) {
        self.0.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.0.requests.fetch_add(requests, Ordering::Relaxed);
    }
}

/// A connection between two nodes.
pub struct Carried {
    wire: Wire,
    /// `None`: it was lost.
    stream: Option<TcpStream>,
    ends: Ends,
    is_dialled: bool,
    frames: Frames,
    /// Whether a write was dropped, so that no later one can arrive.
    is_stuck: bool,
    /// Ends when a slow link has carried the last write.
    sending: Option<Pin<Box<Sleep>>>,
}

impl Carried {
    fn is_held(&self) -> bool {
        self.is_dialled && self.wire.0.held.lock().contains(&self.ends)
    }

    /// Applies the link's fault to a write, and returns the part that the link takes now.
    fn poll_fault<'b>(&mut self, context: &mut Context<'_>, bytes: &'b [u8]) -> Poll<&'b [u8]> {
        if let Some(sending) = &mut self.sending {
            ready!(sending.as_mut().poll(context));
            self.sending = None;
        }

        match self.wire.0.faults.lock().get(&self.ends) {
            None => {}
            Some(LinkFault::Blocked) => self.is_stuck = true,
            Some(LinkFault::SmallPacketsOnly) => self.is_stuck |= bytes.len() > PACKET_BYTES,
            Some(LinkFault::Slow(bytes_per_second)) => {
                let record = bytes.get(..RECORD_BYTES).unwrap_or(bytes);
                // Headers carry the real date, so their size would make a seed's runs differ.
                let carried = OVERHEAD_BYTES + self.frames.clone().scan(record).data_bytes;
                let takes = Duration::from_secs(carried as u64) / *bytes_per_second;
                self.sending = Some(Box::pin(sleep(takes)));
                return Poll::Ready(record);
            }
        }
        Poll::Ready(bytes)
    }
}

fn lost() -> io::Error {
    io::ErrorKind::ConnectionReset.into()
}

impl AsyncRead for Carried {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Some(stream) => Pin::new(stream).poll_read(context, buffer),
            None => Poll::Ready(Err(lost())),
        }
    }
}

impl AsyncWrite for Carried {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.wire.loses(WRITE_LOSS) {
            self.stream = None;
        }
        if self.is_held() {
            return Poll::Pending;
        }
        let bytes = ready!(self.poll_fault(context, bytes));
        if self.is_stuck {
            return Poll::Ready(Ok(bytes.len()));
        }
        let Some(stream) = &mut self.stream else { return Poll::Ready(Err(lost())) };
        let written = ready!(Pin::new(stream).poll_write(context, bytes))?;
        let scanned = self.frames.scan(bytes.get(..written).unwrap_or_default());
        self.wire.count(written, if self.is_dialled { scanned.messages } else { 0 });
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Some(stream) => Pin::new(stream).poll_flush(context),
            None => Poll::Ready(Err(lost())),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Some(stream) => Pin::new(stream).poll_shutdown(context),
            None => Poll::Ready(Ok(())),
        }
    }
}

/// Cuts what one end of a connection writes into frames.
#[derive(Clone, Default)]
struct Frames {
    /// What is left of the preface, or of a frame's content.
    rest: usize,
    is_data: bool,
    /// What is there of the next frame's head.
    head: Vec<u8>,
}

/// The data frames in some bytes.
#[derive(Default)]
struct Scanned {
    /// How many of them begin there.
    messages: u64,
    data_bytes: usize,
}

impl Frames {
    /// Reads the next bytes.
    fn scan(&mut self, mut bytes: &[u8]) -> Scanned {
        let mut scanned = Scanned::default();
        while !bytes.is_empty() {
            let passed = self.rest.min(bytes.len());
            self.rest -= passed;
            scanned.data_bytes += if self.is_data { passed } else { 0 };
            bytes = bytes.get(passed..).unwrap_or_default();
            let taken = (HEAD_BYTES - self.head.len()).min(bytes.len());
            self.head.extend(bytes.iter().take(taken));
            bytes = bytes.get(taken..).unwrap_or_default();
            if let [high, middle, low, kind, _, _, _, _, _] = *self.head {
                self.rest = usize::from(high) << 16 | usize::from(middle) << 8 | usize::from(low);
                self.head.clear();
                self.is_data = kind == DATA;
                // One without content only ends a call.
                scanned.messages += u64::from(self.is_data && self.rest > 0);
            }
        }
        scanned
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, content: &[u8]) -> Vec<u8> {
        let length = u8::try_from(content.len()).unwrap();
        [&[0, 0, length, kind, 0, 0, 0, 0, 1][..], content].concat()
    }

    #[test]
    fn requests_are_counted_wherever_the_bytes_are_cut() {
        let bytes = [
            vec![b'P'; PREFACE_BYTES],
            frame(4, &[]),
            frame(1, b"head"),
            frame(DATA, b"request"),
            frame(DATA, &[]),
            frame(DATA, b"another"),
        ]
        .concat();
        for piece in 1..=bytes.len() {
            let mut frames = Frames { rest: PREFACE_BYTES, ..Frames::default() };
            let requests: u64 = bytes.chunks(piece).map(|chunk| frames.scan(chunk).messages).sum();
            assert_eq!(requests, 2, "in pieces of {piece}");
        }
    }
}
