//! Writes a `.tar.gz` that only its owner can read. It gets its name once it is complete, and replaces no file.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use tempfile::NamedTempFile;

use crate::kubernetes::observed::Fetched;

/// An archive that is being written. Dropping it leaves no file.
pub(super) struct Archive {
    tar: tar::Builder<GzEncoder<NamedTempFile>>,
    path: PathBuf,
    /// The directory that holds all files.
    root: String,
    time: Timestamp,
    files: Vec<String>,
    missing: Vec<String>,
}

impl Archive {
    pub(super) fn create(path: &Path, root: String, time: Timestamp) -> Result<Self> {
        ensure!(!path.exists(), "{} exists; name a new file with --file", path.display());
        let file =
            NamedTempFile::new_in(path.parent().unwrap_or(path)).map_err(|error| std::io::Error::from(error.kind()));
        let file =
            file.with_context(|| format!("--file needs a directory that you can write to: {}", path.display()))?;
        let tar = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        Ok(Self { tar, path: path.to_owned(), root, time, files: Vec::new(), missing: Vec::new() })
    }

    /// Adds a file, or records why it is missing.
    pub(super) fn add(&mut self, name: &str, content: Fetched<String>) -> Result<()> {
        match content {
            Ok(text) => {
                let text = if text.is_empty() || text.ends_with('\n') { text } else { text + "\n" };
                let mut header = tar::Header::new_gnu();
                header.set_size(text.len() as u64);
                header.set_mode(0o600);
                header.set_uid(0);
                header.set_gid(0);
                header.set_mtime(self.time.as_second().unsigned_abs());
                let added = self.tar.append_data(&mut header, format!("{}/{name}", self.root), text.as_bytes());
                added.with_context(|| format!("write {}", self.path.display()))?;
                self.files.push(name.to_owned());
            }
            Err(cause) => self.missing.push(format!("{name}: {cause}")),
        }
        Ok(())
    }

    /// Completes the archive. Returns the names of its files, and the missing ones with their causes.
    pub(super) fn finish(mut self) -> Result<(Vec<String>, Vec<String>)> {
        self.add("missing.txt", Ok(self.missing.join("\n")))?;
        let file = self.tar.into_inner().and_then(GzEncoder::finish);
        let kept = file.and_then(|file| Ok(file.persist_noclobber(&self.path)?));
        kept.with_context(|| format!("write {}", self.path.display()))?;
        Ok((self.files, self.missing))
    }
}
