//! Stored values and times: how they are read from the user, and how they appear in tables and in JSON.

use std::ffi::OsString;
use std::io::{IsTerminal as _, Read as _};
use std::time::{Duration, SystemTime};

use anyhow::Context as _;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde_json::Value;

use crate::escape;
use crate::output::log;

/// The largest value of an entry, a task or a reply.
pub(crate) const BYTES_MAX: usize = 1024 * 1024;
/// How much of a value fits a table.
const CELL_CHARACTERS_MAX: usize = 60;

/// Returns the argument, or standard input if the argument is missing or `-`.
pub(crate) fn read(argument: Option<OsString>) -> anyhow::Result<Bytes> {
    if let Some(argument) = argument.filter(|argument| argument != "-") {
        return Ok(argument.into_encoded_bytes().into());
    }
    if std::io::stdin().is_terminal() {
        log("reading the value from the terminal; end it with Ctrl-D");
    }
    let mut value = Vec::new();
    std::io::stdin()
        .take(BYTES_MAX as u64 + 1)
        .read_to_end(&mut value)
        .context("read the value from standard input")?;
    anyhow::ensure!(value.len() <= BYTES_MAX, "standard input has more than 1 MiB, which is the limit of a value");
    Ok(value.into())
}

/// Adds a value to a JSON object: in base64 as in the HTTP API, and also as `text` if it is UTF-8.
pub(crate) fn with_value(mut object: Value, value: &[u8]) -> Value {
    object["value"] = BASE64_STANDARD.encode(value).into();
    if let Ok(text) = str::from_utf8(value) {
        object["text"] = text.into();
    }
    object
}

/// Formats a value for one line.
pub(crate) fn one_line(value: &[u8]) -> String {
    str::from_utf8(value).map_or_else(|_| format!("<{} bytes>", value.len()), escape::line)
}

/// Formats a value for a table, shortened if it is long.
pub(crate) fn cell(value: &[u8]) -> String {
    let line = one_line(value);
    match line.char_indices().nth(CELL_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}... <{} bytes>", &line[..end], value.len()),
        None => line,
    }
}

/// Formats a duration for JSON; 0 if there is none.
pub(crate) fn ms(duration: Option<Duration>) -> String {
    duration.unwrap_or_default().as_millis().to_string()
}

/// Rejects a duration that is too short. The sidecar's error would name a field and a value that the user did not give.
pub(crate) fn at_least(flag: &str, given: Option<Duration>, min_ms: u64) -> anyhow::Result<Option<Duration>> {
    // The SDK rounds up to whole milliseconds.
    match given.filter(|given| given.as_nanos().div_ceil(1_000_000) < min_ms.into()) {
        Some(short) => anyhow::bail!("{flag} is {}; give at least {min_ms}ms", duration(short)),
        None => Ok(given),
    }
}

/// Formats a time for JSON; 0 if there is none.
pub(crate) fn unix_ms(time: Option<SystemTime>) -> String {
    ms(time.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok()))
}

/// Formats a time for a table, in UTC and whole seconds.
pub(crate) fn time(time: Option<SystemTime>) -> String {
    time.and_then(|time| jiff::Timestamp::try_from(time).ok()).map_or("-".to_owned(), |time| format!("{time:.0}"))
}

/// Formats a duration in a form that the options accept, such as `1h 30m`.
pub(crate) fn duration(duration: Duration) -> String {
    format!("{:#}", jiff::SignedDuration::try_from(duration).unwrap_or(jiff::SignedDuration::MAX))
}
