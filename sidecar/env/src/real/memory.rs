//! The memory limit of the process's cgroup, v1 or v2. See cgroups(7) and proc_pid_mountinfo(5).
//!
//! A system without /proc, such as macOS, reports no limit and no resident memory.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use crate::memory::Memory;

/// cgroup v1 shows "no limit" as a number close to `i64::MAX`.
const UNLIMITED_FROM_BYTES: u64 = 1 << 62;

#[derive(Default)]
pub(super) struct SystemMemory(Mutex<LimitFiles>);

/// The files that may hold a limit, and the content of `/proc/self/cgroup` for which they were found.
#[derive(Default)]
struct LimitFiles {
    cgroups: String,
    files: Vec<PathBuf>,
}

impl Memory for SystemMemory {
    fn limit_bytes(&self) -> Option<u64> {
        self.0.lock().expect("no panic while the lock is held").limit_bytes(|path| fs::read_to_string(path).ok())
    }

    fn resident_bytes(&self) -> u64 {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next());
        kib.and_then(|kib| kib.parse::<u64>().ok()).unwrap_or(0) * 1024
    }
}

impl LimitFiles {
    /// Returns the lowest limit of the process's cgroup and its visible ancestors. Looks up the cgroup on every call,
    /// because a process can be moved.
    fn limit_bytes(&mut self, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
        let cgroups = read(Path::new("/proc/self/cgroup"))?;
        if cgroups != self.cgroups {
            let mounts = read(Path::new("/proc/self/mountinfo"))?;
            let files = mounts.lines().filter_map(|mount| limit_files(mount, &cgroups)).flatten().collect();
            *self = Self { cgroups, files };
        }
        let limits = self.files.iter().filter_map(|file| read(file)?.trim().parse().ok());
        limits.filter(|bytes| *bytes < UNLIMITED_FROM_BYTES).min()
    }
}

/// Returns the files under one mount that may hold a limit for this process.
fn limit_files(mount: &str, cgroups: &str) -> Option<Vec<PathBuf>> {
    let lists = |list: &str, name: &str| list.split(',').any(|item| item == name);
    let (location, file_system) = mount.split_once(" - ")?;
    let mut file_system = file_system.split(' ');
    let (controller, names): (_, &[_]) = match (file_system.next()?, file_system.nth(1)?) {
        ("cgroup2", _) => ("", &["memory.max", "memory.high"]),
        ("cgroup", options) if lists(options, "memory") => ("memory", &["memory.limit_in_bytes"]),
        _ => return None,
    };
    let cgroup = cgroups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        lists(controllers, controller).then_some(Path::new(path))
    })?;
    // The kernel escapes spaces and backslashes here, and systemd's unit names contain the latter.
    let mut location = location.split(' ').skip(3).map(|path| path.replace("\\040", " ").replace("\\134", "\\"));
    let (root, mount_point) = (location.next()?, PathBuf::from(location.next()?));
    let folders = cgroup.strip_prefix(root).ok()?.ancestors().map(|folder| mount_point.join(folder));
    Some(folders.flat_map(|folder| names.iter().map(move |name| folder.join(name))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = "cgroup cgroup rw,memory";
    const V2: &str = "cgroup2 cgroup2 rw,nsdelegate";

    fn limit(cgroups: &str, root: &str, file_system: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mounts = format!("1 0 8:1 / / rw - ext4 /dev/sda rw\n2 1 0:9 {root} /cg ro shared:4 - {file_system}\n");
        let process = [("/proc/self/cgroup", cgroups), ("/proc/self/mountinfo", &mounts)];
        LimitFiles::default().limit_bytes(|path| {
            process.iter().chain(files).find(|(name, _)| Path::new(name) == path).map(|(_, text)| format!("{text}\n"))
        })
    }

    #[test]
    fn a_container_finds_its_limit_with_and_without_a_cgroup_namespace() {
        assert_eq!(limit("0::/", "/", V2, &[("/cg/memory.max", "512"), ("/cg/memory.high", "max")]), Some(512));
        let files = [("/cg/memory.limit_in_bytes", "512")];
        assert_eq!(limit("5:cpu:/x\n4:memory:/pod/a:b\n0::/", "/pod/a:b", V1, &files), Some(512));
        assert_eq!(limit("4:memory:/a\\x2db", "/a\\134x2db", V1, &files), Some(512));
    }

    #[test]
    fn the_lowest_limit_of_the_ancestors_counts() {
        let files = [("/cg/a/b/memory.max", "900"), ("/cg/a/memory.max", "512"), ("/cg/c/memory.max", "1")];
        assert_eq!(limit("0::/a/b", "/", V2, &files), Some(512));
    }

    #[test]
    fn an_unlimited_cgroup_has_no_limit() {
        assert_eq!(limit("0::/", "/", V2, &[("/cg/memory.max", "max")]), None);
        assert_eq!(limit("4:memory:/", "/", V1, &[("/cg/memory.limit_in_bytes", "9223372036854771712")]), None);
        assert_eq!(LimitFiles::default().limit_bytes(|_| None), None);
    }

    #[test]
    fn a_process_that_is_moved_gets_the_limit_of_its_new_cgroup() {
        let mut files = LimitFiles::default();
        for (cgroup, limit) in [("0::/a", 512), ("0::/a", 512), ("0::/b", 900)] {
            let read = |path: &Path| match path.to_str()? {
                "/proc/self/cgroup" => Some(cgroup.to_owned()),
                "/proc/self/mountinfo" => Some(format!("2 1 0:9 / /cg ro - {V2}")),
                "/cg/a/memory.max" => Some("512".to_owned()),
                "/cg/b/memory.max" => Some("900".to_owned()),
                _ => None,
            };
            assert_eq!(files.limit_bytes(read), Some(limit));
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_running_process_has_resident_memory() {
        assert!(SystemMemory::default().resident_bytes() > 0);
    }
}
