//! The network, file systems and cgroups in which nodes run.
//!
//! With root privileges, each node gets an in-memory file system and a network namespace. A bridge
//! joins the nodes and the clients. It has its own namespace, so that the host's packet filters do
//! not see traffic between nodes. The name servers and a host that only drops packets have
//! namespaces like the nodes. Without privileges, nodes listen on otherwise unused loopback
//! addresses.
//!
//! All resources are named after the run and removed on drop. A killed run leaves them behind, and
//! the next run removes its namespaces.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;
use tests::{process, tools};

use crate::faults::{Kind, Need};
use crate::name_servers::{self, NameServers};
use crate::plan::HOSTS;
use crate::proxy::ProxyProcess;
use crate::rules::{self, Rule};
use crate::shell;

/// The prefix of all resource names. The process id follows it.
const MARK: &str = "rdbchaos";
/// Bytes of each node's file system.
pub const DISK_BYTES: u64 = 768 << 20;
const CGROUPS: &str = "/sys/fs/cgroup";

/// The indexes of the name servers' hosts, in the order in which the resolver asks them.
pub const NAME_SERVERS: [usize; 2] = [HOSTS, HOSTS + 1];
/// The index of a host on which nothing runs. It has the last namespace.
pub const SILENT_HOST: usize = HOSTS + 2;

/// The resources of one run.
#[derive(Debug)]
pub struct Sandbox {
    name: String,
    net: Net,
    /// The mounted file systems.
    mounts: Vec<PathBuf>,
    /// The created cgroups.
    cgroups: Vec<PathBuf>,
    name_servers: Option<NameServers>,
}

#[derive(Debug)]
enum Net {
    /// Holds the first three bytes of the addresses.
    Namespaces([u8; 3]),
    Loopback([u8; 3]),
}

/// Returns the kinds of faults that this machine supports.
pub fn kinds() -> Vec<Kind> {
    let root = is_root();
    let namespaces = root && shell::has("ip") && shell::has("nft");
    let offered = |need| match need {
        Need::Nothing => true,
        Need::Namespaces => namespaces,
        Need::Queue => namespaces && shell::has("iptables"),
        Need::Dns => namespaces && NameServers::is_offered(),
        Need::Disks => root,
        Need::Tracer => shell::has("strace"),
        Need::Cgroups => root && Path::new(CGROUPS).join("memory/memory.limit_in_bytes").exists(),
        Need::Faketime => faketime().is_some(),
        Need::Proxy => ProxyProcess::is_offered(),
    };
    Kind::ALL.iter().filter(|(.., need)| offered(*need)).map(|(kind, ..)| *kind).collect()
}

/// Returns the path of libfaketime, if it is installed.
pub fn faketime() -> Option<String> {
    tools::faketime("libfaketime.so.1")
}

impl Sandbox {
    /// Creates all resources, with the file systems below `root`.
    ///
    /// # Errors
    ///
    /// If a system command fails.
    pub fn make(root: &Path) -> Result<Self, String> {
        let id = std::process::id();
        let mut sandbox = Self {
            name: format!("{MARK}{id}"),
            net: Net::Loopback(prefix(127, id)),
            mounts: Vec::new(),
            cgroups: Vec::new(),
            name_servers: None,
        };
        if is_root() {
            sweep();
            for n in 0..HOSTS {
                sandbox.mount(&disk(root, n))?;
            }
            sandbox.make_cgroups()?;
            if shell::has("ip") && shell::has("nft") {
                sandbox.net = Net::Namespaces(free_prefix(id)?);
                sandbox.make_namespaces()?;
                if NameServers::is_offered() {
                    sandbox.name_servers = Some(NameServers::start(&sandbox, root)?);
                }
            }
        } else {
            for n in 0..HOSTS {
                fs::create_dir_all(disk(root, n)).map_err(|error| error.to_string())?;
            }
        }
        Ok(sandbox)
    }

    /// A node's address.
    pub fn address(&self, n: usize) -> Ipv4Addr {
        let (Net::Namespaces([a, b, c]) | Net::Loopback([a, b, c])) = self.net;
        Ipv4Addr::new(a, b, c, u8::try_from(n + 1).unwrap_or(u8::MAX))
    }

    /// How other nodes and the gateway address a node: by name, if there are name servers.
    pub fn host(&self, n: usize) -> String {
        match self.name_servers {
            Some(_) => name_servers::host_name(n),
            None => self.address(n).to_string(),
        }
    }

    /// The name servers, if the machine supports them.
    pub fn name_servers(&self) -> Option<&NameServers> {
        self.name_servers.as_ref()
    }

    /// The clients' address. On loopback, clients also use others.
    pub fn clients(&self) -> Ipv4Addr {
        let (Net::Namespaces([a, b, c]) | Net::Loopback([a, b, c])) = self.net;
        Ipv4Addr::new(a, b, c, 254)
    }

    /// The command prefix that runs a program in the node's network namespace.
    pub fn wrapper(&self, n: usize) -> Vec<String> {
        match self.net {
            Net::Namespaces(_) => {
                ["ip", "netns", "exec", &self.namespace(n)].map(str::to_owned).to_vec()
            }
            Net::Loopback(_) => Vec::new(),
        }
    }

    /// Replaces a node's packet rules.
    ///
    /// # Errors
    ///
    /// If `nft` fails.
    pub fn set_rules(&self, n: usize, rules: &[Rule]) -> Result<(), String> {
        self.inside(n, &["nft", "-f", "-"], &rules::script(rules)).map(drop)
    }

    /// The number of packets that matched the node's rules.
    pub fn hits(&self, n: usize) -> u64 {
        let listed = self.inside(n, &["nft", "list", "table", "ip", rules::TABLE], "");
        rules::hits(&listed.unwrap_or_default())
    }

    /// Limits a node's outgoing bandwidth to `rate`. `None` removes the limit.
    ///
    /// # Errors
    ///
    /// If `tc` fails.
    pub fn set_rate(&self, n: usize, rate: Option<&str>) -> Result<(), String> {
        let words = match rate {
            Some(rate) => {
                format!("tc qdisc replace dev eth0 root tbf rate {rate} burst 16kbit latency 400ms")
            }
            None => "tc qdisc del dev eth0 root".to_owned(),
        };
        self.inside(n, &words.split(' ').collect::<Vec<_>>(), "").map(drop)
    }

    /// The number of the node's packets that the bandwidth limit delayed or dropped.
    pub fn waited(&self, n: usize) -> u64 {
        let words: Vec<_> = "tc -s qdisc show dev eth0".split(' ').collect();
        let listed = self.inside(n, &words, "").unwrap_or_default();
        // "... (dropped 0, overlimits 0 requeues 0)"
        let mut words = listed.split([' ', ',', '(']).filter(|word| !word.is_empty());
        let mut sum = 0;
        while let Some(word) = words.next() {
            if matches!(word, "dropped" | "overlimits") {
                sum += words.next().and_then(|count| count.parse::<u64>().ok()).unwrap_or(0);
            }
        }
        sum
    }

    /// Starts or stops routing the node's incoming packets through the queue of
    /// [`packet_delay`](crate::packet_delay).
    ///
    /// # Errors
    ///
    /// If `iptables` fails.
    pub fn set_queue(&self, n: usize, on: bool) -> Result<(), String> {
        // Not every kernel supports nft's queue statement.
        let how = if on { "-A" } else { "-D" };
        let words = format!("iptables {how} INPUT -i eth0 -j NFQUEUE --queue-num 0");
        self.inside(n, &words.split(' ').collect::<Vec<_>>(), "").map(drop)
    }

    /// Runs a command in the node's network namespace and returns its output.
    pub(crate) fn inside(&self, n: usize, command: &[&str], input: &str) -> Result<String, String> {
        let wrapper = self.wrapper(n);
        let words: Vec<_> =
            wrapper.iter().map(String::as_str).chain(command.iter().copied()).collect();
        shell::feed(&words, input)
    }

    /// The path of the node's cgroup for `controller`.
    pub fn cgroup(&self, controller: &str, n: usize) -> PathBuf {
        Path::new(CGROUPS).join(controller).join(format!("{}-{n}", self.name))
    }

    /// Moves a process into the node's cgroups, so that faults can limit its resources.
    pub fn adopt(&self, n: usize, pid: u32) {
        for controller in ["cpu", "memory"] {
            let procs = self.cgroup(controller, n).join("cgroup.procs");
            // The process may have exited, and without privileges the file does not exist.
            let _gone = fs::write(procs, pid.to_string());
        }
    }

    fn namespace(&self, n: usize) -> String {
        format!("{}-{n}", self.name)
    }

    fn hub(&self) -> String {
        format!("{}-hub", self.name)
    }

    fn mount(&mut self, at: &Path) -> Result<(), String> {
        fs::create_dir_all(at).map_err(|error| format!("{}: {error}", at.display()))?;
        let (size, shown) = (format!("size={DISK_BYTES}"), at.to_string_lossy());
        shell::run(&["mount", "-t", "tmpfs", "-o", &size, &self.name, &shown])?;
        self.mounts.push(at.to_owned());
        Ok(())
    }

    fn make_cgroups(&mut self) -> Result<(), String> {
        for controller in ["cpu", "memory"] {
            if !Path::new(CGROUPS).join(controller).join("cgroup.procs").exists() {
                continue;
            }
            for n in 0..HOSTS {
                let path = self.cgroup(controller, n);
                fs::create_dir(&path).map_err(|error| format!("{}: {error}", path.display()))?;
                self.cgroups.push(path);
            }
        }
        Ok(())
    }

    fn make_namespaces(&self) -> Result<(), String> {
        let hub = self.hub();
        // Names of interfaces have 15 characters at most.
        let uplink = uplink();
        let mut script = vec![
            format!("netns add {hub}"),
            format!("-n {hub} link add br0 type bridge"),
            format!("-n {hub} link set br0 up"),
            format!("link add {uplink} type veth peer name clients netns {hub}"),
            format!("-n {hub} link set clients master br0"),
            format!("-n {hub} link set clients up"),
            format!("addr add {}/24 dev {uplink}", self.clients()),
            format!("link set {uplink} up"),
        ];
        for n in 0..=SILENT_HOST {
            let (own, address) = (self.namespace(n), self.address(n));
            script.extend([
                format!("netns add {own}"),
                format!("-n {own} link set lo up"),
                format!("-n {hub} link add n{n} type veth peer name eth0 netns {own}"),
                format!("-n {hub} link set n{n} master br0"),
                format!("-n {hub} link set n{n} up"),
                format!("-n {own} addr add {address}/24 dev eth0"),
                format!("-n {own} link set eth0 up"),
            ]);
        }
        for line in script {
            let words: Vec<_> = ["ip"].into_iter().chain(line.split(' ')).collect();
            shell::run(&words)?;
        }
        Ok(())
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        self.name_servers = None;

        // The processes have exited by now. Deleting a namespace removes its links only
        // asynchronously, and this process's next sandbox needs the uplink's name.
        if matches!(self.net, Net::Namespaces(_)) {
            let _gone = shell::run(&["ip", "link", "del", &uplink()]);
        }
        remove_namespaces(&self.name);
        for mount in &self.mounts {
            let _gone = shell::run(&["umount", "-l", &mount.to_string_lossy()]);
        }
        for cgroup in &self.cgroups {
            let _gone = fs::remove_dir(cgroup);
        }
    }
}

/// The name of the host's end of the link to the nodes.
fn uplink() -> String {
    format!("rdbc{}", std::process::id())
}

fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0)
}

/// The mount point of a node's file system.
pub fn disk(root: &Path, n: usize) -> PathBuf {
    root.join(format!("disk-{n}"))
}

fn prefix(first: u8, id: u32) -> [u8; 3] {
    let [.., high, low] = id.to_be_bytes();
    // Avoids 127.0, which other programs use, and special values of the second byte.
    [first, 64 + high % 128, low]
}

/// Finds an address prefix that no interface of this machine uses.
fn free_prefix(id: u32) -> Result<[u8; 3], String> {
    let taken = shell::run(&["ip", "-o", "-4", "addr"])?;
    let is_free = |prefix: &[u8; 3]| {
        let [a, b, c] = prefix;
        !taken.contains(&format!(" {a}.{b}.{c}."))
    };
    let found = (id..id + 64).map(|id| prefix(10, id)).find(is_free);
    found.ok_or_else(|| "no free addresses".to_owned())
}

fn remove_namespaces(of: &str) {
    let listed = shell::run(&["ip", "netns", "list"]).unwrap_or_default();
    for name in listed.lines().filter_map(|line| line.split_whitespace().next()) {
        if name.strip_prefix(of).is_some_and(|rest| rest.starts_with('-')) {
            let _gone = shell::run(&["ip", "netns", "del", name]);
        }
    }
}

/// Removes the namespaces and processes that killed runs left behind.
fn sweep() {
    let listed = shell::run(&["ip", "netns", "list"]).unwrap_or_default();
    for name in listed.lines().filter_map(|line| line.split_whitespace().next()) {
        let Some(id) = name.strip_prefix(MARK).and_then(|rest| rest.split('-').next()) else {
            continue;
        };
        if Path::new("/proc").join(id).exists() {
            continue;
        }
        let inside = shell::run(&["ip", "netns", "pids", name]).unwrap_or_default();
        for pid in inside.lines().filter_map(|line| line.trim().parse().ok()) {
            process::signal(pid, Signal::SIGKILL);
        }
        let _gone = shell::run(&["ip", "netns", "del", name]);
    }
}
