//! Builds the programs with profile-guided optimization.
//!
//! An instrumented build runs `bench train`, and a second build uses the recorded profile.

use std::path::{Path, PathBuf};
use std::{env, fs};

use serde_json::json;

use crate::cargo;
use crate::setup::{self, Toolset, process};

/// Builds the programs, and returns their folder.
pub(super) fn build(root: &Path, target: &Path) -> Result<PathBuf, String> {
    // A build takes long, so everything that the later steps need is checked first.
    for name in ["RUSTFLAGS", "CARGO_ENCODED_RUSTFLAGS", "LLVM_PROFILE_FILE"] {
        if env::var_os(name).is_some() {
            return Err(format!("{name} would override the settings of --pgo; unset it"));
        }
    }
    setup::require(root, &[Toolset::Training])?;
    let host = compiler_property(root, "host")?;
    let profdata = find_profdata(root)?;

    let folder = target.join("pgo");
    let programs = folder.join(&host).join("dist");
    let counters = folder.join("counters");
    let profile = folder.join("merged.profdata");
    let compile = |flag: &str, path: &Path| {
        let rustflags = json!([format!("{flag}={}", path.display())]);
        let config = format!("--config=target.'cfg(all())'.rustflags={rustflags}");
        let target_directory = format!("--target-dir={}", folder.display());
        // With an explicit target, the flag does not apply to build scripts and macros.
        super::build(root, &["--target", &host, &target_directory, &config])
    };

    println!("package: [1/3] building instrumented programs");
    compile("-Cprofile-generate", &counters)?;

    println!("package: [2/3] recording a profile");
    train(root, &programs, &counters)?;
    let mut merge = process::command(root, &profdata);
    merge.args(["merge", "--output"]).args([&profile, &counters]);
    process::run(&mut merge).map_err(|error| error.to_string())?;

    println!("package: [3/3] building with the profile");
    compile("-Cprofile-use", &profile)?;
    Ok(programs)
}

/// Runs the instrumented programs, which write to `counters` when they exit.
fn train(root: &Path, programs: &Path, counters: &Path) -> Result<(), String> {
    if counters.exists() {
        fs::remove_dir_all(counters)
            .map_err(|error| format!("remove {}: {error}", counters.display()))?;
    }

    let mut bench = process::command(root, "cargo");
    bench.args(["run", "--locked", "--package=bench", "train"]).env("BIN", programs);
    if !cargo::succeeds(&mut bench)? {
        return Err("`bench train` failed".to_owned());
    }
    Ok(())
}

/// Finds the `llvm-profdata` of the compiler's LLVM version, whose format others may not read.
fn find_profdata(root: &Path) -> Result<String, String> {
    let version = compiler_property(root, "LLVM version")?;
    let major = version.split('.').next().unwrap_or_default();
    let libraries = rustc(root, "--print=target-libdir")?;

    let from_rustup = format!("{}/../bin/llvm-profdata", libraries.trim_end());
    let from_debian = format!("llvm-profdata-{major}");
    let found = [from_rustup, from_debian].into_iter().find(|name| process::exists(root, name));
    found.ok_or_else(|| {
        format!(
            "--pgo needs llvm-profdata {major}; run `rustup component add llvm-tools`, or install \
             Debian's llvm-{major}"
        )
    })
}

/// Returns a value from the output of `rustc -vV`.
fn compiler_property(root: &Path, name: &str) -> Result<String, String> {
    let output = rustc(root, "-vV")?;
    let value = output.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    value.map(str::to_owned).ok_or_else(|| format!("`rustc -vV` does not print its {name}"))
}

fn rustc(root: &Path, flag: &str) -> Result<String, String> {
    process::run(process::command(root, "rustc").arg(flag)).map_err(|error| error.to_string())
}
