//! Decompresses a gRPC message, within the limits on its size and memory.
//!
//! gzip ends with the length of its content. That much is reserved first, and no more is read.

use std::io::Read;

use bytes::Bytes;
use flate2::bufread::GzDecoder;
use runtime::budget::{MemoryBudget, Reservation, Reserved, UNRESERVED_BYTES_MAX};
use tonic::Code;

use super::error::Error;
use crate::framing::intake::Unread;

/// The result counts against `budget` while any part of it is in use.
pub(super) fn decompress(
    compressed: &[u8],
    bytes_max: usize,
    budget: &MemoryBudget,
) -> Result<Bytes, Error> {
    let invalid = || Error::new(Code::Internal, "the message is not one valid gzip stream");
    #[expect(clippy::little_endian_bytes, reason = "gzip defines the byte order")]
    let length = u32::from_le_bytes(*compressed.last_chunk().ok_or_else(invalid)?) as usize;
    if length > bytes_max {
        return Err(Error::too_large());
    }
    let mut reservation = Reservation::default();
    if length > UNRESERVED_BYTES_MAX && !budget.grow(&mut reservation, length) {
        return Err(Unread::Busy.into());
    }
    let mut bytes = vec![0; length];
    let mut decoder = GzDecoder::new(compressed);
    decoder.read_exact(&mut bytes).map_err(|_| invalid())?;
    // Reading the end verifies the checksum.
    if !matches!(decoder.read(&mut [0]), Ok(0)) || !decoder.get_ref().is_empty() {
        return Err(invalid());
    }
    Ok(Bytes::from_owner(Reserved { bytes, reservation }))
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::bufread::GzEncoder;
    use fuzz::{Taken, Target};

    use super::*;

    const BYTES_MAX: usize = 64 << 10;

    fn compress(message: &[u8]) -> Vec<u8> {
        let mut compressed = Vec::new();
        GzEncoder::new(message, Compression::fast()).read_to_end(&mut compressed).unwrap();
        compressed
    }

    fn code(compressed: &[u8], budget: &MemoryBudget) -> Code {
        decompress(compressed, BYTES_MAX, budget)
            .map_or_else(|error| error.status().0, |_| Code::Ok)
    }

    #[test]
    fn the_content_is_reserved_until_it_is_dropped() {
        let budget = MemoryBudget::new(BYTES_MAX * 3 / 2);
        let compressed = compress(&vec![7; BYTES_MAX]);
        let message = decompress(&compressed, BYTES_MAX, &budget).unwrap();
        assert_eq!(message, vec![7; BYTES_MAX]);
        assert_eq!(code(&compressed, &budget), Code::ResourceExhausted);
        drop(message);
        assert_eq!(code(&compressed, &budget), Code::Ok);
    }

    #[test]
    fn a_wrong_length_or_a_second_stream_is_rejected() {
        let budget = MemoryBudget::new(BYTES_MAX);
        let mut understated = compress(&vec![0; 2 * BYTES_MAX]);
        *understated.last_chunk_mut().unwrap() = [10, 0, 0, 0];
        assert_eq!(code(&understated, &budget), Code::Internal);
        assert_eq!(code(&compress(b"a").repeat(2), &budget), Code::Internal);
    }

    #[test]
    fn fuzz_etcd_gzip() {
        let seeds = [compress(b""), compress(b"\x0a\x01k"), compress(&[0; 4096])];
        let budget = MemoryBudget::new(BYTES_MAX);
        Target::new("etcd gzip", seeds).memory(|bytes| 2 * bytes + 4 * BYTES_MAX).run(|input| {
            let message = input.decode(|bytes| decompress(bytes, BYTES_MAX, &budget));
            message.map_or_else(Taken::refused, |_| Taken::Read)
        });
    }
}
