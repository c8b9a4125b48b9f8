//! Real files pass, at any moment of their lives; no flipped bit gets by that
//! LMDB would act on.

mod flips;
mod made;
mod real;
