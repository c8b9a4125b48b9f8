//! The entry point of `rdb`. It sets the allocator and calls the library.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // Huge pages more than double the memory of an idle node. mimalloc's feature `no_thp` only
    // stops asking for them, and a kernel that is set to `always` hands them out unasked.
    platform::current::disable_huge_pages();
    disk::malloc::use_one_arena();

    rdb::cli::run().into()
}
