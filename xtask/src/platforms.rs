//! The `platforms` command: checks `rdb` and `rdbctl` for macOS and for ARM64 Linux.
//!
//! It runs on Linux, and needs Rust's standard library for each target.

mod emulator;

use std::path::Path;
use std::process::Command;

use self::emulator::{Emulator, QEMU};
use crate::{cargo, metadata};

const MACOS: &str = "aarch64-apple-darwin";
const ARM64: &str = "aarch64-unknown-linux-gnu";
const ARM64_COMPILER: &str = "aarch64-linux-gnu-gcc";
const PROFILE: &str = "platforms";
const DEBIAN_PACKAGES: &str = "gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user";

/// Checks the named platform, or both. Returns whether they passed, or `None` for an unknown name.
pub(crate) fn run(root: &Path, platform: Option<&str>) -> Option<bool> {
    let result = match platform {
        None => check_macos(root).and_then(|()| test_arm64(root)),
        Some("macos") => check_macos(root),
        Some("arm64") => test_arm64(root),
        Some(_) => return None,
    };
    Some(result.inspect_err(|why| eprintln!("platforms: {why}")).is_ok())
}

fn check_macos(root: &Path) -> Result<(), String> {
    // The C code of dependencies would need Apple's SDK. A type check links nothing, so `true`
    // takes the place of the compiler and the archiver.
    let tools = [("CC_aarch64_apple_darwin", "true"), ("AR_aarch64_apple_darwin", "true")];
    compile(root, "check", MACOS, &tools)?;
    println!("macos: rdb and rdbctl pass the type check; nothing was linked or run");
    Ok(())
}

fn test_arm64(root: &Path) -> Result<(), String> {
    for program in [ARM64_COMPILER, QEMU] {
        Command::new(program).arg("--version").output().map_err(|error| {
            format!("cannot run {program}: {error}; on Debian, install {DEBIAN_PACKAGES}")
        })?;
    }
    let linker = [("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", ARM64_COMPILER)];
    compile(root, "build", ARM64, &linker)?;
    let binaries = metadata::target_directory(root)?.join(ARM64).join(PROFILE);
    let emulator = Emulator { directory: binaries.join("node"), binaries };
    let directory = emulator.directory.display();
    emulator.put_kill_get().map_err(|why| format!("{why}\nthe node's files: {directory}"))?;
    println!("arm64: put, kill and get passed");
    Ok(())
}

fn compile(root: &Path, verb: &str, target: &str, tools: &[(&str, &str)]) -> Result<(), String> {
    let mut arguments = vec![verb, "--locked", "--keep-going", "--profile", PROFILE];
    arguments.extend(["--target", target, "--package", "rdb", "--package", "rdbctl"]);
    if cargo::run(root, &arguments, tools) {
        return Ok(());
    }
    Err(format!("cargo {verb} failed; if `core` was not found, run `rustup target add {target}`"))
}
