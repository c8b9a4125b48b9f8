//! The author of a change, which a command carries into the history of its collection.

use bytes::{BufMut, BytesMut};

use crate::codec::{Malformed, Reader};
use crate::encode::Encode;

/// The name of a principal, such as `token:web`. It is text, and so outlives its principal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Author(String);

impl Author {
    /// Names this principal. Only a certificate can have a name that is too long, which is cut.
    pub fn new(principal: &str) -> Self {
        let (name, _) = principal.split_at(principal.floor_char_boundary(u8::MAX.into()));
        Self(name.to_owned())
    }

    /// The principal's name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// `length:1 | name`.
impl Encode for Author {
    fn put(&self, to: &mut BytesMut) {
        to.put_u8(u8::try_from(self.0.len()).expect("a long name was cut"));
        to.put_slice(self.0.as_bytes());
    }

    fn take(reader: &mut Reader) -> Result<Self, Malformed> {
        let field = "author";
        match reader.u8(field)? {
            0 => Err(Malformed::UnknownForm { field }),
            length => reader.text_of_length(field, length.into()).map(Self),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_an_author_never_change() {
        assert_eq!(Author::new("token:web").to_bytes(), b"\x09token:web"[..]);
    }

    #[test]
    fn a_long_name_is_cut_between_two_characters() {
        let author = Author::new(&"é".repeat(200));
        assert_eq!(author.as_str(), "é".repeat(127));
        assert_eq!(Author::from_bytes(author.to_bytes()), Ok(author));
    }
}
