//! `rdb config check`: finds what would keep a node from starting on this machine.
//!
//! Root can open every file, so root checks the files as the user that runs the node.

use std::fs::{File, Metadata};
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use disk::DirectoryLock;
use nix::unistd::{AccessFlags, Gid, Uid, User, access};
use raft::identity::Identity;

use crate::config::setting::{self, Setting};
use crate::config::{self, Config};
use crate::dev::process;
use crate::exit::{Exit, Failure};
use crate::node::access::user_name;
use crate::ownership::other_owner;
use crate::{node, output};

/// The user and the folder of the package's service.
const SERVICE_USER: &str = "rdb";
const SERVICE_FOLDER: &str = "/etc/rdb";

/// Prints all problems of a configuration that has loaded. `user` is the value of `--user`.
pub(crate) fn run(config: &Config, user: Option<&str>) -> Result<Exit, Failure> {
    // Only root can see the ports of another user's node.
    let mut of_machine = address_problems(config);
    let owner = config.node.data.metadata().map(|folder| Uid::from_raw(folder.uid()));
    let certificate_errors = node::certificate_errors(config);
    let lockout = node::lockout::check(config).err();

    let switched_to = switch_user(config, user)?;
    of_machine.extend(check_data(config).err());
    // Without its data directory, the node may be meant for another machine. Another user's
    // directory shows that the caller's own access does not matter.
    let is_as_node = owner.is_ok_and(|owner| {
        switched_to.is_some() || user.is_some() || owner.is_root() || owner == Uid::effective()
    });
    let (mut errors, mut warnings) =
        if is_as_node { (of_machine, Vec::new()) } else { (Vec::new(), of_machine) };

    if let Some(user) = &switched_to {
        for (path, error) in unreadable_files(config) {
            let shown = path.display();
            let text = format!("{user} cannot open {shown}: {error}; run `chown {user} {shown}`");
            // A draft may be checked before it is installed.
            let is_draft = config.settings.file() == Some(path) && !is_packaged(config);
            // A unit or a pod may give the node a group that the user database does not show.
            let is_for_group = |file: Metadata| file.gid() != 0 && file.mode() & 0o040 != 0;
            if is_draft || path.metadata().is_ok_and(is_for_group) {
                warnings.push(text)
            } else {
                errors.push(text)
            }
        }
    }
    if errors.is_empty() {
        errors.extend(certificate_errors.iter().map(ToString::to_string));
    }
    errors.extend(lockout);
    warnings.extend(backup_problem(config));

    warnings.iter().for_each(output::warning);
    errors.iter().for_each(output::error);
    if errors.is_empty() {
        output::result(&format!("the configuration of {} is valid\n", config.node.name))?;
        return Ok(Exit::Success);
    }
    if let Some(user) = switched_to {
        output::progress(format_args!("hint: if the node does not run as {user}, pass --user"));
    }
    Ok(Exit::Usage)
}

/// Fails if this user cannot use the data directory, or if it is not this node's.
fn check_data(config: &Config) -> Result<(), String> {
    let data = &config.node.data;
    node::access::check(data)?;
    if !data.exists() {
        return Ok(());
    }
    Identity::check(data, &config.node.name).map_err(|error| error.to_string())
}

/// Continues as the node's user, and returns its name unless that is the caller. By default, it is
/// the owner of the data directory, or else the package's user for the package's file.
fn switch_user(config: &Config, named: Option<&str>) -> Result<Option<String>, Failure> {
    let (uid, gid) = match (named, other_owner(&config.node.data)) {
        (Some(name), _) => {
            find_user(name).ok_or_else(|| Failure::usage(format!("there is no user {name}")))?
        }
        (None, Some(owner)) => find_number(owner.uid(), owner.gid()),
        (None, None) => match find_user(SERVICE_USER) {
            Some(ids) if is_packaged(config) && Uid::effective().is_root() => ids,
            _ => return Ok(None),
        },
    };
    if uid == Uid::effective() {
        return Ok(None);
    }

    let name = user_name(uid);
    let switched = platform::current::become_user(&name, uid, gid);
    switched.map_err(Failure::cannot(format!("act as {name}; run this as root or as {name}")))?;
    Ok(Some(name))
}

/// Looks up a user by name or number.
fn find_user(name: &str) -> Option<(Uid, Gid)> {
    match name.parse() {
        Ok(number) => Some(find_number(number, number)),
        Err(_) => User::from_name(name).ok().flatten().map(|user| (user.uid, user.gid)),
    }
}

/// A user that has no entry, as in a container, gets the group `gid`.
fn find_number(uid: u32, gid: u32) -> (Uid, Gid) {
    let uid = Uid::from_raw(uid);
    let user = User::from_uid(uid).ok().flatten();
    (uid, user.map_or(Gid::from_raw(gid), |user| user.gid))
}

fn is_packaged(config: &Config) -> bool {
    config.settings.file().is_some_and(|file| file.starts_with(SERVICE_FOLDER))
}

/// Returns the files that a start reads, and that this user cannot open.
fn unreadable_files(config: &Config) -> impl Iterator<Item = (&Path, std::io::Error)> {
    let certificates = config::check::certificate_files(config).map(|(_, path)| path);
    let mut paths: Vec<_> = certificates.chain(config.peer.seeds.file.as_deref()).collect();
    paths.extend(config.settings.file().filter(|file| !cli::backup::is_stream(file)));
    paths.sort();
    paths.dedup();
    paths.into_iter().filter_map(|path| Some((path, File::open(path).err()?)))
}

fn backup_problem(config: &Config) -> Option<String> {
    let backup = config.backup.as_ref()?;
    if let Err(problem) = backup.check_destination() {
        return Some(problem);
    }

    let archive::Location::Path(directory) = &backup.to else { return None };
    let error = access(directory, AccessFlags::W_OK | AccessFlags::X_OK).err()?;
    let user = user_name(Uid::effective());
    Some(format!("backup.to: {user} cannot write to {}: {}", directory.display(), error.desc()))
}

fn address_problems(config: &Config) -> Vec<String> {
    let mut addresses = vec![
        (&setting::HTTPS_LISTEN, config.https.listen),
        (&setting::PEER_LISTEN, config.peer.listen),
    ];
    addresses.extend(config.https.also_listen.map(|also| (&setting::HTTPS_ALSO_LISTEN, also)));
    if !config.etcd.optional {
        let stores = config.etcd.listeners.iter();
        addresses.extend(stores.map(|store| (&setting::ETCD_LISTEN, store.address)));
    }

    // The ports stay bound, so that two settings cannot pass with the same one.
    let mut bound = Vec::new();
    let problem = |(setting, address): (&Setting, SocketAddr)| {
        let error = TcpListener::bind(address).map(|socket| bound.push(socket)).err()?;
        let remedy = match error.kind() {
            ErrorKind::AddrNotAvailable => "use an address of this machine, or 0.0.0.0",
            ErrorKind::AddrInUse if !may_be_own_port(&config.node.data, address.port()) => {
                "stop the program that `ss -ltnp` shows, or use another port"
            }
            // The service may have the capability for a low port.
            _ => return None,
        };
        Some(format!("{}: cannot listen on {address}: {error}; {remedy}", setting.name()))
    };
    addresses.into_iter().filter_map(problem).collect()
}

/// Whether the port belongs to the running node, or that node is out of sight.
fn may_be_own_port(data: &Path, port: u16) -> bool {
    match process::holder(data) {
        Some(pid) => platform::descriptors::listens_on(pid, port),
        None => DirectoryLock::is_held(data),
    }
}
