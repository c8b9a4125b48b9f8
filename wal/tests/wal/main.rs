//! Integration tests for `wal`: golden scripts, a model, crashes, corruption, and openraft's
//! conformance suite.

#[cfg(test)]
mod binding;
#[cfg(test)]
mod concurrency;
#[cfg(test)]
mod crash;
#[cfg(test)]
mod damage;
#[cfg(test)]
mod flips;
#[cfg(test)]
mod harness;
#[cfg(test)]
mod identity;
#[cfg(test)]
mod inspection;
#[cfg(test)]
mod journal;
#[cfg(test)]
mod journal_damage;
#[cfg(test)]
mod machine;
#[cfg(test)]
mod misuse;
#[cfg(test)]
mod model;
#[cfg(test)]
mod race;
#[cfg(test)]
mod script;
#[cfg(test)]
mod suite;
