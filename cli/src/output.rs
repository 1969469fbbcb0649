//! Results go to standard output, as text or JSON. Diagnostics go to standard error.

use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write as _};

use serde_json::Value;

/// The value of `--output`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Tables and sentences.
    #[value(alias = "table", alias = "wide")]
    Text,
    /// JSON; 64-bit numbers are strings, as in the HTTP API.
    Json,
}

impl Format {
    /// Prints a command's only result.
    pub(crate) fn result(self, text: impl Display, json: &Value) -> io::Result<()> {
        match self {
            Self::Text => line(text),
            Self::Json => line(format_args!("{json:#}")),
        }
    }

    /// Prints a value as a command's only result. As text it is unchanged, except for a final newline on a terminal.
    pub(crate) fn value(self, value: &[u8], json: &Value) -> io::Result<()> {
        match self {
            Self::Text if io::stdout().is_terminal() && !value.is_empty() => raw_line(value),
            Self::Text => raw(value),
            Self::Json => self.result("", json),
        }
    }

    /// Prints one event of a stream. In JSON it takes one line.
    pub(crate) fn event(self, text: impl Display, json: &Value) -> io::Result<()> {
        match self {
            Self::Text => line(text),
            Self::Json => line(json),
        }
    }

    /// Reports progress where it does not disturb a JSON parser.
    pub(crate) fn progress(self, text: impl Display) -> io::Result<()> {
        match self {
            Self::Text => line(text)?,
            Self::Json => log(text),
        }
        Ok(())
    }
}

/// Fails if the reader has gone away, as in `coterie group g --watch | head`.
fn line(text: impl Display) -> io::Result<()> {
    let mut output = io::stdout().lock();
    writeln!(output, "{text}")?;
    output.flush()
}

/// Prints bytes unchanged.
pub(crate) fn raw(bytes: &[u8]) -> io::Result<()> {
    let mut output = io::stdout().lock();
    output.write_all(bytes)?;
    output.flush()
}

/// Prints bytes, and a newline unless they end with one.
pub(crate) fn raw_line(bytes: &[u8]) -> io::Result<()> {
    raw(&[bytes.strip_suffix(b"\n").unwrap_or(bytes), b"\n"].concat())
}

/// Prints a diagnostic. Unlike `eprintln!`, it does not panic after the terminal was closed.
pub fn log(text: impl Display) {
    let _ = io::stderr().write_all(format!("coterie: {text}\n").as_bytes());
}
