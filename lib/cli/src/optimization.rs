//! Tells users when a program was compiled without optimization, as in the quick start.

/// Whether this program was compiled without optimization.
pub const IS_OFF: bool = cfg!(unoptimized);

/// Returns a note that these `programs` are slow, and how to get fast ones.
pub fn note(programs: &str) -> String {
    format!(
        "note: the build of {programs} is unoptimized, and several times slower than a release;\n  \
         `cargo build --release --bin rdb --bin rdbctl` puts fast programs in target/release,\n  \
         and `RDB_PROFILE=dist ./startupDev.sh` in the containers"
    )
}
