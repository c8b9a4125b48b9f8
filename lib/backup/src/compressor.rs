//! Writes one gzip stream, whose blocks are compressed on several threads, as pigz does.
//!
//! A block refers to no earlier one, and ends at a byte boundary. The blocks can therefore be
//! joined into a stream that any reader of gzip accepts. The thread that compresses a block also
//! decompresses it, which checks both properties and the content (Y11).

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::{mem, thread};

use bytes::BufMut;
use flate2::write::DeflateEncoder;
use flate2::{Compression, Crc, Decompress, FlushDecompress, Status};

use crate::Error;

/// Each block starts without the 32 KiB before it, so smaller ones would compress worse.
const BLOCK_BYTES: usize = 512 << 10;

/// The header of RFC 1952: deflate at its fastest level, and no name, time or operating system.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 4, 0xff];

/// The end of a deflate stream that is at a byte boundary: a final block that stores no bytes.
const END: [u8; 5] = [1, 0, 0, 0xff, 0xff];

/// Compresses one block. Tests replace it with a faulty one.
pub(crate) type Encode = fn(&[u8]) -> io::Result<Vec<u8>>;

/// A gzip stream. It holds one block for each thread, and the one that is being filled.
pub struct Compressor<W> {
    to: W,
    block: Vec<u8>,
    crc: Crc,
    /// Each has one block, and the first has the oldest.
    workers: VecDeque<Worker>,
    pub(crate) threads_max: usize,
    pub(crate) encode: Encode,
}

/// A thread that compresses blocks. It ends when this is dropped.
struct Worker {
    blocks: SyncSender<Vec<u8>>,
    results: Receiver<io::Result<Vec<u8>>>,
}

impl<W: Write> Compressor<W> {
    /// Writes the header. The stream has one thread, unless `threads_max` is raised.
    pub fn begin(mut to: W) -> io::Result<Self> {
        to.write_all(&HEADER)?;
        Ok(Self {
            to,
            block: Vec::new(),
            crc: Crc::new(),
            workers: VecDeque::new(),
            threads_max: 1,
            encode: deflate,
        })
    }

    /// Appends bytes.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.crc.update(bytes);

        let mut rest = bytes;
        while let Some((fitting, beyond)) = rest.split_at_checked(BLOCK_BYTES - self.block.len()) {
            self.block.extend_from_slice(fitting);
            self.end_block()?;
            rest = beyond;
        }
        self.block.extend_from_slice(rest);
        Ok(())
    }

    /// Writes the remaining blocks and the trailer, and flushes the destination.
    pub fn finish(mut self) -> io::Result<()> {
        for worker in &self.workers {
            self.to.write_all(&worker.result()?)?;
        }

        let mut end = compress_checked(&self.block, self.encode)?;
        end.put_slice(&END);
        end.put_u32_le(self.crc.sum());
        end.put_u32_le(self.crc.amount());
        self.to.write_all(&end)?;
        self.to.flush()
    }

    /// Passes the full block to a new thread, or else waits for the one with the oldest block.
    fn end_block(&mut self) -> io::Result<()> {
        let are_all_busy = self.workers.len() >= self.threads_max;
        let (worker, oldest) = match self.workers.pop_front_if(|_| are_all_busy) {
            Some(worker) => {
                let oldest = worker.result()?;
                (worker, oldest)
            }
            None => (Worker::start(self.encode)?, Vec::new()),
        };

        let block = mem::replace(&mut self.block, Vec::with_capacity(BLOCK_BYTES));
        worker.blocks.send(block).expect("compressing does not panic");
        self.workers.push_back(worker);
        self.to.write_all(&oldest)
    }
}

impl Worker {
    fn start(encode: Encode) -> io::Result<Self> {
        let (blocks, inbox) = mpsc::sync_channel::<Vec<u8>>(1);
        let (outbox, results) = mpsc::sync_channel(1);
        thread::Builder::new().name("backup-gzip".to_owned()).spawn(move || {
            for block in inbox {
                let _abandoned_if_unread = outbox.send(compress_checked(&block, encode));
            }
        })?;
        Ok(Self { blocks, results })
    }

    fn result(&self) -> io::Result<Vec<u8>> {
        self.results.recv().expect("compressing does not panic")
    }
}

/// Compresses a block, and checks that a reader gets it back and then expects the next one.
fn compress_checked(block: &[u8], encode: Encode) -> io::Result<Vec<u8>> {
    let mut packed = encode(block)?;
    packed.put_slice(&END);

    // With a byte to spare, the decoder does not stop for lack of space before it reaches the end.
    let mut unpacked = Vec::with_capacity(block.len() + 1);
    let mut decoder = Decompress::new(false);
    let status = decoder.decompress_vec(&packed, &mut unpacked, FlushDecompress::Finish);
    let has_ended = matches!(status, Ok(Status::StreamEnd));
    if !has_ended || decoder.total_in() != packed.len() as u64 || unpacked != block {
        return Err(io::Error::other(Error::WrongEncoding));
    }

    packed.truncate(packed.len() - END.len());
    Ok(packed)
}

/// Compresses a block without ending the stream. A flush pads it to a whole byte.
fn deflate(block: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = DeflateEncoder::new(Vec::with_capacity(block.len() / 2), Compression::fast());
    encoder.write_all(block)?;
    encoder.flush()?;
    Ok(mem::take(encoder.get_mut()))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::bufread::GzDecoder;

    use super::*;

    fn compress(data: &[u8], piece_bytes: usize, threads_max: usize) -> Vec<u8> {
        let mut file = Vec::new();
        let mut compressor = Compressor { threads_max, ..Compressor::begin(&mut file).unwrap() };
        data.chunks(piece_bytes).for_each(|piece| compressor.write(piece).unwrap());
        compressor.finish().unwrap();
        file
    }

    #[test]
    fn any_number_of_threads_writes_the_same_single_gzip_stream() {
        let text: String = (0..400_000_u64).map(|number| format!("{:x},", number * 977)).collect();
        for length in [0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, 5 * BLOCK_BYTES + 1] {
            let data = &text.as_bytes()[..length];
            let file = compress(data, 100_000, 1);
            assert!(file == compress(data, 3 * BLOCK_BYTES, 3), "{length} bytes");

            let mut decoder = GzDecoder::new(&file[..]);
            let mut unpacked = Vec::new();
            decoder.read_to_end(&mut unpacked).unwrap();
            assert!(unpacked == data, "{length} bytes");
            assert!(decoder.into_inner().is_empty(), "{length} bytes");
        }
    }

    #[test]
    fn a_destination_that_is_full_fails_a_write() {
        let mut space = [0; HEADER.len() + 1];
        let mut compressor = Compressor::begin(&mut space[..]).unwrap();
        assert!(compressor.write(&vec![7; 2 * BLOCK_BYTES]).is_err());
    }
}
