//! Memory cgroups, v1 or v2, like those of a container.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

const MOUNT: &str = "/sys/fs/cgroup";

/// A cgroup with a memory limit and without swap. Dropping it removes it, so its process must have exited.
pub(crate) struct Cgroup {
    folder: PathBuf,
    /// The file that counts the kills for lack of memory.
    events: &'static str,
}

impl Cgroup {
    pub(crate) fn create(name: &str, limit_bytes: u64) -> Result<Self> {
        let is_root = rustix::process::geteuid().is_root();
        ensure!(is_root, "only root can create memory cgroups; run as root, or pass --no-limits to only measure");

        let own = fs::read_to_string("/proc/self/cgroup").context("read /proc/self/cgroup")?;
        let own_v1 = own.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
            controllers.split(',').any(|controller| controller == "memory").then_some(path)
        });
        let (parent, events, limit, (swap, swap_bytes)) = match own_v1 {
            Some(path) => {
                // A container sees its own cgroup at the mount point.
                let root = Path::new(MOUNT).join("memory");
                let parent = Some(root.join(path)).filter(|own| own.is_dir()).unwrap_or(root);
                (parent, "memory.oom_control", "memory.limit_in_bytes", ("memory.memsw.limit_in_bytes", limit_bytes))
            }
            // In v2, only the root may have both processes and children with limits.
            None => (MOUNT.into(), "memory.events", "memory.max", ("memory.swap.max", 0)),
        };

        let folder = parent.join(format!("coterie-neighbour-{}-{name}", std::process::id()));
        fs::create_dir(&folder).with_context(|| format!("create the cgroup {}", folder.display()))?;
        let cgroup = Self { folder, events };
        ensure!(
            cgroup.folder.join(limit).exists(),
            "the children of {} have no memory controller; write +memory to its cgroup.subtree_control",
            parent.display()
        );
        cgroup.write(limit, limit_bytes)?;

        // A kernel without swap accounting lacks the first file, and v2 lacks the second.
        for (file, value) in [(swap, swap_bytes), ("memory.swappiness", 0)] {
            if cgroup.folder.join(file).exists() {
                cgroup.write(file, value)?;
            }
        }
        Ok(cgroup)
    }

    /// Returns the file to which a process writes its ID to enter the cgroup.
    pub(crate) fn processes_file(&self) -> PathBuf {
        self.folder.join("cgroup.procs")
    }

    pub(crate) fn has_killed(&self) -> bool {
        let events = fs::read_to_string(self.folder.join(self.events)).unwrap_or_default();
        events.lines().filter_map(|line| line.strip_prefix("oom_kill ")).any(|count| count != "0")
    }

    fn write(&self, file: &str, value: u64) -> Result<()> {
        let path = self.folder.join(file);
        fs::write(&path, value.to_string()).with_context(|| format!("write {}", path.display()))
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.folder) {
            eprintln!("cannot remove the cgroup {}: {error}", self.folder.display());
        }
    }
}
