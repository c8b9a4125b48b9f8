//! A compact binary encoding for plain data types, built on [`codec`](crate::codec).
//!
//! A struct is its fields in the listed order. An enum is a one-byte tag and the variant's fields.
//! An option has a flag byte, and a list has its length. These encodings are stored, so the tags
//! and the field order that a type declares must never change.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Malformed, Reader, put_bytes, put_counted};
use crate::{
    ClusterId, CollectionId, ConfigVersion, Epoch, GroupId, Incarnation, NodeId, ShardId, ShardSet,
};

/// A type with a binary encoding.
pub trait Encode: Sized {
    /// Appends the encoding.
    fn put(&self, to: &mut BytesMut);

    /// Decodes a value from the front of `reader`.
    fn take(reader: &mut Reader) -> Result<Self, Malformed>;

    /// Returns the encoding.
    fn to_bytes(&self) -> Bytes {
        // Most values are a few numbers, for each of which an empty buffer would grow again.
        let mut bytes = BytesMut::with_capacity(64);
        self.put(&mut bytes);
        bytes.freeze()
    }

    /// Decodes a value that takes up all of `bytes`.
    fn from_bytes(bytes: Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let value = Self::take(&mut reader)?;
        reader.end().map(|()| value)
    }
}

/// Implements [`Encode`] for a struct, from the list of its fields.
#[macro_export]
macro_rules! encode_struct {
    ($name:ty { $($field:ident),* $(,)? }) => {
        impl $crate::encode::Encode for $name {
            fn put(&self, to: &mut ::bytes::BytesMut) {
                $($crate::encode::Encode::put(&self.$field, to);)*
            }

            fn take(reader: &mut $crate::codec::Reader) -> Result<Self, $crate::codec::Malformed> {
                Ok(Self { $($field: $crate::encode::Encode::take(reader)?),* })
            }
        }
    };
}

/// Implements [`Encode`] for an enum, from the tag and the fields of each variant.
#[macro_export]
macro_rules! encode_enum {
    ($name:ty {
        $($tag:tt => $variant:ident $(($($item:ident),*))? $({$($field:ident),*})?),* $(,)?
    }) => {
        impl $crate::encode::Encode for $name {
            fn put(&self, to: &mut ::bytes::BytesMut) {
                match self {
                    $(Self::$variant $(($($item),*))? $({$($field),*})? => {
                        ::bytes::BufMut::put_u8(to, $tag);
                        $($($crate::encode::Encode::put($item, to);)*)?
                        $($($crate::encode::Encode::put($field, to);)*)?
                    })*
                }
            }

            fn take(reader: &mut $crate::codec::Reader) -> Result<Self, $crate::codec::Malformed> {
                let field = stringify!($name);
                match reader.u8(field)? {
                    $($tag => {
                        $($(let $item = $crate::encode::Encode::take(reader)?;)*)?
                        $($(let $field = $crate::encode::Encode::take(reader)?;)*)?
                        Ok(Self::$variant $(($($item),*))? $({$($field),*})?)
                    })*
                    tag => Err($crate::codec::Malformed::UnknownTag { field, tag: tag.into() }),
                }
            }
        }
    };
}

macro_rules! encode_with {
    ($($type:ty: |$value:ident, $to:ident| $put:expr, |$reader:ident| $take:expr;)*) => {$(
        impl Encode for $type {
            fn put(&self, $to: &mut BytesMut) {
                let $value = self;
                $put
            }

            fn take($reader: &mut Reader) -> Result<Self, Malformed> {
                $take
            }
        }
    )*};
}

encode_with! {
    bool: |flag, to| to.put_u8(u8::from(*flag)), |reader| reader.flag("flag");
    u16: |number, to| to.put_u16(*number), |reader| reader.u16("number");
    u32: |number, to| to.put_u32(*number), |reader| reader.u32("number");
    u64: |number, to| to.put_u64(*number), |reader| reader.u64("number");
    i64: |number, to| to.put_i64(*number), |reader| reader.u64("number").map(u64::cast_signed);
    Bytes: |bytes, to| put_bytes(to, bytes), |reader| reader.bytes("bytes");
    String: |text, to| put_bytes(to, text.as_bytes()), |reader| reader.text("text");
    ShardId: |id, to| to.put_u16(id.0), |reader| reader.u16("shard").map(Self);
    ShardSet: |shards, to| shards.encode(to), |reader| Self::decode(reader);
    CollectionId: |id, to| to.put_u32(id.0), |reader| reader.u32("collection").map(Self);
    ConfigVersion: |id, to| to.put_u64(id.0), |reader| reader.u64("config").map(Self);
    GroupId: |id, to| to.put_u32(id.0), |reader| reader.u32("group").map(Self);
    NodeId: |id, to| to.put_u64(id.0), |reader| reader.u64("node id").map(Self);
    Epoch: |epoch, to| to.put_u64(epoch.0), |reader| reader.u64("epoch").map(Self);
    ClusterId: |id, to| to.put_slice(&id.0), |reader| reader.array("cluster id").map(Self);
    Incarnation: |id, to| to.put_slice(&id.0), |reader| reader.array("incarnation").map(Self);
}

impl<T: Encode> Encode for Option<T> {
    fn put(&self, to: &mut BytesMut) {
        self.is_some().put(to);
        self.iter().for_each(|value| value.put(to));
    }

    fn take(reader: &mut Reader) -> Result<Self, Malformed> {
        bool::take(reader)?.then(|| T::take(reader)).transpose()
    }
}

/// Every item takes at least a byte, so the input bounds the length of a list.
impl<T: Encode> Encode for Vec<T> {
    fn put(&self, to: &mut BytesMut) {
        put_counted(to, self, T::put);
    }

    fn take(reader: &mut Reader) -> Result<Self, Malformed> {
        reader.nested(|reader| reader.counted("items", usize::MAX, T::take))
    }
}

impl<A: Encode, B: Encode> Encode for (A, B) {
    fn put(&self, to: &mut BytesMut) {
        self.0.put(to);
        self.1.put(to);
    }

    fn take(reader: &mut Reader) -> Result<Self, Malformed> {
        Ok((A::take(reader)?, B::take(reader)?))
    }
}
