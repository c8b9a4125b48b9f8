//! Finds the third-party programs and libraries that `cargo xtask setup` or the user installed.

use std::env;
use std::path::{Path, PathBuf};

/// Returns the folder into which `cargo xtask setup` installs.
pub fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/tools")
}

/// Returns `PATH` with setup's programs in front.
///
/// It ends with the system's folders, which not every user has in `PATH`.
pub fn search_path() -> String {
    let inherited = env::var("PATH").unwrap_or_else(|_| "/usr/bin:/bin".to_owned());
    format!("{}/bin:{inherited}:/usr/sbin:/sbin", folder().display())
}

/// Returns the path of a program, if it is in the [`search_path`].
pub fn find(name: &str) -> Option<PathBuf> {
    env::split_paths(&search_path()).map(|folder| folder.join(name)).find(|path| path.is_file())
}

/// Returns the path of a program, and fails the test if it is missing.
pub fn program(name: &str) -> PathBuf {
    find(name).unwrap_or_else(|| panic!("`{name}` is missing; run `cargo xtask setup`"))
}

/// Returns the path of one of libfaketime's libraries, if it is installed.
///
/// Distributions differ in where they put it. `xtask/src/setup/catalog.rs` has the same list.
pub fn faketime(file: &str) -> Option<String> {
    let debian = format!("/usr/lib/{}-linux-gnu", env::consts::ARCH);
    [debian.as_str(), "/usr/lib64", "/usr/lib", "/usr/local/lib"]
        .into_iter()
        .flat_map(|folder| {
            ["faketime", "libfaketime", "."].map(|subfolder| format!("{folder}/{subfolder}/{file}"))
        })
        .find(|path| Path::new(path).is_file())
}
