//! Strict encoding and decoding of the log's binary formats.
//!
//! Numbers are big-endian, and byte strings have a 32-bit length prefix. A [`Reader`] shares memory
//! with the entry, so decoding a command copies no value.

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// The deepest nesting of lists, which leaves room for the deepest transaction and its rows.
const DEPTH_MAX: usize = crate::limits::TXN_DEPTH_MAX + 4;

/// A decoding error. A replica stops at a log entry that it cannot decode.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// The input ends in the middle of a field.
    #[error("input ends inside {field}")]
    Short {
        /// The field that was being read.
        field: &'static str,
    },
    /// The input continues after the last field.
    #[error("{bytes} trailing bytes after the last field")]
    Long {
        /// How many bytes are left over.
        bytes: usize,
    },
    /// A version, tag or flag that this release does not know.
    #[error("unknown {field} {tag}")]
    UnknownTag {
        /// The field that holds the tag.
        field: &'static str,
        /// The unknown value.
        tag: u64,
    },
    /// JSON that this release would not have written.
    #[error("unknown format of {field}")]
    UnknownForm {
        /// The field that holds the JSON.
        field: &'static str,
    },
    /// A list is longer than its limit.
    #[error("more than {most} {field}")]
    TooMany {
        /// The name of the list.
        field: &'static str,
        /// The maximum number of items.
        most: usize,
    },
    /// A text field is not UTF-8.
    #[error("{field} is not UTF-8")]
    NotText {
        /// The field that holds the text.
        field: &'static str,
    },
}

/// Reads fields from the front of a buffer. Each method takes the field's name for its errors.
#[derive(Debug, Clone)]
pub struct Reader {
    rest: Bytes,
    depth: usize,
}

impl Reader {
    /// Creates a reader at the start of `encoded`.
    pub fn new(encoded: Bytes) -> Self {
        Self { rest: encoded, depth: 0 }
    }

    /// Reads `N` bytes.
    pub fn array<const N: usize>(&mut self, field: &'static str) -> Result<[u8; N], Malformed> {
        let array = *self.rest.first_chunk::<N>().ok_or(Malformed::Short { field })?;
        self.rest.advance(N);
        Ok(array)
    }

    /// Returns the next byte without consuming it.
    pub fn peek(&self) -> Option<u8> {
        self.rest.first().copied()
    }

    /// Reads a value that may contain others of its type. It fails before the stack can overflow.
    pub fn nested<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, Malformed>,
    ) -> Result<T, Malformed> {
        if self.depth == DEPTH_MAX {
            return Err(Malformed::TooMany { field: "levels of nesting", most: DEPTH_MAX });
        }
        self.depth += 1;
        let value = read(self);
        self.depth -= 1;
        value
    }

    /// Reads one byte.
    pub fn u8(&mut self, field: &'static str) -> Result<u8, Malformed> {
        self.array(field).map(u8::from_be_bytes)
    }

    /// Reads a 16-bit number.
    pub fn u16(&mut self, field: &'static str) -> Result<u16, Malformed> {
        self.array(field).map(u16::from_be_bytes)
    }

    /// Reads a 32-bit number.
    pub fn u32(&mut self, field: &'static str) -> Result<u32, Malformed> {
        self.array(field).map(u32::from_be_bytes)
    }

    /// Reads a 64-bit number.
    pub fn u64(&mut self, field: &'static str) -> Result<u64, Malformed> {
        self.array(field).map(u64::from_be_bytes)
    }

    /// Reads a length-prefixed byte string, without copying it.
    pub fn bytes(&mut self, field: &'static str) -> Result<Bytes, Malformed> {
        let length = self.u32(field)? as usize;
        self.split(field, length)
    }

    fn split(&mut self, field: &'static str, length: usize) -> Result<Bytes, Malformed> {
        if length > self.rest.len() {
            return Err(Malformed::Short { field });
        }
        Ok(self.rest.split_to(length))
    }

    /// Reads a length-prefixed UTF-8 string.
    pub fn text(&mut self, field: &'static str) -> Result<String, Malformed> {
        let length = self.u32(field)? as usize;
        self.text_of_length(field, length)
    }

    /// Reads a UTF-8 string whose length is known.
    pub fn text_of_length(
        &mut self,
        field: &'static str,
        length: usize,
    ) -> Result<String, Malformed> {
        let bytes = self.split(field, length)?;
        String::from_utf8(bytes.into()).map_err(|_| Malformed::NotText { field })
    }

    /// Reads items until the input ends. It fails before it allocates more than `most` items,
    /// because a decoded item may be far larger than its encoding.
    pub fn list<T>(
        &mut self,
        field: &'static str,
        most: usize,
        mut item: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        let mut items = Vec::new();
        while !self.is_empty() {
            if items.len() == most {
                return Err(Malformed::TooMany { field, most });
            }
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Reads a count, and then that many items. It fails if the count exceeds `most`.
    pub fn counted<T>(
        &mut self,
        field: &'static str,
        most: usize,
        mut item: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        match self.u32(field)? as usize {
            count if count > most => Err(Malformed::TooMany { field, most }),
            count => (0..count).map(|_| item(self)).collect(),
        }
    }

    /// Reads a boolean, which is a byte that must be 0 or 1.
    pub fn flag(&mut self, field: &'static str) -> Result<bool, Malformed> {
        match self.u8(field)? {
            tag @ 2.. => Err(Malformed::UnknownTag { field, tag: tag.into() }),
            tag => Ok(tag == 1),
        }
    }

    /// Checks that no input is left.
    pub fn end(self) -> Result<(), Malformed> {
        match self.rest.len() {
            0 => Ok(()),
            bytes => Err(Malformed::Long { bytes }),
        }
    }

    /// Returns whether all input has been read.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }
}

/// Appends a length-prefixed byte string.
///
/// # Panics
///
/// If `bytes` is longer than 4 GiB, which no limit of the system allows.
pub fn put_bytes(buf: &mut BytesMut, bytes: &[u8]) {
    let length = u32::try_from(bytes.len()).expect("limits keep fields far below 4 GiB");
    buf.put_u32(length);
    buf.put_slice(bytes);
}

/// Appends the number of items, and then each item as `put` encodes it.
pub fn put_counted<T>(buf: &mut BytesMut, items: &[T], put: impl Fn(&T, &mut BytesMut)) {
    buf.put_u32(u32::try_from(items.len()).expect("limits keep lists short"));
    items.iter().for_each(|item| put(item, buf));
}
