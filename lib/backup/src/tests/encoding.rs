//! Tests that the output of a faulty compressor does not leave the writer.

use std::io;

use flate2::write::DeflateEncoder;
use flate2::{Compress, FlushCompress};

use super::*;
use crate::compressor::Encode;

fn flushed(block: &[u8], flush: FlushCompress) -> io::Result<Vec<u8>> {
    let mut packed = Vec::with_capacity(block.len() + 1_024);
    Compress::new(Compression::fast(), false).compress_vec(block, &mut packed, flush)?;
    Ok(packed)
}

fn correct(block: &[u8]) -> io::Result<Vec<u8>> {
    flushed(block, FlushCompress::Sync)
}

const FAULTS: [(&str, Encode); 7] = [
    ("another byte", |block| correct(&[&[!block[0]], &block[1..]].concat())),
    ("a byte less", |block| correct(&block[1..])),
    ("a byte more", |block| correct(&[block, b"x"].concat())),
    ("no deflate stream", |_| Ok(vec![0xff; 9])),
    ("a final block", |block| flushed(block, FlushCompress::Finish)),
    ("an incomplete flush", |block| {
        let packed = correct(block)?;
        Ok(packed[..packed.len() - 4].to_vec())
    }),
    ("a reference to an earlier block", |block| {
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::best());
        encoder.write_all(block)?;
        encoder.flush()?;
        encoder.get_mut().clear();
        encoder.write_all(block)?;
        encoder.flush()?;
        Ok(encoder.get_ref().clone())
    }),
];

/// Writes a backup whose row has `value_bytes`. Returns the result and the written bytes.
fn write_through(encode: Encode, value_bytes: usize) -> (Result<Summary, Error>, Vec<u8>) {
    let mut file = Vec::new();
    let mut writer = Writer::begin(&mut file, &manifest(), None).unwrap().on_several_cores();
    writer.packed.encode = encode;

    let parts = parts_of(vec![row(CollectionId(1), b"key", &vec![7; value_bytes])]);
    let added = parts.iter().try_for_each(|part| writer.add(frame(part)).map(drop));
    (added.and_then(|()| writer.finish()), file)
}

/// Y11.
#[test]
fn no_wrongly_encoded_block_is_written() {
    // The fault shows in the last block, while the writer finishes, or while it adds a part.
    for value_bytes in [1, 600 << 10, 4 << 20] {
        let (summary, file) = write_through(correct, value_bytes);
        assert_eq!(summary.unwrap(), verify(&file[..], |_| {}).unwrap());

        for (fault, encode) in FAULTS {
            let (result, file) = write_through(encode, value_bytes);
            assert!(matches!(result, Err(Error::WrongEncoding)), "{fault}: {result:?}");
            assert_eq!(file.len(), 10, "{fault}: more than gzip's header was written");
        }
    }
}
