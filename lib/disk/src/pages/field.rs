//! Field: a number in a page. LMDB writes them in the machine's own order.

/// The 16-bit number at `at`.
#[expect(clippy::host_endian_bytes, reason = "LMDB's files are in the machine's order")]
pub(super) fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_ne_bytes(chunk(bytes, at))
}

/// The 32-bit number at `at`.
#[expect(clippy::host_endian_bytes, reason = "LMDB's files are in the machine's order")]
pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_ne_bytes(chunk(bytes, at))
}

/// The 64-bit number at `at`.
#[expect(clippy::host_endian_bytes, reason = "LMDB's files are in the machine's order")]
pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_ne_bytes(chunk(bytes, at))
}

fn chunk<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let field = bytes.get(at..).and_then(<[u8]>::first_chunk::<N>);
    *field.expect("the caller looks for fields inside of what it has")
}
