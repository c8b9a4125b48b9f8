//! A TCP relay in front of a node's peer port, which a test can cut.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The size of a burst that [`Mode::SmallOnly`] does not let through.
pub(super) const LARGE_BYTES: usize = 16 << 10;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mode {
    Open,
    /// Closes a connection that carries a large message to the node, which stalls a copy.
    SmallOnly,
    Closed,
}

pub(super) struct Relay {
    pub(super) address: String,
    pub(super) target: String,
    mode: watch::Sender<Mode>,
    _acceptor: JoinSet<()>,
}

impl Relay {
    pub(super) async fn to(target: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (mode, modes) = watch::channel(Mode::Open);
        let mut acceptor = JoinSet::new();
        let node = target.clone();
        acceptor.spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                tokio::spawn(forward(caller, node.clone(), modes.clone()));
            }
        });
        Self { address, target, mode, _acceptor: acceptor }
    }

    pub(super) fn set(&self, mode: Mode) {
        self.mode.send_replace(mode);
    }
}

async fn forward(
    mut caller: TcpStream,
    node: String,
    mode: watch::Receiver<Mode>,
) -> io::Result<()> {
    let mut node = TcpStream::connect(node).await?;
    caller.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let (mut from_caller, mut to_caller) = caller.split();
    let (mut from_node, mut to_node) = node.split();
    let inbound = async {
        let mut buffer = vec![0; LARGE_BYTES];
        loop {
            let count = from_caller.read(&mut buffer).await?;
            if count == 0 || count == LARGE_BYTES && *mode.borrow() == Mode::SmallOnly {
                return Ok(());
            }
            to_node.write_all(&buffer[..count]).await?;
        }
    };
    let mut changes = mode.clone();
    tokio::select! {
        biased;
        _ = changes.wait_for(|mode| *mode == Mode::Closed) => Ok(()),
        ended = inbound => ended,
        ended = tokio::io::copy(&mut from_node, &mut to_caller) => ended.map(drop),
    }
}
