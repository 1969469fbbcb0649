//! Small file systems that a test can fill.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result, bail};

/// The size of a volume: twelve log segments.
const MIB: u64 = 192;
/// Set in the child process that runs in the mount namespace.
const INSIDE: &str = "CHAOS_IN_NAMESPACE";
const FILLER: &str = "filler";

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Returns the start of a command that runs a program as root of a private mount namespace.
pub(crate) fn unshare() -> Command {
    let mut command = Command::new("unshare");
    command.arg("--mount").arg("--propagation=private");
    if !is_root() {
        command.arg("--map-root-user");
    }
    command
}

/// Runs this binary again in a private mount namespace, and returns its exit code. Returns `None` in that child.
///
/// # Errors
/// If `unshare` cannot be run.
pub(crate) fn rerun_in_mount_namespace() -> Result<Option<ExitCode>> {
    if std::env::var_os(INSIDE).is_some() {
        return Ok(None);
    }
    let mut command = unshare();
    command.env(INSIDE, if is_root() { "ext4" } else { "tmpfs" });
    let status = command.arg("--").args(std::env::args_os()).status().context("run unshare (of util-linux)")?;
    Ok(Some(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE }))
}

/// A small file system.
pub(crate) struct Volume {
    path: PathBuf,
}

impl Volume {
    /// Creates a file system and mounts it at a new directory.
    ///
    /// # Errors
    /// If creating or mounting fails.
    pub(crate) fn mount(path: PathBuf) -> Result<Self> {
        fs::create_dir_all(&path).with_context(|| format!("create {}", path.display()))?;
        if std::env::var_os(INSIDE).is_some_and(|kind| kind == "ext4") {
            let image = path.with_extension("ext4");
            File::create(&image).and_then(|file| file.set_len(MIB << 20)).context("create an image")?;
            run(Command::new("mkfs.ext4").arg("-q").arg(&image))?;
            run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(&path))?;
            // The sidecar refuses a data directory that contains unknown files.
            fs::remove_dir(path.join("lost+found")).context("remove lost+found")?;
        } else {
            run(Command::new("mount").args(["-t", "tmpfs", "-o", &format!("size={MIB}m"), "tmpfs"]).arg(&path))?;
        }
        Ok(Self { path })
    }

    /// Fills the volume to the last byte.
    ///
    /// # Errors
    /// Any I/O error other than a full disk.
    pub(crate) fn fill(&self) -> Result<()> {
        let mut file = File::create(self.path.join(FILLER)).context("create the filler")?;
        for size in [1 << 20, 1 << 12, 1] {
            let chunk = vec![1; size];
            loop {
                match file.write_all(&chunk).and_then(|()| file.sync_data()) {
                    Ok(()) => {}
                    Err(error) if error.kind() == ErrorKind::StorageFull => break,
                    Err(error) => return Err(error).context("fill a volume"),
                }
            }
        }
        Ok(())
    }

    /// Frees the space that [`Volume::fill`] took.
    ///
    /// # Errors
    /// Any I/O error.
    pub(crate) fn free(&self) -> Result<()> {
        fs::remove_file(self.path.join(FILLER)).context("remove the filler")
    }
}

/// Returns the output of a command, which must succeed.
pub(crate) fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("run {command:?}"))?;
    if !output.status.success() {
        bail!("{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
