//! Builds the repository's Go programs from Debian's libraries, instead of downloaded modules.

use std::path::Path;
use std::process::Command;
use std::{env, fs, io};

use crate::compose::root;
use crate::tools;

/// Where Debian installs the sources of Go libraries.
const GOPATH: &str = "/usr/share/gocode";

/// The import paths of etcd's packages, each with its path before 3.5. Debian 12 has 3.4.
const ETCD_IMPORTS: [(&str, &str); 2] = [
    ("go.etcd.io/etcd/client/v3", "go.etcd.io/etcd/clientv3"),
    ("go.etcd.io/etcd/api/v3/etcdserverpb", "go.etcd.io/etcd/etcdserver/etcdserverpb"),
];

/// Copies the Go files in the repository's folder `package` into `folder`, with the import paths of
/// the installed etcd client. Returns a `go` command without arguments that runs there.
pub fn prepare(package: &str, folder: &Path) -> io::Result<Command> {
    // Setup unpacks only the libraries that the system lacks.
    let gopath = format!("{}/golang-etcd-server-dev{GOPATH}:{GOPATH}", tools::folder().display());
    let is_installed =
        |import: &str| env::split_paths(&gopath).any(|path| path.join("src").join(import).is_dir());
    let renamed = Vec::from_iter(ETCD_IMPORTS.into_iter().filter(|(_, old)| is_installed(old)));

    for entry in fs::read_dir(root().join(package))? {
        let entry = entry?;
        if entry.path().extension().is_some_and(|extension| extension == "go") {
            let mut source = fs::read_to_string(entry.path())?;
            for (import, old) in &renamed {
                source = source.replace(import, old);
            }
            fs::write(folder.join(entry.file_name()), source)?;
        }
    }
    let mut go = Command::new(tools::program("go"));
    go.env("GO111MODULE", "off").env("GOPATH", gopath).env_remove("GOFLAGS").env_remove("GOROOT");
    go.current_dir(folder);
    Ok(go)
}
