//! Results go to standard output, as text or JSON. Diagnostics go to standard error.

use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write as _};

use serde_json::Value;

use crate::escape;

/// The value of `--output`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Tables and sentences.
    #[value(alias = "table", alias = "wide")]
    Text,
    /// JSON; 64-bit numbers are strings, as in the HTTP API.
    Json,
}

/// The reader of a watch has gone away, as in `coterie group g --watch | head`. That ends the watch with success.
#[derive(Debug, thiserror::Error)]
#[error("standard output is closed")]
pub struct ReaderGone;

impl Format {
    /// Prints a command's only result. The reader need not take all of it.
    pub(crate) fn result(self, text: impl Display, json: &Value) -> io::Result<()> {
        raw(self.render(text, format_args!("{json:#}")).as_bytes())
    }

    /// Prints a value as a command's only result. As text it is unchanged, except for a final newline on a terminal.
    pub(crate) fn value(self, value: &[u8], json: &Value) -> io::Result<()> {
        match self {
            Self::Text if io::stdout().is_terminal() && !value.is_empty() => raw_line(value),
            Self::Text => raw(value),
            Self::Json => self.result("", json),
        }
    }

    /// Prints one event of a command that has further work. In JSON it takes one line.
    pub(crate) fn event(self, text: impl Display, json: &Value) -> io::Result<()> {
        write(self.render(text, json).as_bytes())
    }

    /// Prints one event of a command that does nothing but print. Fails with [`ReaderGone`].
    pub(crate) fn watch_event(self, text: impl Display, json: &Value) -> anyhow::Result<()> {
        self.event(text, json).map_err(|error| if is_broken_pipe(&error) { ReaderGone.into() } else { error.into() })
    }

    /// Reports progress where it does not disturb a JSON parser. The work continues without a reader.
    pub(crate) fn progress(self, text: impl Display) {
        match self {
            Self::Text => _ = self.event(text, &Value::Null),
            Self::Json => log(text),
        }
    }

    fn render(self, text: impl Display, json: impl Display) -> String {
        match self {
            Self::Text => escape::lines(&format!("{text}\n")),
            Self::Json => escape::json(&format!("{json}\n")),
        }
    }
}

fn write(bytes: &[u8]) -> io::Result<()> {
    let mut output = io::stdout().lock();
    let written = output.write_all(bytes).and_then(|()| output.flush());
    written.map_err(|error| io::Error::new(error.kind(), format!("write to standard output: {error}")))
}

fn is_broken_pipe(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::BrokenPipe
}

/// Prints a command's only result unchanged. The reader need not take all of it, as in `coterie groups | head`.
pub(crate) fn raw(bytes: &[u8]) -> io::Result<()> {
    write(bytes).or_else(|error| if is_broken_pipe(&error) { Ok(()) } else { Err(error) })
}

/// Prints a name on each line as a command's only result: unchanged for a script, and escaped on a terminal.
pub(crate) fn names<'a>(names: impl Iterator<Item = &'a str>) -> io::Result<()> {
    let show = if io::stdout().is_terminal() { escape::line } else { str::to_owned };
    raw(names.map(|name| show(name) + "\n").collect::<String>().as_bytes())
}

/// Prints bytes, and a newline unless they end with one. Fails if the reader has gone away.
pub(crate) fn raw_line(bytes: &[u8]) -> io::Result<()> {
    write(&[bytes.strip_suffix(b"\n").unwrap_or(bytes), b"\n"].concat())
}

/// Prints a diagnostic. Unlike `eprintln!`, it does not panic after the terminal was closed.
pub fn log(text: impl Display) {
    let _ = io::stderr().write_all(escape::lines(&format!("coterie: {text}\n")).as_bytes());
}
