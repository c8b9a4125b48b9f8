//! Follows the frame boundaries in one direction of an HTTP/2 connection.

const PREFACE_BYTES: usize = 24;
pub(super) const HEADER_BYTES: usize = 9;

/// A position in a sequence of frames. The default is the start of what the acceptor sends.
#[derive(Default)]
pub(super) struct FramePosition {
    payload_left: usize,
    /// The start of the next frame's header.
    header: Vec<u8>,
}

impl FramePosition {
    /// Returns the start of what the dialer sends.
    pub(super) fn before_preface() -> Self {
        Self { payload_left: PREFACE_BYTES, header: Vec::new() }
    }

    pub(super) fn is_between_frames(&self) -> bool {
        self.payload_left == 0 && self.header.is_empty()
    }

    pub(super) fn advance(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (payload, rest) = bytes.split_at(self.payload_left.min(bytes.len()));
            self.payload_left -= payload.len();

            let (header, rest) = rest.split_at(rest.len().min(HEADER_BYTES - self.header.len()));
            self.header.extend_from_slice(header);
            if let [high, middle, low, _, _, _, _, _, _] = *self.header {
                self.payload_left = u32::from_be_bytes([0, high, middle, low]) as usize;
                self.header.clear();
            }
            bytes = rest;
        }
    }
}
