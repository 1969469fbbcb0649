//! File operations whose errors name the path. The files hold keys and data, so only their owner has access.

use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use anyhow::{Context as _, Result};

pub(super) const DIRECTORY_MODE: u32 = 0o700;
pub(super) const FILE_MODE: u32 = 0o600;

/// Creates a directory if it is missing. An existing one keeps its mode, because it may hold the user's other files.
pub(super) fn create_directory(path: &Path) -> Result<()> {
    let created = DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(path);
    created.with_context(|| format!("create directory {}", path.display()))
}

/// Creates a directory that only the cluster uses, or closes an existing one to other users.
pub(super) fn create_private_directory(path: &Path) -> Result<()> {
    create_directory(path)?;
    let closed = fs::set_permissions(path, Permissions::from_mode(DIRECTORY_MODE));
    closed.with_context(|| format!("change the mode of {}", path.display()))
}

pub(super) fn write_file(path: &Path, text: &str) -> Result<()> {
    let write = || {
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(FILE_MODE).open(path)?;
        file.set_permissions(Permissions::from_mode(FILE_MODE))?;
        file.write_all(text.as_bytes())
    };
    write().with_context(|| format!("write {}", path.display()))
}
