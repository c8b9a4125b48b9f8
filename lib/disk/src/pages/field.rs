//! Reads and writes the fields of a page. LMDB stores integers in native byte order.

/// Reads the `u16` at offset `at`.
#[expect(clippy::host_endian_bytes, reason = "LMDB files use native byte order")]
pub(super) fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_ne_bytes(chunk(bytes, at))
}

/// Reads the `u32` at offset `at`.
#[expect(clippy::host_endian_bytes, reason = "LMDB files use native byte order")]
pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_ne_bytes(chunk(bytes, at))
}

/// Reads the `u64` at offset `at`.
#[expect(clippy::host_endian_bytes, reason = "LMDB files use native byte order")]
pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_ne_bytes(chunk(bytes, at))
}

/// Overwrites the field at offset `at`.
pub(super) fn put(bytes: &mut [u8], at: usize, field: &[u8]) {
    let place = bytes.get_mut(at..at + field.len());
    place.expect("the caller has checked that the field is in bounds").copy_from_slice(field);
}

fn chunk<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let field = bytes.get(at..).and_then(<[u8]>::first_chunk::<N>);
    *field.expect("the caller has checked that the field is in bounds")
}
