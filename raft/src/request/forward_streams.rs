//! Keeps the stream of a forwarded batch open for the next one, which saves setting up a call.
//!
//! A stream carries one batch at a time, and is kept only after its response has arrived. So no
//! batch gets another's response, and giving up on a batch resets its stream, as with a unary call.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tonic::Status;
use tonic::transport::Channel;

use api::version::FORWARD_STREAMS;
use api::wire::peer;
use api::wire::peer::request_client::RequestClient;

use crate::group::writer::are_renewals;
use crate::transport::exchange::Exchange;
use crate::transport::peers::{MESSAGE_BYTES_MAX, Peer};

/// The stream of a larger batch is not kept, because both ends would keep its buffers.
const KEPT_BYTES_MAX: usize = 64 << 10;

type Stream = Exchange<peer::ProposeRequest, peer::ProposeResponse>;

/// A stream without a batch, and the peer that it leads to. The lock is held to take or replace it.
type Idle = Mutex<Option<(Weak<Peer>, Stream)>>;

/// The idle streams of one group's writer.
#[derive(Default)]
pub struct ForwardStreams {
    writes: Idle,
    renewals: Idle,
}

impl ForwardStreams {
    /// Sends a batch to the leader, and waits for its response.
    pub(super) async fn call(
        &self,
        leader: &Arc<Peer>,
        cluster_version: u32,
        request: peer::ProposeRequest,
    ) -> Result<peer::ProposeResponse, Status> {
        // Renewals are small, and must not wait for the bytes of other batches.
        let (idle, channel) = if are_renewals(&request.commands) {
            (&self.renewals, &leader.control)
        } else {
            (&self.writes, &leader.request)
        };
        if cluster_version < FORWARD_STREAMS {
            return Ok(client(channel).propose(request).await?.into_inner());
        }

        let leader = Arc::downgrade(leader);
        let kept = idle.lock().take().filter(|(to, stream)| to.ptr_eq(&leader) && stream.is_open());
        let stream = kept.map_or_else(|| open(channel), |(_, stream)| stream);

        let bytes: usize = request.commands.iter().map(|command| command.len()).sum();
        let response = stream.call(request).await?;
        if bytes <= KEPT_BYTES_MAX {
            *idle.lock() = Some((leader, stream));
        }
        Ok(response)
    }
}

fn open(channel: &Channel) -> Stream {
    let mut client = client(channel);
    Exchange::new(|batches| async move { client.forward(batches).await })
}

fn client(channel: &Channel) -> RequestClient<Channel> {
    RequestClient::new(channel.clone())
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}
