//! Limits the memory of a process, including its page cache, with a cgroup of version 1 or 2.

use std::fs;
use std::path::{Path, PathBuf};

/// What differs between the versions.
#[derive(Debug, PartialEq, Eq)]
struct Version {
    /// The hierarchy's name in `/proc/self/cgroup`.
    controller: &'static str,
    mount: &'static str,
    limit_file: &'static str,
    usage_file: &'static str,
    /// A zero in this file turns swapping off.
    swap_file: &'static str,
    events_file: &'static str,
}

const V1: Version = Version {
    controller: "memory",
    mount: "/sys/fs/cgroup/memory",
    limit_file: "memory.limit_in_bytes",
    usage_file: "memory.usage_in_bytes",
    swap_file: "memory.swappiness",
    events_file: "memory.oom_control",
};

const V2: Version = Version {
    controller: "",
    mount: "/sys/fs/cgroup",
    limit_file: "memory.max",
    usage_file: "memory.current",
    swap_file: "memory.swap.max",
    events_file: "memory.events",
};

/// A cgroup with a memory limit. Dropping it removes it, if its processes have ended.
pub(crate) struct Cgroup {
    path: PathBuf,
    version: &'static Version,
}

impl Cgroup {
    /// Creates a cgroup below that of this process. In version 2, a cgroup with processes cannot
    /// limit its children, so the parent is the nearest ancestor that can.
    pub(crate) fn create(name: &str, limit_bytes: u64) -> Result<Self, String> {
        let listed = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let (version, own) = locate(&listed).ok_or("this benchmark needs cgroups")?;
        let parent = own.ancestors().find(|folder| can_limit_children(folder));
        let parent = parent.ok_or("this benchmark needs a cgroup with the memory controller")?;
        let path = parent.join(format!("rdb-bench-{}-{name}", std::process::id()));
        let describe =
            |error| format!("create {}: {error}; run this benchmark as root", path.display());
        fs::create_dir(&path).map_err(describe)?;
        let cgroup = Self { path: path.clone(), version };
        fs::write(path.join(version.limit_file), limit_bytes.to_string()).map_err(describe)?;
        let _absent_without_swap = fs::write(path.join(version.swap_file), "0");
        Ok(cgroup)
    }

    /// The start of a command line that executes the rest in this cgroup. A node reads its limit
    /// when it starts, so it cannot be moved here later.
    pub(crate) fn wrapper(&self) -> [String; 4] {
        let processes = self.path.join("cgroup.procs").display().to_string();
        ["sh", "-c", r#"echo $$ > "$0" && exec "$@""#, &processes].map(str::to_owned)
    }

    /// The memory in use, including page cache.
    pub(crate) fn used_bytes(&self) -> Option<u64> {
        fs::read_to_string(self.path.join(self.version.usage_file)).ok()?.trim().parse().ok()
    }

    /// How many processes the kernel has killed for lack of memory.
    pub(crate) fn oom_kills(&self) -> Option<u64> {
        let events = fs::read_to_string(self.path.join(self.version.events_file)).ok()?;
        events.lines().find_map(|line| line.strip_prefix("oom_kill "))?.parse().ok()
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.path) {
            eprintln!("bench: remove {}: {error}", self.path.display());
        }
    }
}

/// Finds the folder of the memory cgroup in the text of `/proc/self/cgroup`.
fn locate(listed: &str) -> Option<(&'static Version, PathBuf)> {
    [&V1, &V2].into_iter().find_map(|version| {
        let mut entries =
            listed.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
        let (_, path) = entries.find(|(controller, _)| *controller == version.controller)?;
        Some((version, Path::new(version.mount).join(path)))
    })
}

fn can_limit_children(folder: &Path) -> bool {
    let enabled = fs::read_to_string(folder.join("cgroup.subtree_control")).unwrap_or_default();
    folder.join(V1.limit_file).exists() || enabled.split_whitespace().any(|name| name == "memory")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_is_used_only_if_it_has_the_memory_controller() {
        assert_eq!(locate("0::/b\n4:memory:/a\n"), Some((&V1, "/sys/fs/cgroup/memory/a".into())));
        assert_eq!(locate("1:cpu:/a\n0::/b/c\n"), Some((&V2, "/sys/fs/cgroup/b/c".into())));
        assert_eq!(locate("1:cpu:/a\n"), None);
    }
}
