//! Starts the command. It checks before the election that the command can start, so that a standby does not fail at
//! failover.

use std::ffi::{OsStr, OsString};
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command};

use rustix::fs::{Access, access};
use rustix::io::Errno;

use crate::exit;

/// Linux reads this much of a script to find its interpreter.
const SHEBANG_BYTES_MAX: u64 = 256;

/// Checks that the program exists and is executable, searching as execvp(3) does.
pub(crate) fn check(program: &OsStr) -> anyhow::Result<()> {
    search(program).map_err(|error| cannot_run(program, &error))
}

fn search(program: &OsStr) -> io::Result<()> {
    if program.as_encoded_bytes().contains(&b'/') {
        return check_file(program.as_ref());
    }
    let path = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    let files = std::env::split_paths(&path).map(|directory| directory.join(program)).filter(|file| file.is_file());
    files.map(|file| check_file(&file)).reduce(Result::or).unwrap_or_else(|| {
        Err(io::Error::new(
            ErrorKind::NotFound,
            "not found in PATH; give its path, or use `sh -c '...'` for a shell line",
        ))
    })
}

fn check_file(file: &Path) -> io::Result<()> {
    if !file.metadata()?.is_file() || access(file, Access::EXEC_OK).is_err() {
        return Err(io::Error::new(ErrorKind::PermissionDenied, "not an executable file; a script needs `chmod +x`"));
    }
    match interpreter(file) {
        Some(name) if !Path::new(&name).exists() => {
            Err(io::Error::new(ErrorKind::NotFound, format!("interpreter {name:?} not found; correct the `#!` line")))
        }
        _ => Ok(()),
    }
}

fn interpreter(script: &Path) -> Option<String> {
    let mut head = Vec::new();
    std::fs::File::open(script).ok()?.take(SHEBANG_BYTES_MAX).read_to_end(&mut head).ok()?;
    let line = head.strip_prefix(b"#!")?.split(|byte| *byte == b'\n').next()?;
    str::from_utf8(line).ok()?.split([' ', '\t']).find(|word| !word.is_empty()).map(str::to_owned)
}

/// Starts the command in its own process group. A shell runs a script without `#!`, as with execvp(3).
pub(super) fn spawn(command: &[OsString]) -> io::Result<Child> {
    match Command::new(&command[0]).args(&command[1..]).process_group(0).spawn() {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::NOEXEC) => Command::new("/bin/sh")
            .args(["-c", r#"exec "$0" "$@""#])
            .args(command)
            .process_group(0)
            .spawn()
            .or(Err(error)),
        spawned => spawned,
    }
}

/// Says why the program cannot start, with the exit status that a shell has for it.
pub(super) fn cannot_run(program: &OsStr, error: &io::Error) -> anyhow::Error {
    let status = if error.kind() == ErrorKind::NotFound { 127 } else { 126 };
    exit::with(status, format!("cannot run `{}`: {error}", program.display()))
}
