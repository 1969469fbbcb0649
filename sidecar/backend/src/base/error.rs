//! The errors that end the process.

use std::io;

use coterie_store::data_dir;

/// Why a sidecar cannot start or continue.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The data directory is locked, not readable or not writable.
    #[error("open the data directory")]
    OpenDirectory(#[source] data_dir::Error),
    /// The log is damaged or not readable.
    #[error("open the log")]
    OpenLog(#[source] coterie_store::log::Error),
    /// The log has an unsupported format, or the disk fails to read it.
    #[error("read the log")]
    ReadLog(#[source] io::Error),
    /// The snapshot directory is unusable.
    #[error("open the snapshots")]
    OpenSnapshots(#[source] io::Error),
    /// The certificates are not usable.
    #[error("read the certificates")]
    ReadCertificates(#[source] io::Error),
    /// The operator issued no certificate.
    #[error("get a certificate from the operator")]
    NoCertificate(#[source] io::Error),
    /// The volume may be a copy, and the operator does not say.
    #[error("ask the operator whether the volume is a copy")]
    UnknownVolume(#[source] io::Error),
    /// A port is taken, or the address is not this machine's.
    #[error("listen for {what} on {address}")]
    Listen {
        /// The clients that the port serves.
        what: &'static str,
        /// The address.
        address: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The member cannot continue, for example because its disk failed. It acknowledges no further write.
    #[error("fatal error: {0}")]
    Fatal(String),
    /// The process must drop its state and restart.
    #[error("this process must restart: {0}")]
    Restart(String),
}
