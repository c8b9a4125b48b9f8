//! The protobuf codec of the client APIs.

use std::marker::PhantomData;

use prost::Message;
use tonic::codec::{BufferSettings, Codec};
use tonic_prost::{ProstDecoder, ProstEncoder};

/// The initial size of a call's two buffers. tonic's default is 8 KiB, and most messages are tiny.
const BUFFER_BYTES: usize = 512;

/// Messages of a stream that are ready together share a frame, until it has this size.
const BATCH_BYTES: usize = 32 << 10;

/// tonic's codec for sending `T` and receiving `U`, with buffers that start small.
#[derive(Default)]
pub(crate) struct SmallBuffers<T, U>(PhantomData<(T, U)>);

impl<T: Message + 'static, U: Message + Default + 'static> Codec for SmallBuffers<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(BufferSettings::new(BUFFER_BYTES, BATCH_BYTES))
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::new(BufferSettings::new(BUFFER_BYTES, BATCH_BYTES))
    }
}
