//! Passes a response body to hyper in small pieces.
//!
//! hyper takes a piece when the peer can receive some of it. Given a large body at once, it would
//! buffer it where a stall cannot be detected. In pieces, the body stays here and counts against
//! the memory budget until it is sent.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use api::budget::Reservation;
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};

/// The size of a piece. A connection buffers at most this much per stream.
const PIECE_BYTES: usize = 32 << 10;

/// The rest of a body.
#[derive(Debug)]
pub(crate) struct Pieces {
    rest: Bytes,
    /// Released with the last piece.
    _reservation: Reservation,
}

impl Pieces {
    pub(crate) fn new(body: Bytes, reservation: Reservation) -> Self {
        Self { rest: body, _reservation: reservation }
    }
}

impl Body for Pieces {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.rest.is_empty() {
            return Poll::Ready(None);
        }
        let length = self.rest.len().min(PIECE_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn pieces_add_up_to_the_body() {
        let whole = Bytes::from((0..100_000_u32).flat_map(u32::to_be_bytes).collect::<Vec<_>>());
        let mut pieces = Pieces::new(whole.clone(), Reservation::default());
        assert_eq!(pieces.size_hint().exact(), Some(400_000));
        let mut all = Vec::new();
        while let Some(frame) = pieces.frame().await {
            let piece = frame.unwrap().into_data().unwrap();
            assert!(piece.len() <= PIECE_BYTES);
            all.extend_from_slice(&piece);
        }
        assert_eq!(all, whole);
        assert!(pieces.is_end_stream());
    }
}
