//! Limits the memory that the C library's allocator keeps for LMDB.
//!
//! LMDB allocates the changed pages of a transaction with `malloc`. glibc gives each thread an
//! arena, and each arena keeps the memory of its largest transaction after the commit.

/// Lets all threads reuse each other's freed pages. Call it before any thread starts.
pub fn use_one_arena() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "no dependency has a safe wrapper for this call")]
    // SAFETY: the call takes no pointers, and only sets a limit.
    let _only_costs_memory = unsafe { nix::libc::mallopt(nix::libc::M_ARENA_MAX, 1) };
}
