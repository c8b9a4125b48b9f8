//! Mutates valid inputs into malformed ones.
//!
//! Random bytes rarely get past a decoder's first field. A seed with a few edits keeps most of its
//! structure, so it reaches the later fields.

use std::ops::Range;

use proptest::prelude::*;

/// The maximum input length. Length limits are tested separately, with dedicated inputs.
pub const INPUT_BYTES_MAX: usize = 64 << 10;

/// The number of edits per input.
const EDITS: Range<usize> = 0..6;

/// Boundary values that tend to break lengths, counts and timestamps.
const EDGES: [u64; 12] = [
    0,
    1,
    2,
    0x7f,
    0xff,
    0x7fff,
    0xffff,
    0x7fff_ffff,
    0xffff_ffff,
    i64::MAX.cast_unsigned(),
    u64::MAX - 1,
    u64::MAX,
];

/// A position, taken modulo the current length.
type Place = u32;

/// Describes how to build one input.
#[derive(Clone, Debug)]
pub struct Recipe {
    /// The starting point.
    pub base: Base,
    /// The edits to apply, in order.
    pub edits: Vec<Edit>,
}

/// What an input is made from.
#[derive(Clone, Debug)]
pub enum Base {
    /// One of the seeds.
    Seed(Place),
    /// Random bytes.
    Bytes(Vec<u8>),
}

/// One change of an input.
#[derive(Clone, Debug)]
pub enum Edit {
    /// Flips a bit.
    Flip(Place, u8),
    /// Overwrites bytes at a position with a big-endian number.
    Number(Place, Vec<u8>),
    /// Inserts bytes.
    Insert(Place, Vec<u8>),
    /// Inserts one of the target's dictionary words.
    Word(Place, Place),
    /// Removes bytes.
    Remove(Place, u16),
    /// Repeats bytes: place, length, how often.
    Repeat(Place, u16, u8),
    /// Inserts a piece of a seed: position, seed, offset in the seed, length.
    Graft(Place, Place, Place, u16),
    /// Truncates the input.
    Cut(Place),
}

/// The corpus that inputs are built from.
#[derive(Clone, Debug, Default)]
pub struct Stock {
    /// Valid inputs.
    pub seeds: Vec<Vec<u8>>,
    /// Dictionary words that are meaningful to the decoder.
    pub words: Vec<Vec<u8>>,
}

/// Returns a strategy that generates recipes.
pub fn recipes() -> impl Strategy<Value = Recipe> {
    let base = prop_oneof![
        15 => any::<Place>().prop_map(Base::Seed),
        1 => proptest::collection::vec(any::<u8>(), 0..64).prop_map(Base::Bytes),
    ];
    let edits = proptest::collection::vec(edit(), EDITS);
    (base, edits).prop_map(|(base, edits)| Recipe { base, edits })
}

fn edit() -> impl Strategy<Value = Edit> {
    let few = || proptest::collection::vec(any::<u8>(), 1..9);
    prop_oneof![
        (any::<Place>(), 0..8_u8).prop_map(|(at, bit)| Edit::Flip(at, bit)),
        (any::<Place>(), few()).prop_map(|(at, bytes)| Edit::Number(at, bytes)),
        (any::<Place>(), 0..EDGES.len(), 0..4_u8)
            .prop_map(|(at, edge, size)| { Edit::Number(at, edge_bytes(edge, 1 << size)) }),
        (any::<Place>(), few()).prop_map(|(at, bytes)| Edit::Insert(at, bytes)),
        (any::<Place>(), any::<Place>()).prop_map(|(at, word)| Edit::Word(at, word)),
        (any::<Place>(), 1..32_u16).prop_map(|(at, length)| Edit::Remove(at, length)),
        (any::<Place>(), 1..64_u16, 1..64_u8)
            .prop_map(|(at, length, times)| Edit::Repeat(at, length, times)),
        (any::<Place>(), any::<Place>(), any::<Place>(), 1..64_u16)
            .prop_map(|(at, seed, from, length)| Edit::Graft(at, seed, from, length)),
        any::<Place>().prop_map(Edit::Cut),
    ]
}

fn edge_bytes(edge: usize, size: usize) -> Vec<u8> {
    let bytes = EDGES.get(edge).copied().unwrap_or_default().to_be_bytes();
    bytes.into_iter().skip(bytes.len() - size).collect()
}

impl Recipe {
    /// Builds the input.
    pub fn made_of(&self, stock: &Stock) -> Vec<u8> {
        let mut bytes = match &self.base {
            Base::Seed(number) => pick(&stock.seeds, *number).to_vec(),
            Base::Bytes(bytes) => bytes.clone(),
        };
        for edit in &self.edits {
            edit.apply(&mut bytes, stock);
            bytes.truncate(INPUT_BYTES_MAX);
        }
        bytes
    }
}

impl Edit {
    fn apply(&self, bytes: &mut Vec<u8>, stock: &Stock) {
        match self {
            Self::Flip(at, bit) => {
                let at = within(*at, bytes.len());
                bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 1 << bit);
            }
            Self::Number(at, number) => {
                let at = within(*at, bytes.len());
                bytes.iter_mut().skip(at).zip(number).for_each(|(to, from)| *to = *from);
            }
            Self::Insert(at, more) => insert(bytes, *at, more),
            Self::Word(at, word) => insert(bytes, *at, pick(&stock.words, *word)),
            Self::Remove(at, length) => {
                let piece = piece(bytes.len(), *at, *length);
                bytes.drain(piece);
            }
            Self::Repeat(at, length, times) => {
                let piece = bytes.get(piece(bytes.len(), *at, *length)).unwrap_or_default();
                let more = piece.repeat(usize::from(*times));
                insert(bytes, *at, &more);
            }
            Self::Graft(at, seed, from, length) => {
                let seed = pick(&stock.seeds, *seed);
                let graft = seed.get(piece(seed.len(), *from, *length)).unwrap_or_default();
                insert(bytes, *at, graft);
            }
            Self::Cut(at) => bytes.truncate(within(*at, bytes.len())),
        }
    }
}

fn insert(bytes: &mut Vec<u8>, at: Place, more: &[u8]) {
    let at = within(at, bytes.len() + 1);
    bytes.splice(at..at, more.iter().copied());
}

fn pick(from: &[Vec<u8>], number: Place) -> &[u8] {
    from.get(within(number, from.len())).map_or(&[], Vec::as_slice)
}

fn piece(bytes: usize, at: Place, length: u16) -> Range<usize> {
    let at = within(at, bytes);
    at..bytes.min(at + usize::from(length))
}

/// Maps `place` to an index below `length`, or to 0 if `length` is 0.
fn within(place: Place, length: usize) -> usize {
    (place as usize).checked_rem(length).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edited(edit: Edit) -> Vec<u8> {
        let stock = Stock { seeds: vec![b"abcd".to_vec()], words: vec![b"word".to_vec()] };
        Recipe { base: Base::Seed(7), edits: vec![edit] }.made_of(&stock)
    }

    #[test]
    fn edits_do_what_they_say() {
        assert_eq!(edited(Edit::Flip(1, 0)), b"accd");
        assert_eq!(edited(Edit::Number(3, vec![b'x', b'y'])), b"abcx");
        assert_eq!(edited(Edit::Insert(4, b"x".to_vec())), b"abcdx");
        assert_eq!(edited(Edit::Word(0, 9)), b"wordabcd");
        assert_eq!(edited(Edit::Remove(2, 9)), b"ab");
        assert_eq!(edited(Edit::Repeat(1, 2, 2)), b"abcbcbcd");
        assert_eq!(edited(Edit::Graft(0, 0, 2, 9)), b"cdabcd");
        assert_eq!(edited(Edit::Cut(6)), b"ab");
        assert_eq!(edge_bytes(11, 2), [0xff, 0xff]);
    }

    #[test]
    fn nothing_to_edit_is_no_reason_to_panic() {
        let edits = vec![Edit::Flip(9, 1), Edit::Remove(3, 3), Edit::Word(1, 1), Edit::Cut(5)];
        let recipe = Recipe { base: Base::Seed(0), edits };
        assert_eq!(recipe.made_of(&Stock::default()), b"");
    }
}
