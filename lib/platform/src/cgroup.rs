//! Finds the memory limit of the process's cgroup, in version 1 or 2. macOS has no cgroups.

use std::fs;
use std::path::Path;

/// Version 1 writes "no limit" as a number near 2^63.
const UNLIMITED_BYTES_MIN: u64 = 1 << 62;

/// Returns the lowest limit of the process's cgroup and its visible ancestors, if there is one.
pub fn memory_limit() -> Option<u64> {
    limit_under(Path::new("/"))
}

/// `root` is the root of the file system.
fn limit_under(root: &Path) -> Option<u64> {
    let cgroups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    // The path of an unrelated mount need not be UTF-8.
    let mounts = fs::read(root.join("proc/self/mountinfo")).ok()?;
    String::from_utf8_lossy(&mounts).lines().filter_map(|line| limit_in(line, &cgroups, root)).min()
}

/// The limit in the hierarchy that one line of `mountinfo` describes.
fn limit_in(mount: &str, cgroups: &str, root: &Path) -> Option<u64> {
    let (location, file_system) = mount.split_once(" - ")?;
    // Only a hierarchy that has the memory controller has these files.
    let (controller, files): (_, &[_]) = match file_system.split(' ').next()? {
        "cgroup" => ("memory", &["memory.limit_in_bytes"]),
        "cgroup2" => ("", &["memory.max", "memory.high"]),
        _ => return None,
    };
    let cgroup = cgroups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        controllers.split(',').any(|name| name == controller).then_some(Path::new(path))
    })?;

    let mut paths = location.split(' ').skip(3).map(unescape);
    let relative = cgroup.strip_prefix(paths.next()?).ok()?;
    let mount_point = root.join(paths.next()?.trim_start_matches('/'));

    let folders = relative.ancestors().map(|ancestor| mount_point.join(ancestor));
    folders
        .flat_map(|folder| files.iter().map(move |file| folder.join(file)))
        .filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok())
        .filter(|bytes| *bytes < UNLIMITED_BYTES_MIN)
        .min()
}

/// `mountinfo` writes spaces and backslashes in octal. systemd's unit names have the latter.
fn unescape(path: &str) -> String {
    path.replace(r"\040", " ").replace(r"\134", r"\")
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = "35 30 0:31 / /sys/fs/cgroup/memory rw shared:9 - cgroup cgroup rw,memory\n";
    const V2: &str = "29 23 0:26 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw,nsdelegate\n";

    fn limit(cgroups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, content: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{content}\n")).unwrap();
        };
        write("proc/self/cgroup", cgroups);
        write("proc/self/mountinfo", mounts);
        for (path, content) in files {
            write(&format!("sys/fs/cgroup/{path}"), content);
        }
        limit_under(root.path())
    }

    #[test]
    fn version_2_takes_the_lowest_limit_of_all_ancestors() {
        let files = [("a/b/c/memory.max", "max"), ("a/b/memory.max", "9"), ("a/memory.max", "7")];
        assert_eq!(limit("0::/a/b/c", V2, &files), Some(7));
        assert_eq!(limit("0::/other", V2, &files), None);
        assert_eq!(limit("0::/", V2, &[("memory.max", "9"), ("memory.high", "8")]), Some(8));
    }

    #[test]
    fn version_1_follows_the_memory_controller_beside_version_2() {
        let files = [
            ("memory/memory.limit_in_bytes", "9223372036854771712"),
            ("memory/a/memory.limit_in_bytes", "7"),
        ];
        let mounts = [V2, V1].concat();
        assert_eq!(limit("5:cpu:/x\n4:memory:/a/b\n0::/y", &mounts, &files), Some(7));
        assert_eq!(limit("5:cpu:/a\n4:memory:/", &mounts, &files), None);
    }

    #[test]
    fn container_without_a_cgroup_namespace_finds_its_limit_at_the_mount_point() {
        let mounts = V1.replacen(" / ", r" /pods/a\134x2db ", 1);
        let files = [("memory/memory.limit_in_bytes", "7")];
        assert_eq!(limit(r"4:memory:/pods/a\x2db", &mounts, &files), Some(7));
    }
}
