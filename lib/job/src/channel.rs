//! The messages between rdbctl and its supervisor, which are JSON lines on a socket pair.

use std::ffi::OsString;
use std::io;
use std::marker::PhantomData;
use std::os::fd::{AsFd, RawFd};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::Signal;
use nix::time::ClockId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::UnixStream;

use crate::signals::{self, Received};

/// A message from rdbctl.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// Always the first message.
    Start(Start),
    Extend(Deadline),
    Forward(Received),
    /// Continues the command, unless it has left the stop with this number. After `fg` it has, and
    /// a late SIGCONT could undo the next Ctrl-Z.
    Resume {
        stops: u64,
    },
}

/// How to start the command.
#[derive(Serialize, Deserialize)]
pub(crate) struct Start {
    pub(crate) command: Vec<OsString>,
    /// The inherited descriptor that becomes the command's stdin.
    pub(crate) stdin: RawFd,
    /// Whether that is a terminal.
    pub(crate) is_interactive: bool,
    /// The signals that were blocked when rdbctl started.
    pub(crate) blocked: Vec<i32>,
    pub(crate) deadline: Deadline,
}

/// A message from the supervisor.
#[derive(Serialize, Deserialize)]
pub(crate) enum Report {
    /// The command has this process id.
    Started(i32),
    Stopped(#[serde(with = "signals::number")] Signal),
    Continued,
    /// The command ended a while ago, but some of its processes still run.
    Lingering,
    /// Always the last message.
    Ended(JobOutcome),
}

/// How a job ended.
#[derive(Serialize, Deserialize)]
pub enum JobOutcome {
    /// The command exited with this code.
    Exited(i32),
    /// This signal ended the command.
    Signaled(i32),
    /// The command could not be started, for this reason.
    NotStarted(String),
    /// The job was killed at its deadline.
    Expired,
    /// The job was killed, because rdbctl or the supervisor was gone.
    Unsupervised,
}

/// A time on the system's monotonic clock. Unlike an [`Instant`], another process can read it.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Deadline(Duration);

impl Deadline {
    /// A pause between the two clock readings can only make the deadline earlier.
    pub(crate) fn at(instant: Instant) -> Self {
        Self(monotonic_time() + instant.saturating_duration_since(Instant::now()))
    }

    pub(crate) fn remaining(self) -> Duration {
        self.0.saturating_sub(monotonic_time())
    }
}

fn monotonic_time() -> Duration {
    ClockId::CLOCK_MONOTONIC.now().expect("every system has a monotonic clock").into()
}

/// One end of the socket pair.
pub(crate) struct Channel<Out, In> {
    lines: Lines<BufReader<UnixStream>>,
    messages: PhantomData<(Out, In)>,
}

impl<Out: Serialize, In: DeserializeOwned> Channel<Out, In> {
    pub(crate) fn new(socket: std::os::unix::net::UnixStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        let lines = BufReader::new(UnixStream::from_std(socket)?).lines();
        Ok(Self { lines, messages: PhantomData })
    }

    /// Sends a message. If the peer is gone, [`Self::receive`] reports that.
    pub(crate) async fn send(&mut self, message: &Out) {
        let mut line = serde_json::to_vec(message).expect("a message is plain data");
        line.push(b'\n');
        let _peer_gone = self.lines.get_mut().write_all(&line).await;
    }

    /// Returns the next message, or `None` if the peer is gone. Cancelling it loses no message.
    pub(crate) async fn receive(&mut self) -> Option<In> {
        serde_json::from_str(&self.lines.next_line().await.ok()??).ok()
    }

    /// Whether the peer has sent anything that was not received yet.
    pub(crate) fn has_message(&mut self) -> bool {
        let reader = self.lines.get_mut();
        let socket = PollFd::new(reader.get_ref().as_fd(), PollFlags::POLLIN);
        !reader.buffer().is_empty() || poll(&mut [socket], PollTimeout::ZERO) == Ok(1)
    }

    /// Ends the messages to the peer, which can still send.
    pub(crate) async fn close(&mut self) {
        let _peer_gone = self.lines.get_mut().shutdown().await;
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStringExt;

    use super::*;

    fn pair() -> (Channel<Request, Report>, Channel<Report, Request>) {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair().unwrap();
        (Channel::new(ours).unwrap(), Channel::new(theirs).unwrap())
    }

    #[tokio::test]
    async fn a_command_may_contain_line_ends_and_invalid_utf8() {
        let (mut job, mut supervisor) = pair();
        let command = vec![OsString::from_vec(b"a\n\xff".to_vec())];
        let start = Start {
            command: command.clone(),
            stdin: 0,
            is_interactive: false,
            blocked: Vec::new(),
            deadline: Deadline::at(Instant::now()),
        };
        job.send(&Request::Start(start)).await;

        let received = supervisor.receive().await;
        assert!(matches!(received, Some(Request::Start(start)) if start.command == command));
    }

    #[tokio::test]
    async fn a_message_is_pending_until_it_is_received() {
        let (mut job, mut supervisor) = pair();
        supervisor.send(&Report::Stopped(Signal::SIGTSTP)).await;
        supervisor.send(&Report::Continued).await;

        assert!(job.has_message());
        assert!(matches!(job.receive().await, Some(Report::Stopped(Signal::SIGTSTP))));
        assert!(job.has_message());
        assert!(matches!(job.receive().await, Some(Report::Continued)));
        assert!(!job.has_message());
    }

    #[tokio::test]
    async fn a_closed_channel_still_receives_the_outcome() {
        let (mut job, mut supervisor) = pair();
        job.close().await;
        assert!(supervisor.receive().await.is_none());

        supervisor.send(&Report::Ended(JobOutcome::Unsupervised)).await;
        assert!(matches!(job.receive().await, Some(Report::Ended(JobOutcome::Unsupervised))));
    }

    #[test]
    fn a_deadline_is_never_later_than_its_instant() {
        let hour = Duration::from_secs(3600);
        let remaining = Deadline::at(Instant::now() + hour).remaining();
        assert!((hour / 2..=hour).contains(&remaining));
        assert!(Deadline::at(Instant::now()).remaining().is_zero());
    }
}
