//! The errors of a local cluster.

use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

/// How to get a sidecar, for each way in which this program is installed.
const GET_SIDECAR: &str = concat!(
    "A local cluster needs the program coterie-sidecar ",
    env!("CARGO_PKG_VERSION"),
    ". Put it next to this program, or pass --sidecar PATH. To get it:\n",
    "  - the release archive contains both programs, and the installer installs both\n",
    "  - after `cargo install`, install the package coterie-sidecar in the same way\n",
    "  - in a checkout, run `cargo build --bin coterie-sidecar`",
);

/// The reason why an operation on a local cluster failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The sidecar binary was not found.
    #[error(
        "coterie-sidecar was not found next to this program ({}) or in PATH ({})\n{GET_SIDECAR}",
        .beside.display(),
        std::env::var_os("PATH").unwrap_or_default().display()
    )]
    Sidecar {
        /// The directory of this program.
        beside: PathBuf,
    },
    /// The path that the user gave for the sidecar binary is wrong.
    #[error("{setting} names {}, which is not a file; give the path of the program coterie-sidecar", .path.display())]
    SidecarPath {
        /// The option or environment variable.
        setting: &'static str,
        /// Its value.
        path: PathBuf,
    },
    /// The sidecar binary does not run on this machine, or is another program.
    #[error("cannot run the sidecar {}: {cause}\n{GET_SIDECAR}", .path.display())]
    SidecarUnusable {
        /// The binary.
        path: PathBuf,
        /// What happened when it was asked for its version.
        cause: String,
    },
    /// A port is in use.
    #[error("port {port} is in use; choose another with --api-port, or let --api-port 0 pick free ports")]
    Port {
        /// The port.
        port: u16,
    },
    /// No port is free.
    #[error("no free port was found")]
    NoPort,
    /// Certificates could not be generated.
    #[error("generate certificates")]
    Certificates(#[from] rcgen::Error),
    /// A file could not be written.
    #[error("{what} {}", .path.display())]
    File {
        /// The operation that failed.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A process could not be started or signalled.
    #[error("{what} {member}")]
    Process {
        /// The operation that failed.
        what: &'static str,
        /// The member's name.
        member: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A member exited before it became ready.
    #[error("{member} exited with {status}; its log ends with:\n{log}")]
    Ended {
        /// The member's name.
        member: String,
        /// The exit status.
        status: ExitStatus,
        /// The end of the member's log.
        log: String,
    },
    /// A member did not become ready in time.
    #[error("{member} was not ready after {waited:?}: {why}; its log ends with:\n{log}")]
    NotReady {
        /// The member's name.
        member: String,
        /// How long the wait took.
        waited: Duration,
        /// The readiness condition that did not hold.
        why: String,
        /// The end of the member's log.
        log: String,
    },
}
