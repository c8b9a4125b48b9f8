//! Builds the repository's Go programs from Debian's libraries, instead of downloaded modules.

use std::path::Path;
use std::process::Command;
use std::{env, fs, io};

use crate::compose::root;
use crate::tools;

/// Where Debian installs the sources of Go libraries.
const GOPATH: &str = "/usr/share/gocode";

const ETCD_IMPORT: &str = "go.etcd.io/etcd/client/v3";

/// The import path of etcd's client before 3.5. Debian 12 has 3.4.
const OLD_ETCD_IMPORT: &str = "go.etcd.io/etcd/clientv3";

/// Copies the Go files in the repository's folder `package` into `folder`, with the import path of
/// the installed etcd client. Returns a `go` command without arguments that runs there.
pub fn prepare(package: &str, folder: &Path) -> io::Result<Command> {
    // Setup unpacks only the libraries that the system lacks.
    let gopath = format!("{}/golang-etcd-server-dev{GOPATH}:{GOPATH}", tools::folder().display());
    let is_old =
        env::split_paths(&gopath).any(|path| path.join("src").join(OLD_ETCD_IMPORT).is_dir());
    let import = if is_old { OLD_ETCD_IMPORT } else { ETCD_IMPORT };
    for entry in fs::read_dir(root().join(package))? {
        let entry = entry?;
        if entry.path().extension().is_some_and(|extension| extension == "go") {
            let source = fs::read_to_string(entry.path())?;
            fs::write(folder.join(entry.file_name()), source.replace(ETCD_IMPORT, import))?;
        }
    }
    let mut go = Command::new(tools::program("go"));
    go.env("GO111MODULE", "off").env("GOPATH", gopath).env_remove("GOFLAGS").env_remove("GOROOT");
    go.current_dir(folder);
    Ok(go)
}
