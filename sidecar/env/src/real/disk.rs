//! Files of the operating system.
//!
//! What is created here is closed to other users, whatever the umask. The group counts as others, because on macOS all
//! users share one. The exception is a folder with the setgid bit, which marks it as shared with its group. Kubernetes
//! sets that bit for `fsGroup`.

use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::disk::{Disk, File, Lock, unless_missing};

const SETGID: u32 = 0o2000;
const FOLDER_MODE: u32 = 0o777;
const FILE_MODE: u32 = 0o666;

/// The file system of this machine.
pub(super) struct SystemDisk;

impl Disk for SystemDisk {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(FOLDER_MODE & !closed_bits(path)).create(path)
    }

    fn make_private(&self, path: &Path) -> io::Result<()> {
        let Some(metadata) = unless_missing(fs::metadata(path))? else { return Ok(()) };
        let mode = metadata.mode() & !closed_bits(path);
        if mode == metadata.mode() {
            return Ok(());
        }

        // A folder of another owner may still hold files of this user.
        let changed = fs::set_permissions(path, fs::Permissions::from_mode(mode));
        let entries = if metadata.is_dir() { self.list(path)? } else { Vec::new() };
        entries.iter().map(|entry| self.make_private(entry)).fold(changed, Result::and)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(SystemFile(open(path)?)))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        fs::read(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        unless_missing(fs::remove_dir_all(path)).map(drop)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        let mut entries = fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
        entries.sort();
        Ok(entries)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fs::File::open(path)?.sync_all()
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let file = open(path)?;
        file.try_lock().map_err(io::Error::from)?;
        Ok(Box::new(file))
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let found = rustix::fs::statvfs(path)?;
        Ok(found.f_bavail.saturating_mul(found.f_frsize))
    }

    /// The standard library calls `statx` only with glibc.
    #[cfg(target_os = "linux")]
    fn created(&self, path: &Path) -> Option<Duration> {
        use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

        let found = statx(CWD, path, AtFlags::empty(), StatxFlags::BTIME).ok()?;
        let seconds = u64::try_from(found.stx_btime.tv_sec).ok()?;
        (found.stx_mask & StatxFlags::BTIME.bits() != 0).then(|| Duration::new(seconds, found.stx_btime.tv_nsec))
    }

    #[cfg(not(target_os = "linux"))]
    fn created(&self, path: &Path) -> Option<Duration> {
        fs::metadata(path).ok()?.created().ok()?.duration_since(std::time::UNIX_EPOCH).ok()
    }
}

fn open(path: &Path) -> io::Result<fs::File> {
    let mode = FILE_MODE & !closed_bits(path);
    fs::OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(mode).open(path)
}

/// Returns the permission bits that `path` must not have. A new folder inherits the setgid bit, so the nearest existing
/// one decides.
fn closed_bits(path: &Path) -> u32 {
    let folder = path.ancestors().skip(1).find_map(|folder| fs::metadata(Path::new(".").join(folder)).ok());
    if folder.is_some_and(|folder| folder.mode() & SETGID != 0) { 0o007 } else { 0o077 }
}

struct SystemFile(fs::File);

impl File for SystemFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        // On macOS the standard library uses `F_FULLFSYNC`, because fsync(2) leaves the data in the drive's cache.
        self.0.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }
}

/// An advisory lock (`flock`), which the kernel releases however the process exits.
impl Lock for fs::File {}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
mod tests {
    use super::*;

    #[test]
    fn files_are_written_read_renamed_and_listed() {
        let folder = tempfile::tempdir().unwrap();
        let (a, b) = (folder.path().join("a"), folder.path().join("b"));
        let file = SystemDisk.open(&a).unwrap();
        file.write_at(3, b"xyz").unwrap();
        file.sync_data().unwrap();
        assert_eq!(file.len().unwrap(), 6);
        let mut read = [1; 4];
        file.read_at(1, &mut read).unwrap();
        assert_eq!(&read, b"\0\0xy");
        assert_eq!(file.read_at(4, &mut read).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        crate::disk::replace(&SystemDisk, &b, b"whole").unwrap();
        assert_eq!(SystemDisk.list(folder.path()).unwrap(), vec![a.clone(), b.clone()]);
        SystemDisk.rename(&b, &a).unwrap();
        assert_eq!(SystemDisk.read(&a).unwrap(), b"whole");
        SystemDisk.remove(&a).unwrap();
        SystemDisk.sync_dir(folder.path()).unwrap();
        assert_eq!(SystemDisk.read(&a).unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(SystemDisk.free_bytes(folder.path()).unwrap() > 0);
        SystemDisk.remove_dir_all(&folder.path().join("missing")).unwrap();
    }

    #[test]
    fn a_locked_file_is_refused_until_the_lock_is_dropped() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("LOCK");
        let held = SystemDisk.lock(&path).unwrap();
        assert_eq!(SystemDisk.lock(&path).err().unwrap().kind(), io::ErrorKind::WouldBlock);
        drop(held);
        SystemDisk.lock(&path).unwrap();
    }
}
