//! Builds HTTP/2 requests byte by byte.
//!
//! Header fields are sent uncompressed and unvalidated, so they may contain what no client library
//! would send.

use std::path::Path;
use std::time::Duration;

use crate::raw::{Raw, ReadError};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The stream of the first request.
const FIRST: u32 = 1;
/// A frame's payload, at most.
const FRAME_BYTES_MAX: usize = 16 << 10;

/// Statuses that have an index of their own in the static table.
const INDEXED: [u16; 7] = [200, 204, 206, 304, 400, 404, 500];
const INDEXED_FROM: u8 = 0x88;

/// A header field, as bytes.
pub type Field = (Vec<u8>, Vec<u8>);

/// One request's frames, the first of its connection.
pub fn request(fields: &[Field], body: &[u8]) -> Vec<u8> {
    let block: Vec<u8> = fields.iter().flat_map(|(name, value)| literal(name, value)).collect();
    let ends = if body.is_empty() { END_STREAM } else { 0 };
    let mut bytes = [PREFACE, &frame(SETTINGS, 0, 0, &[])].concat();
    bytes.extend(frame(HEADERS, END_HEADERS | ends, FIRST, &block));
    let mut pieces = body.chunks(FRAME_BYTES_MAX).peekable();
    while let Some(piece) = pieces.next() {
        let ends = if pieces.peek().is_none() { END_STREAM } else { 0 };
        bytes.extend(frame(DATA, ends, FIRST, piece));
    }
    bytes
}

/// Sends such a request on a connection of its own. Returns the statuses that came,
/// or none if the stream or the connection was ended instead.
///
/// # Errors
///
/// If nothing is decided within `limit`.
pub async fn response_statuses(
    base: &str,
    ca: &Path,
    request: &[u8],
    limit: Duration,
) -> Result<Vec<u16>, ReadError> {
    let mut raw = Raw::speaking("h2", base, ca).await.expect("a connection");
    if raw.send(request).await.is_err() {
        return Ok(Vec::new());
    }
    let mut statuses = Vec::new();
    loop {
        let head = match raw.bytes(9, limit).await {
            Ok(head) => head,
            Err(ReadError::Closed) => return Ok(statuses),
            Err(ReadError::Waiting) => return Err(ReadError::Waiting),
        };
        let &[high, middle, low, kind, flags, ..] = &*head else { panic!("nine bytes: {head:?}") };
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        let payload = raw.bytes(length, limit).await.unwrap_or_default();
        match kind {
            HEADERS => statuses.push(status(&payload)),
            RST_STREAM | GOAWAY => return Ok(statuses),
            _ => {}
        }
        if matches!(kind, HEADERS | DATA) && flags & END_STREAM != 0 {
            return Ok(statuses);
        }
    }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("frames are short").to_be_bytes();
    let [_, length @ ..] = length;
    [&length[..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// A field that is in no table and goes into none.
fn literal(name: &[u8], value: &[u8]) -> Vec<u8> {
    [&[0][..], &text(name), &text(value)].concat()
}

/// A length in seven bits, or in more bytes, and that many bytes as they are.
fn text(bytes: &[u8]) -> Vec<u8> {
    let mut coded = Vec::new();
    if bytes.len() < 127 {
        coded.extend(u8::try_from(bytes.len()));
    } else {
        coded.push(127);
        let mut rest = bytes.len() - 127;
        while rest >= 128 {
            coded.extend(u8::try_from(rest % 128 + 128));
            rest /= 128;
        }
        coded.extend(u8::try_from(rest));
    }
    coded.extend(bytes);
    coded
}

/// Decodes the status from a response's header block, where it is the first field. A status that is
/// not in the static table has an index, a length with the Huffman flag, and three digits.
fn status(block: &[u8]) -> u16 {
    let first = *block.first().expect("a response's head has a field");
    let indexed = first.checked_sub(INDEXED_FROM).and_then(|at| INDEXED.get(usize::from(at)));
    let digits = || {
        let length = *block.get(1)?;
        let coded = block.get(2..2 + usize::from(length & 0x7f))?;
        if length & 0x80 == 0 {
            std::str::from_utf8(coded).ok()?.parse().ok()
        } else {
            huffman(coded)
        }
    };
    indexed.copied().or_else(digits).unwrap_or_else(|| panic!("no status: {block:?}"))
}

/// Three digits: 0 to 2 are five bits each, 3 to 9 six, from 011001 on.
fn huffman(coded: &[u8]) -> Option<u16> {
    let mut bits =
        coded.iter().flat_map(|byte| (0..8).rev().map(move |bit| u16::from(byte >> bit & 1)));
    let mut number = 0;
    for _ in 0..3 {
        let five = (0..5).try_fold(0, |code, _| Some(code * 2 + bits.next()?))?;
        let digit = if five < 3 { five } else { (five * 2 + bits.next()?).checked_sub(22)? };
        number = number * 10 + digit;
    }
    Some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_texts_have_their_lengths_in_more_bytes() {
        assert_eq!(text(b"ab"), [2, b'a', b'b']);
        assert_eq!(text(&[b'a'; 127])[..2], [127, 0]);
        assert_eq!(text(&[b'a'; 1337])[..3], [127, 0xba, 0x09]);
    }

    #[test]
    fn statuses_are_read_in_every_encoding() {
        assert_eq!(status(&[0x88]), 200);
        assert_eq!(status(&[0x8c, 0x20]), 400);
        assert_eq!(status(b"\x48\x03413"), 413);
        // 011010 00000 011011, then ones.
        assert_eq!(status(&[0x48, 0x83, 0b0110_1000, 0b0000_1101, 0b1111_1111]), 405);
    }
}
