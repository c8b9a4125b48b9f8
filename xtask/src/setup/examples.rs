//! Installs the compiler, libraries and tools that only the CI step `examples` needs.

use std::path::Path;

use super::{Need, TOOLS, packages, works};

/// Installs what is missing. If that fails, CI reports the step as not tested.
pub(crate) fn install(root: &Path) {
    let prefix = root.join(TOOLS).join("grpcurl");
    let has_grpcurl = prefix.join("bin/grpcurl").is_file() || works("grpcurl", &["-version"]);
    if !packages(&[Need::Examples]) || has_grpcurl {
        return;
    }
    let prefix = prefix.display().to_string();
    println!("installing grpcurl into {prefix}");
    if !works("micromamba", &["create", "-y", "-p", &prefix, "-c", "conda-forge", "grpcurl"]) {
        eprintln!("micromamba did not install grpcurl; put it in PATH");
    }
}
