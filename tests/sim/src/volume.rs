//! A host's volume: an in-memory disk that records each published snapshot and each write that fails for lack of space.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coterie_env::mem::MemDisk;
use coterie_env::{Disk, File, Lock};

use crate::history::{History, SnapshotOrigin};
use crate::{slow_disk, world};

/// A finite capacity above any simulation's needs. Subtracting the free space from it gives the bytes in use.
const PROBE_CAPACITY: u64 = 1 << 50;

/// A shortage of space on a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpaceFault {
    /// The volume reports no free space, but writes succeed.
    ReportedFull,
    /// The volume holds at most this many bytes.
    Capacity(u64),
}

/// Returns the total size of the disk's files. Clears the disk's space faults.
pub fn used(disk: &MemDisk) -> u64 {
    disk.set_capacity(PROBE_CAPACITY);
    disk.set_free_bytes(u64::MAX);
    let free = disk.free_bytes(Path::new("/")).expect("no failure is injected");
    disk.set_capacity(u64::MAX);
    PROBE_CAPACITY - free
}

/// Applies exactly these space faults to a disk.
pub fn set_space_faults(disk: &MemDisk, faults: &[SpaceFault]) {
    let capacity = |fault: &SpaceFault| match fault {
        SpaceFault::Capacity(bytes) => Some(*bytes),
        SpaceFault::ReportedFull => None,
    };
    disk.set_capacity(faults.iter().filter_map(capacity).min().unwrap_or(u64::MAX));
    disk.set_free_bytes(if faults.contains(&SpaceFault::ReportedFull) { 0 } else { u64::MAX });
}

/// A host's disk, instrumented for the history.
pub struct Volume {
    /// The host's name.
    pub host: &'static str,
    /// The underlying disk.
    pub disk: MemDisk,
    /// Read-only files that no fault affects, like those of a mounted Secret.
    pub secrets: BTreeMap<PathBuf, String>,
    /// Records snapshots and failed writes.
    pub history: History,
}

impl Disk for Volume {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let (host, history, path) = (self.host, self.history.clone(), path.to_owned());
        Ok(Arc::new(RecordingFile { host, history, file: self.disk.open(&path)?, path }))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.secrets.get(path).map_or_else(|| self.disk.read(path), |secret| Ok(secret.clone().into_bytes()))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)?;
        if to.extension().is_some_and(|extension| extension == "snap") {
            // The thread's name tells a locally written snapshot from a received one.
            let kind = if world::thread() == Some("snapshot-write") {
                SnapshotOrigin::Written
            } else {
                SnapshotOrigin::Installed
            };
            self.history.snapshot(self.host, kind, &to.display().to_string());
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        self.disk.list(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        slow_disk::flush()?;
        self.disk.sync_dir(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.disk.lock(path)
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.disk.free_bytes(path)
    }
}

/// A file that records writes that fail for lack of space.
struct RecordingFile {
    host: &'static str,
    history: History,
    path: PathBuf,
    file: Arc<dyn File>,
}

impl RecordingFile {
    fn note<T>(&self, written: io::Result<T>) -> io::Result<T> {
        written.inspect_err(|error| {
            if error.kind() == io::ErrorKind::StorageFull {
                *self.history.observations().failed_writes.entry(self.host).or_default() += 1;
                self.history.note(self.host, &format!("DISK FULL {}", self.path.display()));
            }
        })
    }
}

impl File for RecordingFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.note(self.file.write_at(offset, bytes))
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_at(offset, buffer)
    }

    fn sync_data(&self) -> io::Result<()> {
        // The identity is flushed under a mutex. A task that waited for the mutex would stop simulated time for good.
        if !self.path.ends_with("identity") {
            slow_disk::flush()?;
        }
        self.file.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.note(self.file.set_len(len))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tight_disk_accepts_writes_up_to_its_capacity() {
        let disk = MemDisk::new();
        disk.create_dir_all(Path::new("/data")).expect("no fault is active");
        let file = disk.open(Path::new("/data/file")).expect("no fault is active");
        file.write_at(0, &[1; 100]).expect("no fault is active");
        assert_eq!(used(&disk), 100);
        set_space_faults(&disk, &[SpaceFault::ReportedFull, SpaceFault::Capacity(120), SpaceFault::Capacity(110)]);
        assert_eq!(disk.free_bytes(Path::new("/data")).ok(), Some(0));
        let rejected = file.write_at(100, &[1; 11]).expect_err("ten are left").kind();
        assert_eq!(rejected, io::ErrorKind::StorageFull);
        file.write_at(100, &[1; 10]).expect("ten are left");
        set_space_faults(&disk, &[SpaceFault::ReportedFull]);
        file.write_at(110, &[1; 100]).expect("the disk only reports that it is full");
        set_space_faults(&disk, &[]);
        assert!(disk.free_bytes(Path::new("/data")).is_ok_and(|free| free > PROBE_CAPACITY));
    }
}
