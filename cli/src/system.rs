//! What the command line needs to know about processes, where Linux offers more than POSIX.
//!
//! | need | Linux | portable form, as on macOS |
//! |---|---|---|
//! | keep track of a command's descendants | a subreaper, and /proc | only the command's process group |
//! | learn that the parent has died | a death signal | frequent checks of the parent's ID |
//! | start this program again | /proc/self/exe | the path that it was started from |
//! | share a file with a child | a file in memory, through /proc | a temporary file |
//! | learn whether an upload still moves | the send queues in /proc/self/net | nothing |
//! | learn whether SIGHUP is ignored | /proc/self/status | a child that sends itself SIGHUP |
//!
//! A debug build uses the portable forms on Linux too if `COTERIE_TEST_PORTABLE` is set, so that tests run them.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use rustix::process::{Pid, Signal};
use rustix::time::{ClockId, clock_gettime};

fn is_portable() -> bool {
    !cfg!(target_os = "linux") || (cfg!(debug_assertions) && std::env::var_os("COTERIE_TEST_PORTABLE").is_some())
}

/// Returns whether [`adopt_orphans`] has an effect.
pub(crate) fn can_adopt_orphans() -> bool {
    !is_portable()
}

/// Makes this process the parent of its orphaned descendants, whatever their process group or session.
pub(crate) fn adopt_orphans() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
    }
    Ok(())
}

/// Asks for `signal` when the parent dies. Returns false if the system has no such signal.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "only Linux has the signal"))]
pub(crate) fn signal_parent_death(signal: Signal) -> io::Result<bool> {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        rustix::process::set_parent_process_death_signal(Some(signal))?;
    }
    Ok(!is_portable())
}

/// Returns a path that starts this program. Linux's also works after an upgrade has replaced the binary.
pub(crate) fn own_program() -> io::Result<PathBuf> {
    if is_portable() { std::env::current_exe() } else { Ok("/proc/self/exe".into()) }
}

/// Reads a clock that all processes share, and that keeps running while the machine is suspended.
pub(crate) fn since_boot() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;

    clock_gettime(clock).try_into().expect("the time since the boot is not negative")
}

/// A file that a child can open by its path, until this value is dropped.
pub(crate) struct SharedFile {
    pub(crate) file: File,
    pub(crate) path: PathBuf,
    _temporary: Option<tempfile::TempPath>,
}

impl SharedFile {
    /// Linux's form also works in a container without a writable directory.
    pub(crate) fn create() -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        if !is_portable()
            // Otherwise /proc hides the descriptors of this process.
            && rustix::process::dumpable_behavior() == Ok(rustix::process::DumpableBehavior::Dumpable)
            && let Ok(memory) = rustix::fs::memfd_create("coterie", rustix::fs::MemfdFlags::CLOEXEC)
        {
            let path =
                std::fs::canonicalize("/proc/self/fd")?.join(std::os::fd::AsRawFd::as_raw_fd(&memory).to_string());
            return Ok(Self { file: memory.into(), path, _temporary: None });
        }

        let (file, path) = tempfile::NamedTempFile::with_prefix("coterie-")?.into_parts();
        Ok(Self { file, path: path.to_path_buf(), _temporary: Some(path) })
    }
}

/// Returns the bytes that this process has written to TCP sockets and that no peer has acknowledged, if that is known.
pub(crate) fn queued_tcp_bytes() -> Option<u64> {
    if is_portable() {
        return None;
    }
    let files = std::fs::read_dir("/proc/self/fd").ok()?.filter_map(|entry| entry.ok()?.path().read_link().ok());
    let files: BTreeSet<PathBuf> = files.collect();

    // The tables list the sockets of the whole network namespace; see proc_net(5).
    let tables = ["tcp", "tcp6"].map(|name| std::fs::read_to_string(format!("/proc/self/net/{name}")));
    let queued = |line: &str| {
        let [_, _, _, _, queues, _, _, _, _, inode, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            return None;
        };
        let bytes = u64::from_str_radix(queues.split_once(':')?.0, 16).ok()?;
        files.contains(&PathBuf::from(format!("socket:[{inode}]"))).then_some(bytes)
    };
    Some(tables.iter().flatten().flat_map(|table| table.lines()).filter_map(queued).sum())
}

/// Returns whether SIGHUP is ignored, as under nohup(1), or whether that is unknown.
pub(crate) fn may_ignore_hangup() -> bool {
    // A child inherits an ignored signal, so this one survives only then. sigaction(2) would take unsafe code.
    static CHILD_SURVIVES: LazyLock<bool> = LazyLock::new(|| {
        let status = Command::new("/bin/sh").args(["-c", "kill -HUP $$"]).env_clear().stdin(Stdio::null()).status();
        status.map_or(true, |status| status.success())
    });
    if is_portable() {
        return *CHILD_SURVIVES;
    }

    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.is_none_or(|mask| mask & (1 << (Signal::HUP.as_raw() - 1)) != 0)
}

/// A process of this machine.
pub(crate) struct ProcessStat {
    pub(crate) pid: Pid,
    pub(crate) is_stopped: bool,
    pub(crate) parent: Option<Pid>,
    pub(crate) group: Option<Pid>,
}

/// Reads the `stat` files of proc(5): the ID, the name in parentheses, the state, the parent and the process group.
/// The portable form lists nothing.
pub(crate) fn processes() -> impl Iterator<Item = ProcessStat> {
    let entries = if is_portable() { None } else { std::fs::read_dir("/proc").ok() };
    entries.into_iter().flatten().filter_map(|entry| {
        let id = |text: &str| text.parse::<i32>().ok().filter(|id| *id > 0).and_then(Pid::from_raw);
        let pid = id(entry.ok()?.file_name().to_str()?)?;
        let stat = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        Some(ProcessStat {
            pid,
            is_stopped: fields.next()? == "T",
            parent: id(fields.next()?),
            group: id(fields.next()?),
        })
    })
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::Write as _;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn the_send_queue_holds_what_a_peer_does_not_take() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        stream.set_nonblocking(true).unwrap();

        let written: usize = std::iter::from_fn(|| stream.write(&[0; 65_536]).ok()).sum();

        let queued = queued_tcp_bytes().unwrap();
        assert!(queued >= 4_096 && written >= 4_096, "{queued} of {written}");
    }
}
