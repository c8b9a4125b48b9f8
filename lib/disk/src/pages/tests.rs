//! Tests that the page check accepts every file that LMDB writes, and detects every bit flip that
//! LMDB would act on.

mod flips;
mod generated;
mod real;
mod salvage;
mod unfinished;
