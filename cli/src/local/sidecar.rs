//! Finds the sidecar binary, and checks that it runs.

use std::env::consts;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use rustix::io::Errno;

use crate::invocation;
use crate::output::log;

const BINARY: &str = "coterie-sidecar";
const VARIABLE: &str = "COTERIE_SIDECAR";
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// How long the sidecar may take to print its version on a busy machine.
const VERSION_TIMEOUT: Duration = Duration::from_secs(30);
/// How to get a sidecar, for each way in which this program is installed.
const GET_SIDECAR: &str = concat!(
    "A local cluster needs the program coterie-sidecar ",
    env!("CARGO_PKG_VERSION"),
    ". Put it next to this program, or pass --sidecar PATH. To get it:\n",
    "  - the release archive contains both programs, and the installer installs both\n",
    "  - after `cargo install`, install the package coterie-sidecar in the same way\n",
    "  - in a checkout, run `cargo build --bin coterie-sidecar`",
);

/// Finds the sidecar binary: the named one, else COTERIE_SIDECAR, else the one next to this binary, else the one in PATH.
pub(super) fn find(named: Option<&Path>) -> Result<PathBuf> {
    let variable = std::env::var_os(VARIABLE).filter(|path| !path.is_empty()).map(|path| (path.into(), VARIABLE));
    let found = match named.map(|path| (path.to_owned(), "--sidecar")).or(variable) {
        Some((path, _)) if path.is_file() => path,
        Some((path, setting)) => {
            bail!(
                "{setting} names {}, which is not a file; give the path of the program coterie-sidecar",
                path.display()
            )
        }
        None => {
            let beside = own_directory();
            let directories = beside.iter().cloned().chain(invocation::search_path());
            let found = directories.map(|directory| directory.join(BINARY)).find(|path| path.is_file());
            found.with_context(|| {
                format!(
                    "coterie-sidecar was not found next to this program ({}) or in PATH ({})\n{GET_SIDECAR}",
                    beside.unwrap_or_default().display(),
                    std::env::var_os("PATH").unwrap_or_default().display()
                )
            })?
        }
    };
    // A path without a slash would be looked up in PATH when it is started.
    std::path::absolute(&found).with_context(|| format!("find {}", found.display()))
}

/// Returns the directory of this binary. For one of Cargo's tests or examples, it is the directory of the programs.
fn own_directory() -> Option<PathBuf> {
    let program = invocation::program().ok()?;
    // A test is in `build/PACKAGE/HASH/out`.
    let levels = match program.iter().rev().skip(1).map(OsStr::as_encoded_bytes).collect::<Vec<_>>()[..] {
        [b"out", _, _, b"build", ..] => 5,
        [b"examples", ..] => 2,
        _ => 1,
    };
    program.ancestors().nth(levels).map(Path::to_owned)
}

/// Finds the sidecar binary like [`find`], and checks that it runs. Another version only causes a warning, because users
/// try upgrades with it.
pub(crate) async fn find_working_sidecar(named: Option<&Path>) -> Result<PathBuf> {
    let path = find(named)?;
    let unusable = |cause: String| anyhow!("cannot run the sidecar {}: {cause}\n{GET_SIDECAR}", path.display());
    let version = version(&path).await.map_err(unusable)?;
    if version != VERSION {
        log(format_args!(
            "warning: {} is version {version}, but this program is {VERSION}; if the cluster does not start, install \
             both from one release, or pass --sidecar PATH",
            path.display()
        ));
    }
    Ok(path)
}

/// Returns the version that the sidecar prints, or why it prints none.
async fn version(path: &Path) -> Result<String, String> {
    let mut command = tokio::process::Command::new(path);
    let output = command.arg("--version").stdin(Stdio::null()).kill_on_drop(true).output();
    let output = tokio::time::timeout(VERSION_TIMEOUT, output)
        .await
        .map_err(|_| format!("--version did not finish within {VERSION_TIMEOUT:?}"))?
        .map_err(|error| match error.kind() {
            std::io::ErrorKind::PermissionDenied => {
                format!("{error}: it needs `chmod +x`, and a file system that is mounted without noexec")
            }
            std::io::ErrorKind::NotFound => "its dynamic loader or interpreter is missing".to_owned(),
            _ if Errno::from_io_error(&error) == Some(Errno::NOEXEC) => {
                format!("{error}: it is damaged, or not built for {} on {}", consts::OS, consts::ARCH)
            }
            _ => error.to_string(),
        })?;
    let (printed, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if !output.status.success() {
        let first = errors.lines().next().map(|line| format!(": {line}")).unwrap_or_default();
        return Err(format!("--version failed ({}){first}", output.status));
    }
    let version = printed.lines().find_map(|line| line.strip_prefix(BINARY)?.split_whitespace().next());
    let first = printed.lines().next().unwrap_or_default();
    version.map(str::to_owned).ok_or_else(|| format!("it is another program: --version prints {first:?}"))
}
