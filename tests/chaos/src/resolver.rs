//! Points the system's resolver at the run's name servers, for chosen processes only.
//!
//! Such a process gets its own mount namespace, in which the run's files cover those in `/etc`.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use crate::shell;

/// The files in `/etc` that decide how a name is resolved.
const FILES: [&str; 3] = ["resolv.conf", "nsswitch.conf", "gai.conf"];

/// Covers `/etc` with the files in the folder `$0`, and executes the arguments in the same process.
const COVER_AND_EXECUTE: &str = r#"
    for file in "$0"/*; do mount --no-mtab --bind "$file" "/etc/${file##*/}" || exit; done
    exec "$@""#;

/// A configuration of the system's resolver.
#[derive(Debug)]
pub struct Resolver {
    folder: PathBuf,
}

impl Resolver {
    /// Whether the machine has the tools, and the files to cover.
    pub fn is_offered() -> bool {
        let has_files = FILES.iter().all(|file| Path::new("/etc").join(file).exists());
        has_files && shell::has("unshare") && shell::has("getent")
    }

    /// Writes a configuration that asks `servers` in order, with the default timeouts. If a name
    /// has the address `preferred`, the resolver returns that one first.
    ///
    /// # Errors
    ///
    /// If a file cannot be written.
    pub fn make(root: &Path, servers: [Ipv4Addr; 2], preferred: Ipv4Addr) -> Result<Self, String> {
        let [first, second] = servers;
        let contents = [
            format!("nameserver {first}\nnameserver {second}\nsearch .\n"),
            // The machine may send lookups to a daemon, which would ask its own servers.
            "hosts: files dns\n".to_owned(),
            // The resolver sorts addresses, so their order in a response decides nothing.
            format!("precedence ::ffff:{preferred}/128 100\nprecedence ::/0 10\n"),
        ];

        let folder = root.join("resolver");
        let describe = |error| format!("{}: {error}", folder.display());
        fs::create_dir_all(&folder).map_err(describe)?;
        for (file, text) in FILES.iter().zip(contents) {
            fs::write(folder.join(file), text).map_err(describe)?;
        }
        Ok(Self { folder })
    }

    /// The command prefix that runs a program with this configuration.
    pub fn wrapper(&self) -> Vec<String> {
        let folder = self.folder.to_string_lossy();
        // A slave's mounts never reach the machine, and it does not keep unmounted disks alive.
        let unshare = ["unshare", "--mount", "--propagation=slave"];
        let cover = ["sh", "-c", COVER_AND_EXECUTE, &folder];
        unshare.into_iter().chain(cover).map(str::to_owned).collect()
    }

    /// Looks up a name, and returns the address that a program would try first.
    pub fn first_address(&self, name: &str) -> Option<Ipv4Addr> {
        let wrapper = self.wrapper();
        let words = wrapper.iter().map(String::as_str).chain(["getent", "ahosts", name]);
        let listed = shell::run(&Vec::from_iter(words)).ok()?;
        listed.split_whitespace().next()?.parse().ok()
    }
}
