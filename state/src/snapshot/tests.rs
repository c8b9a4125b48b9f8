//! Tests that only a file that unpacks to its data is packed, and lets tests spoil the compressor.

use std::cell::Cell;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::pack::pack;
use super::{BadSnapshot, Header};

thread_local! {
    /// If set, this thread's compressor gets one bit wrong after so many bytes of output.
    pub(crate) static WRONG_AFTER: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Returns the compressor's next output, with the bit that [`WRONG_AFTER`] selects flipped.
pub(super) fn inject_wrong_encoding(packed: &[u8]) -> Vec<u8> {
    let mut packed = packed.to_vec();
    if let Some(at) = WRONG_AFTER.get() {
        WRONG_AFTER.set(at.checked_sub(packed.len()));
        if let Some(byte) = packed.get_mut(at) {
            *byte ^= 4;
        }
    }
    packed
}

/// Packs `data`, and returns the size of the file. A file that is returned must unpack to `data`.
fn round_trip(data: &[u8]) -> Result<usize, BadSnapshot> {
    let directory = tempfile::tempdir().unwrap();
    let header = Header::sample(data.len() as u64);
    let file = pack(&mut &data[..], &header, &directory.path().join("packed"))?;

    let mut unpacked = Vec::new();
    file.unpack_into(&mut unpacked).unwrap();
    assert!(unpacked == data);
    Ok(usize::try_from(file.bytes()).unwrap())
}

#[test]
fn a_correct_encoding_passes_at_the_sizes_of_all_buffers() {
    let mut noise = vec![0; (1 << 20) + 1];
    StdRng::seed_from_u64(1).fill_bytes(&mut noise);
    let text = Vec::from_iter(noise.iter().map(|byte| b'a' + byte % 4));
    let zeros = vec![0; noise.len()];

    for data in [noise, text, zeros] {
        for length in [1, 8 << 10, 32 << 10, 256 << 10, 1 << 20] {
            for length in length - 1..=length + 1 {
                round_trip(&data[..length]).unwrap();
            }
        }
    }
}

/// N4.
#[test]
fn no_wrong_encoding_is_packed() {
    let text: String = (0..60_u64).map(|number| format!("{:x},", number * 977)).collect();
    let file_bytes = round_trip(text.as_bytes()).unwrap();
    let header_bytes = 12 + Header::sample(text.len() as u64).to_extra().unwrap().len();

    // A few bits are only padding, and `round_trip` checks the files in which they are flipped.
    let mut rejected = 0;
    for at in header_bytes..file_bytes {
        WRONG_AFTER.set(Some(at));
        match round_trip(text.as_bytes()) {
            Ok(_) => {}
            Err(BadSnapshot::Malformed { .. }) => rejected += 1,
            Err(other) => panic!("byte {at}: {other}"),
        }
    }
    assert!(rejected > (file_bytes - header_bytes) / 2, "{rejected}");
}
